/** One holder at a time. */

import type { AcquireOptions } from '../options/acquire.js'
import { type ClaimRunner, createLockDefinition, type LockDefinition, type LockMode } from './lock-definition.js'

/** The shape of a mutex, and of a writer. */
export const EXCLUSIVE: LockMode = Object.freeze({ mode: 'exclusive', permits: 1, limit: 0 })

/** A lock with one holder at a time. */
export type Mutex<Options extends AcquireOptions = AcquireOptions> = LockDefinition<Options>

export function createMutex(runner: ClaimRunner, name: string, defaults?: AcquireOptions): Mutex {
  return createLockDefinition<AcquireOptions>(runner, name, defaults, (options) => [EXCLUSIVE, options])
}
