/**
 * Distributed locks in a file, PostgreSQL, Redis or Valkey: mutex, semaphore and read-write lock.
 *
 * `require('halocksmith')` is the factory of the v2 API, with all other exports as properties. `import` has it as the default export too.
 */

// Loaded at once, because it keeps Node's timers as they are now. Most other files are loaded when they are first used.
import './util/node.js'
import type { NodeAddress } from './store/redis/options/servers.js'
import { type HalocksmithOptions, type LockFunction, makeLockFunction } from './v2/lock-function.js'

export {
  isLockError,
  LockClosedError,
  LockConflictError,
  LockDeadlockError,
  LockError,
  type LockErrorCode,
  LockLostError,
  LockOnceFailedError,
  LockOptionError,
  LockTimeoutError,
  LockUnavailableError,
} from './errors.js'
export { type LockEventName, type LockEvents, onLockEvent } from './events.js'
export type { HeldLock, ReleaseOutcome } from './locks/held-lock.js'
export type { LockInfo } from './locks/lock-info.js'
export type { Mutex } from './locks/mutex.js'
export type { ReadWriteLock } from './locks/read-write-lock.js'
export type { CriticalSection } from './locks/recipe.js'
export type { Semaphore, SemaphoreOptions } from './locks/semaphore.js'
export { type CloseOptions, createLocksmith, type Locksmith, type QueryFilter } from './locksmith/locksmith.js'
export type { WebLock, WebLockCallback, WebLockInfo, WebLockManager, WebLockMode, WebLockOptions } from './locksmith/web-locks.js'
export type { AcquireOptions } from './options/acquire.js'
export type { LocksmithOptions } from './options/locksmith.js'
export type { OnceOptions } from './options/once.js'
export type { NodeAddress } from './store/redis/options/servers.js'
export type { LockStore } from './store/store.js'
export { HALocksmith, type HalocksmithOptions, type LockCallback, type LockFunction, type Release } from './v2/lock-function.js'

/**
 * Makes a lock function of the v2 API: `lock([key], (err, release) => …)`, which returns a promise if there is no callback. See {@link LockFunction}.
 *
 * @throws LockOptionError an option is wrong
 */
export default function halocksmith(options?: HalocksmithOptions | string | number | readonly NodeAddress[]): LockFunction {
  return makeLockFunction(options)
}
