import { afterEach, beforeEach, expect, vi } from 'vitest'
import type { Claim, Granted, Patience } from '../../../src/acquire/claim.js'
import { WaitingRoom } from '../../../src/acquire/waiting-room.js'
import type { Tenure } from '../../../src/lease/tenure.js'
import type { HandOverLimits } from '../../../src/options/locksmith.js'
import type { Grant } from '../../../src/store/store.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { HAND_OVER, LISTENING } from '../store/claims.js'
import { FakeStore, turn } from '../store/fake-store.js'

/** A waiting room on a store that a test answers, at a time that it moves. Whoever imports this has a new one for each test. */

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

/** Another room in its place, which hands locks on so often. */
export function openWith(limits: HandOverLimits): void {
  room = new WaitingRoom(store, 'session', clock, limits, LISTENING)
}

export const grant = (rest: Partial<Grant> = {}) => ({
  fencingToken: FIRST,
  validUntilMs: clock.now() + 30_000,
  othersWait: false,
  canHandOn: true,
  ...rest,
})
export const granted = (rest?: Partial<Grant>) => ({ status: 'granted' as const, ...grant(rest) })
export const waiting = (waiters = 1) => ({ status: 'waiting' as const, ticket: 5, nextEndMs: clock.now() + 60_000, waiters })

/** A claim, and what has become of it so far. */
export function enter(claim: Partial<Claim> = {}, patience: Patience = FOREVER) {
  const state = { outcome: 'undecided' as 'undecided' | 'resolved' | 'rejected', value: undefined as any }
  room.enter({ ...CLAIM, ...claim }, patience).then(
    (value) => Object.assign(state, { outcome: 'resolved', value }),
    (value) => Object.assign(state, { outcome: 'rejected', value }),
  )
  return state
}

/** Somebody here holds the lock, on the word of the server. */
export async function hold(claim: Partial<Claim> = {}, rest: Partial<Grant> = {}): Promise<Tenure> {
  const entry = enter(claim)
  await store.take('acquire').reply(granted(rest))
  return (entry.value as Granted).tenure
}

/** A millisecond later, the holder leaves. */
export async function handOver(tenure: Tenure, name = 'a'): Promise<boolean> {
  await clock.advance(1)
  const done = room.handOver(name, tenure)
  await turn()
  return done
}

export const outcomes = (entries: { outcome: string }[]) => entries.map(({ outcome }) => outcome)

export function expectEmpty(): void {
  expect([room.isIdle, clock.pending, store.open]).toEqual([true, 0, []])
}
