import { Tenure } from '../../../src/lease/tenure.js'
import type { Grant } from '../../../src/store/store.js'

/** Overrides for the request and the grant. Omitted fields get typical values. */
export interface TenureParts extends Partial<Tenure['asked']>, Partial<Grant> {
  readonly pushed?: boolean
  readonly stray?: boolean
  readonly info?: string
}

/** Creates a `SharedGrant` as if a reply had granted it at `nowMs`, with no information about other waiters. */
export function makeTenure(nowMs: number, overrides: TenureParts = {}): Tenure {
  const {
    id = 's.1',
    mode = 'exclusive',
    permits = 1,
    limit = 0,
    ttlMs = 30_000,
    priority = 0,
    pushed = false,
    stray: inDoubt = false,
    info = '',
  } = overrides
  const { fencingToken = 7, validUntilMs = nowMs + ttlMs, othersWait, canHandOn } = overrides
  const grant = { fencingToken, validUntilMs, othersWait, canHandOn }
  return new Tenure({ id, mode, permits, limit, ttlMs, priority }, grant, pushed, inDoubt, info, nowMs)
}
