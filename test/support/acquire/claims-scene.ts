import { afterEach, beforeEach, expect, vi } from 'vitest'
import type { HeldLock } from '../../../src/locks/held-lock.js'
import { EXCLUSIVE } from '../../../src/locks/mutex.js'
import type { AcquireOptions } from '../../../src/options/acquire.js'
import { makeClaims, TTL_MS } from '../store/claims.js'
import { turn } from '../store/fake-store.js'

/** A `LockManager` on a `FakeStore`, for claims on one lock. Importing this module creates a new fixture before each test. */

export const FIRST = 1_000_000

export let { clock, store, claims } = makeClaims()

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  ;({ clock, store, claims } = makeClaims())
})

afterEach(() => {
  vi.restoreAllMocks()
  vi.unstubAllGlobals()
})

/** Replaces the current fixture. */
export function openWith(fixture: ReturnType<typeof makeClaims>): void {
  ;({ clock, store, claims } = fixture)
}

export const granted = () => ({
  status: 'granted' as const,
  fencingToken: FIRST,
  validUntilMs: clock.now() + TTL_MS,
  othersWait: false,
  canHandOn: true,
})
export const waiting = () => ({ status: 'waiting' as const, ticket: 1, nextEndMs: clock.now() + TTL_MS, waiters: 1 })
export const held = (validForMs = TTL_MS) => ({ status: 'held' as const, validUntilMs: clock.now() + validForMs })
export const tenureId = () => `${store.session}.1`

export async function hold(options: AcquireOptions = {}): Promise<HeldLock> {
  const acquiring = claims.acquire(['a'], EXCLUSIVE, options)
  await turn()
  await store.take('acquire').reply(granted())
  return acquiring
}

/** Starts an acquire. The returned object receives the lock or the error. */
export function wait(options: AcquireOptions = {}) {
  const entry = { lock: undefined as HeldLock | undefined, error: undefined as { code?: string } | undefined }
  claims.acquire(['a'], EXCLUSIVE, options).then(
    (lock) => (entry.lock = lock),
    (error) => (entry.error = error),
  )
  return entry
}

/** Acquires the lock, then starts a second claim, which the store queues. */
export async function holdAndWait(options: AcquireOptions = {}, next: AcquireOptions = options) {
  const first = await hold(options)
  const entry = wait(next)
  await turn()
  await store.take('acquire').reply(waiting())
  return { first, entry }
}

/** Hands the lock off from the first claim to the second. No waiter remains, so the second claim's queue slot is canceled. */
export async function handOver(options: AcquireOptions = {}): Promise<{ first: HeldLock; second: HeldLock }> {
  const { first, entry } = await holdAndWait(options)
  await clock.advance(1)
  await expect(first.release()).resolves.toEqual({ released: true })
  await turn()
  await store.take('release').reply({ status: 'released' })
  return { first, second: entry.lock as HeldLock }
}
