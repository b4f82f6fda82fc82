/** The v2 API: makes lock functions with callbacks. Leases are in seconds and are not renewed, and errors have the texts of halocksmith 2. */

import { readOption } from '../checks.js'
import { LockLostError, LockOptionError, LockTimeoutError } from '../errors.js'
import type { HeldLock } from '../locks/held-lock.js'
import type { CloseOptions, Locksmith } from '../locksmith/locksmith.js'
import { checkName } from '../options/names.js'
import { setImmediate } from '../util/time/native-timers.js'
import { getLockNames, setErrorKey } from './long-keys.js'
import { resolveV2Options, type V2OptionsInput, type V2Settings } from './options.js'

export type { HalocksmithOptions } from './options.js'

/**
 * Gets an error, or `null` and the function that releases the lock. With an error there is no `release`, so look at `err` first. A callback may also
 * declare `release?`.
 */
export type LockCallback = (err: Error | null, release: Release) => void

/**
 * Releases the lock. If that had expired, the callback gets an error and the promise rejects; you need not handle it. Calling it again does
 * nothing and has the same result.
 */
export type Release = ((
  callback?: (err?: Error | null) => void,
  // Not a Promise by name, so that linters let callers ignore it: it is never rejected unhandled.
) => Pick<Promise<void>, keyof Promise<void>>) &
  AsyncDisposable & {
    /** Larger than at every earlier grant of the key. A storage that remembers the largest can refuse late writes of earlier holders. */
    fencingToken: number
    /** Aborts with a LockLostError if the lock is lost before it was released. */
    signal: AbortSignal
  }

/** Locks a key. It waits up to `retries × retryTimeout` milliseconds. */
export interface LockFunction {
  /** Locks the key `''`, for a program that has only one lock. */
  (callback: LockCallback): void
  /** Locks `key`, of any length. The callback gets all errors but those of wrong arguments. */
  (key: string, callback: LockCallback): void
  /**
   * Without a callback it returns a promise. Default key: `''`.
   *
   * @throws LockTimeoutError the lock was busy for all of the wait
   * @throws LockUnavailableError the server refused, or could not be reached
   * @throws LockConflictError the lock's key has data of another program
   * @throws LockClosedError the lock function was closed
   */
  (key?: string): Promise<Release>
  /** The locksmith of the same connection, with all of the newer API. */
  locksmith: Locksmith
  /** Closes the locksmith: waiting claims reject, holders get time to release, and the connection is closed unless it is the caller's. */
  close(options?: CloseOptions): Promise<void>
}

/**
 * Makes a lock function from everything that halocksmith 2 accepted: options, `'host:port'`, a port, an array of nodes, an object with the
 * keys `0`, `1`, …, or `{ host, port }`.
 *
 * @throws LockOptionError an option is wrong
 */
export function createLockFunction(options?: V2OptionsInput): LockFunction {
  const settings = readOption('options', options, () => resolveV2Options(options))
  const lock = ((first?: string | LockCallback, second?: LockCallback): unknown => {
    const [key, callback] = typeof first === 'function' ? ['', first] : [first, second]
    if (callback === undefined) return acquire(settings, key)
    if (typeof callback !== 'function') throw new LockOptionError('callback', callback, 'must be a function')
    acquire(settings, key).then(
      // Not within the promise, so that an error in the callback is an uncaught exception, as with any callback.
      (release) => setImmediate(callback, null, release),
      (error) => setImmediate(callback as (err: Error) => void, error),
    )
    return undefined
  }) as LockFunction
  lock.locksmith = settings.locksmith
  lock.close = (options) => settings.locksmith.close(options)
  return lock
}

async function acquire({ locksmith, ttlMs, waitMs, usesSetnxProtocol: isShared }: V2Settings, given: unknown): Promise<Release> {
  // halocksmith 2 accepted other keys than texts too, such as numbers.
  const key = checkName(
    readOption('key', given, () => String(given ?? '')),
    'key',
    true,
  )
  const names = getLockNames(key, isShared)
  try {
    const lock = await locksmith.acquire(names, { ttlMs, waitMs, autoExtend: false })
    if (lock.name !== key) await standFor(key, lock, ttlMs)
    return makeRelease(lock, key)
  } catch (error) {
    if (!(error instanceof LockTimeoutError)) throw setErrorKey(error, key)
    // The text of halocksmith 2, with its spelling, because programs may look for it.
    throw new LockTimeoutError(`maximum retries hit while aquiring lock for: ${key}`, { key, cause: error, holders: error.holders })
  }
}

/** For a lock whose name is not the key: makes its errors name the key, and its lease last `ttlMs` from now. */
async function standFor(key: string, lock: HeldLock, ttlMs: number): Promise<void> {
  const { signal } = lock
  signal.addEventListener('abort', () => setErrorKey(signal.reason, key), { once: true })
  if (lock.names.length === 1) return
  // While the claim waited for the second name, some of the first one's lease has passed.
  await lock.extend(ttlMs).catch(async (error) => {
    await lock.release().catch(() => undefined)
    throw error
  })
}

function makeRelease(lock: HeldLock, key: string): Release {
  let released: Promise<void> | undefined
  const release = (callback?: (err?: Error | null) => void): Promise<void> => {
    released ??= releaseOnce(lock, key)
    // Old programs often ignore both the callback and the promise. An unhandled rejection would end their process.
    released.catch(() => undefined)
    if (typeof callback === 'function') {
      released.then(
        () => setImmediate(callback, null),
        (error) => setImmediate(callback, error),
      )
    }
    return released
  }
  Object.defineProperties(release, {
    fencingToken: { value: lock.fencingToken, enumerable: true },
    signal: { get: () => lock.signal, enumerable: true },
    [Symbol.asyncDispose]: { value: () => release() },
  })
  return release as Release
}

async function releaseOnce(lock: HeldLock, key: string): Promise<void> {
  const outcome = await lock.release().catch((error) => {
    throw setErrorKey(error, key)
  })
  if (outcome.reason !== 'lost') return
  throw new LockLostError(`you released your lock after expiration on key: ${key}`, { key, cause: lock.signal.reason })
}
