/** The mutex: a lock with one holder at a time. */

import type { AcquireOptions } from '../options/acquire.js'
import { type ClaimRunner, createLockDefinition, type LockDefinition, type LockMode } from './lock-definition.js'

/** The mode of a mutex, and of the write side of a read-write lock. */
export const EXCLUSIVE: LockMode = Object.freeze({ mode: 'exclusive', permits: 1, limit: 0 })

/** A lock with one holder at a time, across all processes that use the same store. */
export type Mutex<Options extends AcquireOptions = AcquireOptions> = LockDefinition<Options>

export function createMutex(runner: ClaimRunner, name: string, defaults?: AcquireOptions): Mutex {
  return createLockDefinition<AcquireOptions>(runner, name, defaults, (options) => [EXCLUSIVE, options])
}
