/**
 * Distributed locks in a file, PostgreSQL, Redis or Valkey: mutex, semaphore and read-write lock.
 *
 * `require('halocksmith')` is the factory of the v2 API, with all other exports as properties. `import` has it as the default export too.
 */

// Loaded at once, because it keeps Node's timers as they are now.
import './util/time/native-timers.js'
import type { CloseOptions, Locksmith } from './locksmith/locksmith.js'
import type { LocksmithOptions } from './options/locksmith.js'
import type { NodeAddress } from './store/redis/options/targets.js'
import { lazy, preloadInJest } from './util/lazy.js'
import type { HalocksmithOptions, LockFunction } from './v2/lock-function.js'
import type { V2OptionsInput } from './v2/options.js'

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
export type { CriticalSection } from './locks/lock-definition.js'
export type { LockInfo } from './locks/lock-info.js'
export type { Mutex } from './locks/mutex.js'
export type { ReadWriteLock } from './locks/read-write-lock.js'
export type { Semaphore, SemaphoreOptions } from './locks/semaphore.js'
export type { WebLock, WebLockCallback, WebLockInfo, WebLockManager, WebLockMode, WebLockOptions } from './locksmith/features/web-locks.js'
export type { CloseOptions, Locksmith, QueryFilter } from './locksmith/locksmith.js'
export type { AcquireOptions } from './options/acquire.js'
export type { LocksmithOptions } from './options/locksmith.js'
export type { OnceOptions } from './options/once.js'
export type { NodeAddress } from './store/redis/options/targets.js'
export type { LockStore } from './store/store.js'
export type { HalocksmithOptions, LockCallback, LockFunction, Release } from './v2/lock-function.js'

const core = lazy((): typeof import('./locksmith/locksmith.js') => require('./locksmith/locksmith.js'))
const v2 = lazy((): typeof import('./v2/lock-function.js') => require('./v2/lock-function.js'))
preloadInJest()

/**
 * Makes a locksmith, which connects at its first use. A waiting claim keeps the process alive; a held lock does not.
 *
 * @throws LockOptionError an option is wrong or unknown, or can't be combined with another
 */
export function createLocksmith(options?: LocksmithOptions): Locksmith
export function createLocksmith(options?: LocksmithOptions, second?: unknown): Locksmith {
  return core().createLocksmith(options, second)
}

/**
 * Makes a lock function of the v2 API: `lock([key], (err, release) => …)`, which returns a promise if there is no callback. See {@link LockFunction}.
 *
 * @throws LockOptionError an option is wrong
 */
export default function halocksmith(options?: HalocksmithOptions | string | number | readonly NodeAddress[]): LockFunction {
  return v2().createLockFunction(options)
}

/** The class of halocksmith 2: an object whose `lock` is the lock function. */
export class HALocksmith {
  /** Locks a key. See {@link LockFunction}. */
  readonly lock: LockFunction

  /**
   * Takes the same options as `halocksmith()`.
   *
   * @throws LockOptionError an option is wrong
   */
  constructor(options?: V2OptionsInput) {
    this.lock = v2().createLockFunction(options)
  }

  /** As `lock.locksmith`. */
  get locksmith(): Locksmith {
    return this.lock.locksmith
  }

  /** As `lock.close()`. */
  close(options?: CloseOptions): Promise<void> {
    return this.lock.close(options)
  }
}
