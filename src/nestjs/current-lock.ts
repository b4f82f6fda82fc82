/** Gives a locked method its lock, which can't be an argument because those are the caller's. */

import { AsyncLocalStorage } from 'node:async_hooks'
import type { HeldLock } from '../index.js'

const locks = new AsyncLocalStorage<HeldLock>()

/**
 * The lock of the `@Locked` method that is running, also in functions that it calls. If such methods call each other, it is that of the
 * innermost. Its `signal` says when to stop.
 *
 * @throws Error no such method is running
 */
export function currentLock(): HeldLock {
  const lock = locks.getStore()
  if (lock === undefined) throw new Error('currentLock() was called where no method with @Locked runs')
  return lock
}

/** Runs `fn` so that {@link currentLock} returns this lock in it. */
export function runWithCurrentLock<T>(lock: HeldLock, fn: () => T): T {
  return locks.run(lock, fn)
}
