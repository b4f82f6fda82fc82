/** Many readers or one writer. */

import type { AcquireOptions } from '../options/acquire.js'
import { type ClaimRunner, createLockDefinition, type LockMode } from './lock-definition.js'
import { createMutex, type Mutex } from './mutex.js'

/** A reader: one permit, of which there is no limit. */
export const READER: LockMode = Object.freeze({ mode: 'counted', permits: 1, limit: 0 })

/** A lock with many readers or one writer at a time. First come, first served: readers who come after a waiting writer wait behind it. */
export interface ReadWriteLock {
  /** The name that it locks. */
  readonly name: string
  /** The readers' side: held by any number of readers at a time, while nobody writes. */
  readonly read: Mutex
  /** The writer's side: held by one writer at a time, while nobody reads. */
  readonly write: Mutex
}

/** A pair of recipes on one name: readers have no limit, writers are exclusive. */
export function createReadWriteLock(runner: ClaimRunner, name: string, defaults?: AcquireOptions): ReadWriteLock {
  const read = createLockDefinition<AcquireOptions>(runner, name, defaults, (options) => [READER, options])
  return Object.freeze({ name, read, write: createMutex(runner, name, defaults) })
}
