/** Exposes the lock to a `@Locked` method through the async context, because the method's arguments belong to its caller. */

import { AsyncLocalStorage } from 'node:async_hooks'
import type { HeldLock } from '../index.js'

const lockStorage = new AsyncLocalStorage<HeldLock>()

/**
 * Returns the lock of the running `@Locked` method, also in functions that the method calls. If locked methods are nested, returns the
 * innermost lock. Its `signal` aborts when the method should stop.
 *
 * @throws {Error} if no `@Locked` method is running
 * @example
 * await fetch(url, { signal: currentLock().signal })
 */
export function currentLock(): HeldLock {
  const lock = lockStorage.getStore()
  if (lock === undefined) throw new Error('currentLock() was called where no method with @Locked runs')
  return lock
}

/** Runs `fn` so that {@link currentLock} returns this lock in it. */
export function runWithCurrentLock<T>(lock: HeldLock, fn: () => T): T {
  return lockStorage.run(lock, fn)
}
