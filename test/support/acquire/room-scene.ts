import { afterEach, beforeEach, expect, vi } from 'vitest'
import type { Claim, Granted, Patience } from '../../../src/acquire/claim.js'
import { WaitingRoom } from '../../../src/acquire/waiting-room.js'
import type { Tenure } from '../../../src/lease/tenure.js'
import type { HandOverLimits } from '../../../src/options/locksmith.js'
import type { Grant } from '../../../src/store/store.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { HAND_OVER, LISTENING } from '../store/claims.js'
import { FakeStore, turn } from '../store/fake-store.js'

/** An `AcquireCoordinator` on a `FakeStore` and a `FakeClock`. Importing this module creates a new fixture before each test. */

export const CLAIM: Claim = { name: 'a', mode: 'exclusive', permits: 1, limit: 1, ttlMs: 30_000, priority: 0, info: '' }
export const FOREVER: Patience = { waitMs: Number.POSITIVE_INFINITY }
export const FIRST = 1_000_000

export let clock: FakeClock
export let store: FakeStore
export let room: WaitingRoom

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  clock = new FakeClock()
  store = new FakeStore()
  room = new WaitingRoom(store, 'session', clock, HAND_OVER, LISTENING)
})

afterEach(() => {
  vi.restoreAllMocks()
})

/** Replaces the coordinator with one that has these handoff limits. */
export function openWith(limits: HandOverLimits): void {
  room = new WaitingRoom(store, 'session', clock, limits, LISTENING)
}

export const grant = (overrides: Partial<Grant> = {}) => ({
  fencingToken: FIRST,
  validUntilMs: clock.now() + 30_000,
  othersWait: false,
  canHandOn: true,
  ...overrides,
})
export const granted = (overrides?: Partial<Grant>) => ({ status: 'granted' as const, ...grant(overrides) })
export const waiting = (waiters = 1) => ({ status: 'waiting' as const, ticket: 5, nextEndMs: clock.now() + 60_000, waiters })

/** Starts a claim. The returned object tracks the state of its promise. */
export function enter(claim: Partial<Claim> = {}, waitOptions: Patience = FOREVER) {
  const state = { outcome: 'undecided' as 'undecided' | 'resolved' | 'rejected', value: undefined as any }
  room.enter({ ...CLAIM, ...claim }, waitOptions).then(
    (value) => Object.assign(state, { outcome: 'resolved', value }),
    (value) => Object.assign(state, { outcome: 'rejected', value }),
  )
  return state
}

/** Starts a claim and has the store grant it. */
export async function hold(claim: Partial<Claim> = {}, overrides: Partial<Grant> = {}): Promise<Tenure> {
  const entry = enter(claim)
  await store.take('acquire').reply(granted(overrides))
  return (entry.value as Granted).tenure
}

/** Advances the clock by 1 ms, then offers the holder's grant to the next local waiter. */
export async function handOver(sharedGrant: Tenure, name = 'a'): Promise<boolean> {
  await clock.advance(1)
  const handedOff = room.handOver(name, sharedGrant)
  await turn()
  return handedOff
}

export const outcomes = (entries: { outcome: string }[]) => entries.map(({ outcome }) => outcome)

export function expectEmpty(): void {
  expect([room.isIdle, clock.pending, store.open]).toEqual([true, 0, []])
}
