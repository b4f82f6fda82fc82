import { afterEach, beforeEach, expect, vi } from 'vitest'
import type { HeldLock } from '../../../src/locks/held-lock.js'
import { EXCLUSIVE } from '../../../src/locks/mutex.js'
import type { AcquireOptions } from '../../../src/options/acquire.js'
import { flushPromises } from '../store/fake-store.js'
import { createLockManagerFixture, TTL_MS } from '../store/lock-manager.js'

/** A `LockManager` on a `FakeStore`, for claims on one lock. Importing this module creates a new fixture before each test. */

export const FIRST_TOKEN = 1_000_000

export let { clock, store, lockManager } = createLockManagerFixture()

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  ;({ clock, store, lockManager } = createLockManagerFixture())
})

afterEach(() => {
  vi.restoreAllMocks()
  vi.unstubAllGlobals()
})

/** Replaces the current fixture. */
export function replaceFixture(fixture: ReturnType<typeof createLockManagerFixture>): void {
  ;({ clock, store, lockManager } = fixture)
}

export const grantedReply = () => ({
  status: 'granted' as const,
  fencingToken: FIRST_TOKEN,
  validUntilMs: clock.now() + TTL_MS,
  othersWait: false,
  allowsHandoff: true,
})
export const waitingReply = () => ({ status: 'waiting' as const, ticket: 1, nextEndMs: clock.now() + TTL_MS, waiters: 1 })
export const heldReply = (validForMs = TTL_MS) => ({ status: 'held' as const, validUntilMs: clock.now() + validForMs })
export const sharedGrantId = () => `${store.session}.1`

export async function acquireLock(options: AcquireOptions = {}): Promise<HeldLock> {
  const acquiring = lockManager.acquire(['a'], EXCLUSIVE, options)
  await flushPromises()
  await store.take('acquire').reply(grantedReply())
  return acquiring
}

/** Starts an acquire. The returned object receives the lock or the error. */
export function startAcquire(options: AcquireOptions = {}) {
  const entry = { lock: undefined as HeldLock | undefined, error: undefined as { code?: string } | undefined }
  lockManager.acquire(['a'], EXCLUSIVE, options).then(
    (lock) => (entry.lock = lock),
    (error) => (entry.error = error),
  )
  return entry
}

/** Acquires the lock, then starts a second claim, which the store queues. */
export async function acquireWithWaiter(options: AcquireOptions = {}, next: AcquireOptions = options) {
  const first = await acquireLock(options)
  const entry = startAcquire(next)
  await flushPromises()
  await store.take('acquire').reply(waitingReply())
  return { first, entry }
}

/** Hands the lock off from the first claim to the second. No waiter remains, so the second claim's queue slot is canceled. */
export async function acquireAndHandOff(options: AcquireOptions = {}): Promise<{ first: HeldLock; second: HeldLock }> {
  const { first, entry } = await acquireWithWaiter(options)
  await clock.advance(1)
  await expect(first.release()).resolves.toEqual({ released: true })
  await flushPromises()
  await store.take('release').reply({ status: 'released' })
  return { first, second: entry.lock as HeldLock }
}
