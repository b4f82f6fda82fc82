import { Claims } from '../../../src/locksmith/claims.js'
import { ACQUIRE_DEFAULTS } from '../../../src/options/acquire.js'
import type { HandOverLimits } from '../../../src/options/locksmith.js'
import type { ClaimReply } from '../../../src/store/store.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { FakeStore } from './fake-store.js'

/** The default lease of a claim. */
export const TTL_MS = 30_000

export const HAND_OVER: HandOverLimits = { most: 16, forMs: 50 }

type Granted = Extract<ClaimReply, { status: 'granted' }>

/** A `LockManager` on a `FakeStore` and a `FakeClock`. */
export interface ClaimsScene {
  clock: FakeClock
  store: FakeStore
  claims: Claims
  /** Returns a grant that is valid for a full lease from now. */
  granted: () => Granted
  /** Makes the store reply to all requests like an uncontended server. */
  serve: () => void
}

/** @param overrides may contain the clock and store of another fixture, which both fixtures then share */
export function makeClaims(overrides: Partial<ClaimsScene> & { pid?: number; limits?: HandOverLimits } = {}): ClaimsScene {
  const { clock = new FakeClock(), store = new FakeStore(), pid = 1, limits = HAND_OVER } = overrides
  const claims = new Claims(store, clock, ACQUIRE_DEFAULTS, { label: undefined, host: 'h', pid }, limits)
  const granted = () => ({ status: 'granted' as const, fencingToken: 7, validUntilMs: clock.now() + TTL_MS })
  const serve = () => {
    store.answer('acquire', granted)
    store.answer('release', () => ({ status: 'released' }))
    store.answer('renew', (_name, _id, ttlMs) => ({ status: 'held', validUntilMs: clock.now() + ttlMs }))
  }
  return { clock, store, claims, granted, serve }
}

/** Matches a claim id, which may not have been converted to a string yet. */
export const claimId = (expected: string) => ({ asymmetricMatch: (id: unknown) => String(id) === expected })

/** A subscription that is ready from the start, for an `AcquireCoordinator`. */
export const LISTENING = { isReady: true, ready: () => undefined }
