/** The exports that `halocksmith` and the entry points of the stores have in common. They include no store. */

// Loaded eagerly to capture Node's timers before a test framework replaces them.
import './util/time/native-timers.js'
import { lazy } from './util/lazy.js'

export {
  isLockError,
  LockClosedError,
  LockConflictError,
  LockDeadlockError,
  LockError,
  type LockErrorCode,
  type LockLostAbortError,
  LockLostError,
  LockOnceFailedError,
  LockOptionError,
  LockTimeoutError,
  LockUnavailableError,
} from './errors.js'
export { type LockEventName, type LockEvents, onLockEvent } from './events.js'
export type { HeldLock, LockState, ReleaseOutcome } from './locks/held-lock.js'
export type { CriticalSection, TryResult } from './locks/lock-definition.js'
export type { LockInfo, QueryResult, SkippedResult } from './locks/lock-info.js'
export type { Mutex } from './locks/mutex.js'
export type { ReadWriteLock } from './locks/read-write-lock.js'
export type { Semaphore, SemaphoreOptions } from './locks/semaphore.js'
export type { WebLock, WebLockCallback, WebLockInfo, WebLockManager, WebLockMode, WebLockOptions } from './locksmith/features/web-locks.js'
export type { CloseOptions, Locksmith, QueryFilter } from './locksmith/locksmith.js'
export type { OwnedLock } from './locksmith/restore.js'
export type { AcquireOptions } from './options/acquire.js'
export type { LocksmithOptions } from './options/locksmith.js'
export type { OnceOptions } from './options/once.js'
export type { GracePeriod } from './store/loss-monitor.js'
export type { NodeAddress } from './store/redis/options/targets.js'
export type { LockStore } from './store/store.js'
export type { LockWarning } from './warnings.js'

const pathNames = lazy((): typeof import('./options/path-names.js') => require('./options/path-names.js'))

/**
 * Returns the lock name for a file or directory: its absolute path, with symbolic links resolved. The file does not have to exist. On macOS
 * and Windows the name is in lowercase. A path of more than 512 bytes is shortened.
 *
 * @param path a path, which may be relative to the working directory, or a `file:` URL
 * @throws LockOptionError if `path` is invalid or cannot be resolved, for example because permission is denied
 * @example
 * await locksmith.using(lockNameForPath('config.json'), loadConfig)
 */
// biome-ignore lint/style/noRestrictedGlobals: only the type is used, and a browser's URL is accepted too
export function lockNameForPath(path: string | URL): string {
  return pathNames().toPathLockName(path)
}
