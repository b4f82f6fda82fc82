/** The callback API of halocksmith 2, on top of a locksmith. Leases are in seconds and not renewed, and errors keep their v2 messages. */

import { readOption } from '../checks.js'
import { isLockError, LockLostError, LockOptionError, LockTimeoutError } from '../errors.js'
import type { HeldLock } from '../locks/held-lock.js'
import { HolderStarter } from '../locksmith/holder-starter.js'
import type { CloseOptions, Locksmith } from '../locksmith/locksmith.js'
import { checkName, isLongName, toStoredName } from '../options/names.js'
import { TickBudget } from '../util/async/yielding.js'
import { systemClock } from '../util/time/clock.js'
import { setImmediate } from '../util/time/native-timers.js'
import { resolveV2Options, type V2OptionsInput, type V2Settings } from './options.js'

export type { HalocksmithOptions } from './options.js'

/** Receives an error, or `null` and the function that releases the lock. Check `err` first: on error, `release` is undefined. */
export type LockCallback = (err: Error | null, release: Release) => void

/**
 * Releases the lock. If its lease has expired, the callback receives an error and the promise rejects; handling either is optional. Further
 * calls do nothing and have the same result.
 */
export type Release = ((
  callback?: (err?: Error | null) => void,
  // Not typed as Promise, so that linters allow callers to ignore it. It never causes an unhandled rejection.
) => Pick<Promise<void>, keyof Promise<void>>) &
  AsyncDisposable & {
    /** Increases with every acquisition of the key. A storage system that tracks the highest token can reject writes from stale holders. */
    fencingToken: number
    /** Aborts with a {@link LockLostError} if the lock is lost before it is released. */
    signal: AbortSignal
  }

/** Acquires the lock on a key, waiting up to `retries × retryTimeout` milliseconds. */
export interface LockFunction {
  /** Acquires the lock on the key `''`, for an application that needs only one lock. */
  (callback: LockCallback): void
  /** Acquires the lock on `key`, which may have any length. All errors except an invalid callback are passed to `callback`. */
  (key: string, callback: LockCallback): void
  /**
   * Acquires the lock on `key` (by default `''`) and resolves to the function that releases it.
   *
   * @throws LockTimeoutError if the lock was not acquired within `retries × retryTimeout` milliseconds
   * @throws LockUnavailableError if the store is unreachable or rejects the request
   * @throws LockConflictError if the key contains another application's data
   * @throws LockClosedError if the lock function is closed
   */
  (key?: string): Promise<Release>
  /** The underlying {@link Locksmith}, which offers the current API on the same connection. */
  locksmith: Locksmith
  /** Rejects pending requests, gives holders time to release, and closes the connection unless it is your own client. */
  close(options?: CloseOptions): Promise<void>
}

/** Accepts the same input as halocksmith 2: options, `'host:port'`, a port, an array or array-like object of nodes, or `{ host, port }`. */
export function createLockFunction(options?: V2OptionsInput): LockFunction {
  const settings = readOption('options', options, () => resolveV2Options(options))
  const starter = new HolderStarter({ clock: systemClock })
  const lock = ((first?: string | LockCallback, second?: LockCallback): unknown => {
    const [key, callback] = typeof first === 'function' ? ['', first] : [first, second]
    if (callback === undefined) return acquireForPromise(settings, key)
    if (typeof callback !== 'function') throw new LockOptionError('callback', callback, 'must be a function')
    acquireForCallback(starter, settings, key, callback).catch((error) => setImmediate(callback as (err: Error) => void, error))
    return undefined
  }) as LockFunction
  lock.locksmith = settings.locksmith
  lock.close = (options) => settings.locksmith.close(options)
  return lock
}

async function acquireForPromise(settings: V2Settings, input: unknown): Promise<Release> {
  const key = toKey(input)
  return createRelease(await acquire(settings, key), key)
}

/** The callback runs in a later tick. Other callbacks may have blocked the event loop by then, so the lease is checked again. */
async function acquireForCallback(starter: HolderStarter, settings: V2Settings, input: unknown, callback: LockCallback): Promise<void> {
  const key = toKey(input)
  const start = (lock: HeldLock) => {
    try {
      callback(null, createRelease(lock, key))
    } catch (error) {
      // Thrown outside the promise chain, so that it is an uncaught exception, as with any callback.
      process.nextTick(() => {
        throw error
      })
    }
  }
  const acquireAndYield = async (attempt: V2Settings) => {
    const lock = await acquire(attempt, key)
    await TickBudget.waitForNextTick()
    return lock
  }
  await starter.run(settings, acquireAndYield, start)
}

/** halocksmith 2 also accepted keys that are not strings, such as numbers. */
function toKey(input: unknown): string {
  const text = readOption('key', input, () => String(input ?? ''))
  return checkName(text, 'key', true)
}

async function acquire({ locksmith, ttlMs, waitMs, usesSetnxProtocol }: V2Settings, key: string): Promise<HeldLock> {
  const names = getLockNames(key, usesSetnxProtocol)
  try {
    const lock = await locksmith.acquire(names, { ttlMs, waitMs, autoExtend: false })
    if (lock.name !== key) await adaptToLongKey(key, lock, ttlMs)
    return lock
  } catch (error) {
    if (!(error instanceof LockTimeoutError)) throw setErrorKey(error, key)
    // The message of halocksmith 2, including its misspelling, because applications may match it.
    throw new LockTimeoutError(`maximum retries hit while aquiring lock for: ${key}`, { key, cause: error, holders: error.holders })
  }
}

/** With `setnx`, a long key locks two names: halocksmith 2 knows only the full key, and processes without `setnx` know only the digest. */
export function getLockNames(key: string, usesSetnxProtocol: boolean): string[] {
  return usesSetnxProtocol && isLongName(key) ? [toStoredName(key), key] : [toStoredName(key)]
}

/** Replaces the stored name in `error.key` with the user's key. */
function setErrorKey(error: unknown, key: string): unknown {
  return isLockError(error) && error.key !== undefined && error.key !== key ? Object.assign(error, { key }) : error
}

/** For a lock whose stored name differs from the key: makes its errors report the key, and its lease last `ttlMs` from now. */
async function adaptToLongKey(key: string, lock: HeldLock, ttlMs: number): Promise<void> {
  const { signal } = lock
  signal.addEventListener('abort', () => setErrorKey(signal.reason, key), { once: true })
  if (lock.names.length === 1) return
  // Part of the first name's lease elapsed while the claim waited for the second name.
  await lock.extend(ttlMs).catch(async (error) => {
    await lock.release().catch(() => undefined)
    throw error
  })
}

function createRelease(lock: HeldLock, key: string): Release {
  let released: Promise<void> | undefined
  const release = (callback?: (err?: Error | null) => void): Promise<void> => {
    released ??= releaseOnce(lock, key)
    // Old applications often ignore both the callback and the promise, and an unhandled rejection would crash them.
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
  const result = await lock.release().catch((error) => {
    throw setErrorKey(error, key)
  })
  if (result.reason !== 'lost') return
  throw new LockLostError(`you released your lock after expiration on key: ${key}`, { key, cause: lock.signal.reason })
}
