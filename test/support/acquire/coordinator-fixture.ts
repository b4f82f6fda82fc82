import { afterEach, beforeEach, expect, vi } from 'vitest'
import { AcquireCoordinator } from '../../../src/acquire/acquire-coordinator.js'
import type { Claim, GrantedClaim, WaitOptions } from '../../../src/acquire/claim.js'
import type { SharedGrant } from '../../../src/lease/shared-grant.js'
import type { HandoffLimits } from '../../../src/options/locksmith.js'
import type { Grant } from '../../../src/store/store.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { FakeStore, flushPromises } from '../store/fake-store.js'
import { createContext, HANDOFF_LIMITS, READY_SUBSCRIPTION } from '../store/lock-manager.js'

/** An `AcquireCoordinator` on a `FakeStore` and a `FakeClock`. Importing this module creates a new fixture before each test. */

export const CLAIM: Claim = { name: 'a', mode: 'exclusive', permits: 1, limit: 1, ttlMs: 30_000, priority: 0, info: '' }
export const WAIT_FOREVER: WaitOptions = { waitMs: Number.POSITIVE_INFINITY }
export const FIRST_TOKEN = 1_000_000

export let clock: FakeClock
export let store: FakeStore
export let coordinator: AcquireCoordinator

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  clock = new FakeClock()
  store = new FakeStore()
  coordinator = new AcquireCoordinator(createContext(store, clock), { handoffLimits: HANDOFF_LIMITS, notifications: READY_SUBSCRIPTION })
})

afterEach(() => {
  vi.restoreAllMocks()
})

/** Replaces the coordinator with one that has these handoff limits. */
export function setHandoffLimits(limits: HandoffLimits): void {
  coordinator = new AcquireCoordinator(createContext(store, clock), { handoffLimits: limits, notifications: READY_SUBSCRIPTION })
}

export const createGrant = (overrides: Partial<Grant> = {}) => ({
  fencingToken: FIRST_TOKEN,
  validUntilMs: clock.now() + 30_000,
  othersWait: false,
  allowsHandoff: true,
  ...overrides,
})
export const grantedReply = (overrides?: Partial<Grant>) => ({ status: 'granted' as const, ...createGrant(overrides) })
export const waitingReply = (waiters = 1) => ({ status: 'waiting' as const, ticket: 5, nextEndMs: clock.now() + 60_000, waiters })

/** Starts a claim. The returned object tracks the state of its promise. */
export function startClaim(claim: Partial<Claim> = {}, waitOptions: WaitOptions = WAIT_FOREVER) {
  const state = { outcome: 'undecided' as 'undecided' | 'resolved' | 'rejected', value: undefined as any }
  coordinator.acquire({ ...CLAIM, ...claim }, waitOptions).then(
    (value) => Object.assign(state, { outcome: 'resolved', value }),
    (value) => Object.assign(state, { outcome: 'rejected', value }),
  )
  return state
}

/** Starts a claim and has the store grant it. */
export async function acquireGrant(claim: Partial<Claim> = {}, overrides: Partial<Grant> = {}): Promise<SharedGrant> {
  const entry = startClaim(claim)
  await store.take('acquire').reply(grantedReply(overrides))
  return (entry.value as GrantedClaim).sharedGrant
}

/** Advances the clock by 1 ms, then offers the holder's grant to the next local waiter. */
export async function handOff(sharedGrant: SharedGrant, name = 'a'): Promise<boolean> {
  await clock.advance(1)
  const handedOff = coordinator.handOff(name, sharedGrant)
  await flushPromises()
  return handedOff
}

export const getOutcomes = (entries: { outcome: string }[]) => entries.map(({ outcome }) => outcome)

export function expectIdle(): void {
  expect([coordinator.isIdle, clock.pending, store.pending]).toEqual([true, 0, []])
}
