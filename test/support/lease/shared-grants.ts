import { SharedGrant } from '../../../src/lease/shared-grant.js'
import type { Grant } from '../../../src/store/store.js'

/** Overrides for the request and the grant. Omitted fields get typical values. */
export interface SharedGrantOverrides extends Partial<SharedGrant['request']>, Partial<Grant> {
  readonly pushed?: boolean
  readonly inDoubt?: boolean
  readonly info?: string
}

/** Creates a `SharedGrant` as if a reply had granted it at `nowMs`, with no information about other waiters. */
export function createSharedGrant(nowMs: number, overrides: SharedGrantOverrides = {}): SharedGrant {
  const {
    id = 's.1',
    mode = 'exclusive',
    permits = 1,
    limit = 0,
    ttlMs = 30_000,
    priority = 0,
    pushed = false,
    inDoubt = false,
    info = '',
  } = overrides
  const { fencingToken = 7, validUntilMs = nowMs + ttlMs, othersWait, allowsHandoff, spareTokensOnly } = overrides
  const grant = { fencingToken, validUntilMs, othersWait, allowsHandoff, spareTokensOnly }
  return new SharedGrant({ request: { id, mode, permits, limit, ttlMs, priority }, storedInfo: info, inDoubt }, grant, nowMs, pushed)
}
