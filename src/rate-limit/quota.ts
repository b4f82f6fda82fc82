/**
 * One limit of a rate limiter: a semaphore whose permits stand for used quota. Each has an owner, so it outlives its process, and lasts
 * until one window after its call has started. The permits in use therefore cover all calls of the last window.
 */

import type { AcquireOptions, HeldLock, Locksmith } from '../api.js'
import {
  isShortWindow,
  type LimiterLock,
  type LimiterRequest,
  type LimiterServices,
  PERMIT_OWNER,
  type Refund,
} from '../limiter-contract.js'
import { DRIFT, safetyMarginMs } from '../util/time/lease-timing.js'
import { getLedger } from './ledger.js'
import { LimiterSemaphore } from './limiter-semaphore.js'
import { WindowCheck } from './window-check.js'

const MIN_MARGIN_MS = 8
/** In a short window, a permit is released on time. Its lease is only the fallback, and must be long enough for a slow reply. */
const SHORT_WINDOW_MARGIN_MS = 128
/** A longer delay is an outage or a blocked event loop, which says little about the next call. */
const MAX_MARGIN_MS = 1_000
/** The margin before the first measurement. It costs little of the rate, whereas each extension is another write of a contended row. */
const FIRST_MARGIN_WINDOW_SHARE = 1 / 256
const MAX_FIRST_MARGIN_MS = 256
/** `MAX_EXCESS_MS` of `window-check.ts` must exceed this. */
const MAX_RETRY_MARGIN_MS = 60_000
/** The share by which the margin follows each measurement. */
const SMOOTHING = 0.2
/** The margin aims at this multiple of the measured delay. */
const MARGIN_HEADROOM = 1.5

export type Permit = HeldLock & LimiterLock

export class Quota extends LimiterSemaphore {
  readonly windowCheck: WindowCheck
  /** Marks the requests of calls. */
  private readonly callRequest: LimiterRequest
  private readonly minMarginMs: number
  /** The time from a grant until its call starts. A permit lasts this much longer than the window, or it has to be extended. */
  marginMs: number

  constructor(
    locksmith: Locksmith,
    name: string,
    kind: 'calls' | 'weight',
    limit: number,
    readonly windowMs: number,
    /** Each call takes a concurrency slot first. */
    isInSlot: boolean,
  ) {
    super(locksmith, name, kind, limit)
    this.windowCheck = new WindowCheck(locksmith, this, windowMs)
    this.callRequest = { ...this.request, ...(isInSlot && { isInSlot }), waitCheck: this.windowCheck }
    this.minMarginMs = isShortWindow(windowMs) ? SHORT_WINDOW_MARGIN_MS : MIN_MARGIN_MS
    const firstMarginMs = mayBeDistant(this.services) ? Math.min(MAX_FIRST_MARGIN_MS, windowMs * FIRST_MARGIN_WINDOW_SHARE) : 0
    this.marginMs = Math.max(this.minMarginMs, firstMarginMs)
  }

  /** Passes the permits of a call that has just started to a pool, or else to the ledger. @param remainingMs that of their lease */
  record(id: string, permits: number, remainingMs: number, isRefundable: boolean): Refund | undefined {
    const { services, request: limiter, windowMs } = this
    const lockName = this.semaphore.name
    const pool = isShortWindow(windowMs) ? undefined : services.pool
    const refund = pool?.({ lockName, id, limiter, windowMs, untilMs: services.clock.now() + remainingMs, isRefundable })
    return refund ?? getLedger(services, lockName, limiter, windowMs).record(id, permits, remainingMs)
  }

  /** Uses permits for one window from now, even above the limit. */
  async charge(permits: number): Promise<void> {
    const { services, request: limiter, windowMs } = this
    const lockName = this.semaphore.name
    const untilMs = services.clock.now() + windowMs + safetyMarginMs(windowMs)
    const result = await services.replace({
      lockName,
      limiter,
      owner: PERMIT_OWNER,
      id: services.createId(),
      permits,
      replaces: [],
      untilMs,
    })
    if ('id' in result) this.record(result.id, permits, untilMs - services.clock.now(), false)
  }

  /** Returns how many permits a call with this weight needs. */
  getPermits(weight: number): number {
    return this.request.kind === 'weight' ? weight : 1
  }

  /**
   * Resolves to null if `isTry` is set and the quota is used up.
   *
   * @param restartCount doubles the margin, or the first permit of a slow process would always expire before it has the second
   */
  async take(weight: number, options: AcquireOptions, isTry: boolean, restartCount = 0): Promise<Permit | null> {
    // Waiting calls share a queue slot only if they request the same lease, so the margin is rounded up to a power of two.
    const marginMs = 2 ** (Math.ceil(Math.log2(this.marginMs)) + restartCount)
    const ttlMs = this.getLeaseMs(marginMs)
    const request = this.mark({ ...options, permits: this.getPermits(weight), owner: PERMIT_OWNER, ttlMs }, this.callRequest)
    const permit = await (isTry ? this.semaphore.tryAcquire : this.semaphore.acquire)(request)
    if (permit !== null) this.windowCheck.recordGrant()

    // The margin of later calls follows how much of this lease had passed when the permit arrived.
    const usedMs = permit === null ? 0 : marginMs + this.windowMs - permit.remainingMs
    const targetMarginMs = Math.min(MAX_MARGIN_MS, Math.max(this.minMarginMs, MARGIN_HEADROOM * usedMs))
    this.marginMs += SMOOTHING * (targetMarginMs - this.marginMs)
    return permit
  }

  /** Whether the permit would outlast the window of a call that starts now. */
  covers(permit: Permit): boolean {
    return permit.remainingMs >= this.windowMs
  }

  extend(permit: Permit, marginMs: number): Promise<void> {
    return permit.extend(this.getLeaseMs(marginMs))
  }

  /** Returns the lease for a window plus `marginMs`. It adds the safety margin, which the permit's `remainingMs` will exclude. */
  private getLeaseMs(marginMs: number): number {
    const neededMs = this.windowMs + Math.min(marginMs, MAX_RETRY_MARGIN_MS)
    return Math.ceil(neededMs + safetyMarginMs(neededMs) * (1 + DRIFT))
  }
}

/** True for the built-in stores, and for custom backends, which have a capacity. Tests rely on the exact times of a store in memory. */
function mayBeDistant({ storeName, maxClaims }: LimiterServices): boolean {
  return storeName !== undefined || Number.isFinite(maxClaims)
}
