/** The permits of one call, from the first request until the correction of its weight. */

import type { Refund } from '../limiter-contract.js'
import { raceWithSignal } from '../util/async/abort.js'
import { waitAtMost } from '../util/async/timeout.js'
import type { Call } from './call.js'
import type { Permit, Quota } from './quota.js'

/** How long a call that will not start waits for the release of its permits. */
const RELEASE_WAIT_MS = 1_000
/** How long a call waits for an extension, even after its deadline. */
const MIN_EXTENSION_WAIT_MS = 3_000
/** Added to a wait that must last until a permit needs an extension, because a timer can fire early. */
const TIMER_TOLERANCE_MS = 2

export class CallPermits {
  /** The quotas that the call needs, in the order in which it takes them. */
  readonly quotas: readonly Quota[]
  private held: (readonly [Quota, Permit])[] = []
  /** How often the call has released its permits after a failed extension. */
  private restartCount = 0
  /** The margin of the last extension, and how long that took. */
  private extensionMarginMs = 0
  private extensionMs = 0
  private refundWeight: Refund | undefined

  constructor(
    quotas: readonly Quota[],
    readonly call: Call,
  ) {
    this.quotas = quotas.filter((quota) => quota.getPermits(call.weight) > 0)
  }

  /** Whether all permits would outlast the window of a call that starts now. */
  get coverWindow(): boolean {
    return this.held.length === this.quotas.length && this.held.every(([quota, permit]) => quota.covers(permit))
  }

  /** Takes one permit after the other. Resolves to false if a single attempt finds a quota used up. */
  async takeMissing(): Promise<boolean> {
    const { call } = this
    for (const quota of this.quotas.slice(this.held.length)) {
      const permit = await quota.take(call.weight, call.getRequestOptions(), call.isSingleAttempt, this.restartCount)
      if (permit === null) return false
      this.held.push([quota, permit])
    }
    return true
  }

  /** Waits for a step, but only until the call's deadline or abort, or until a permit needs an extension. */
  async waitWhileCovered(step: Promise<void>): Promise<void> {
    const { call } = this
    const spareMs = Math.min(call.remainingMs, ...this.held.map(([quota, permit]) => permit.remainingMs - quota.windowMs))
    if (spareMs >= 0) await waitAtMost(spareMs + TIMER_TOLERANCE_MS, call.clock, raceWithSignal(step, call.signal))
  }

  /** Requests all permits at once, without waiting, and resolves to whether it got them. Never rejects: an error recurs in `takeMissing()`. */
  async tryAll(): Promise<boolean> {
    const { weight, priority, signal } = this.call
    const permits = await Promise.all(this.quotas.map((quota) => quota.take(weight, { priority, signal }, true).catch(() => null)))
    this.held = permits.flatMap((permit, index) => (permit === null ? [] : [[this.quotas[index] as Quota, permit] as const]))
    return this.held.length === this.quotas.length
  }

  /**
   * Extends all permits, because the extension of one would use up the margin of the other. The margin at least doubles each time, and is
   * twice the duration of the last extension, so that a slow process succeeds too. If a permit has expired, or the store has failed,
   * releases all of them.
   *
   * @param extendingSlot the extension of the call's concurrency slot, if that needs one
   */
  async extendOrRelease(extendingSlot: Promise<void> | undefined): Promise<void> {
    const { call, held } = this
    const marginMs = 2 * Math.max(this.extensionMarginMs, this.extensionMs, ...held.map(([quota]) => quota.marginMs))
    const sentAtMs = call.clock.now()
    let isExtended = false
    const extending = Promise.all([extendingSlot, ...held.map(([quota, permit]) => quota.extend(permit, marginMs))]).then(
      () => (isExtended = true),
      () => undefined,
    )
    await call.waitFor(extending, MIN_EXTENSION_WAIT_MS)

    this.extensionMarginMs = marginMs
    if (isExtended) {
      this.extensionMs = call.clock.now() - sentAtMs
      return
    }

    this.restartCount += 1
    await this.release()
  }

  /** Returns the quota of a call that has not started. If that fails, the permits expire. */
  async release(): Promise<void> {
    const releases = this.held.splice(0).map(([, permit]) => permit.release())
    if (releases.length > 0) await waitAtMost(RELEASE_WAIT_MS, this.call.clock, Promise.allSettled(releases))
  }

  /** Records the permits of a call that has started as used. */
  spend(): void {
    for (const [quota, { storeId, remainingMs }] of this.held.splice(0)) {
      if (storeId === undefined) continue
      const isRefundable = quota.request.kind === 'weight' && this.call.actualWeight !== undefined
      const refund = quota.record(storeId, quota.getPermits(this.call.weight), remainingMs, isRefundable)
      if (isRefundable) this.refundWeight = refund
    }
  }

  /** Changes the weight of a call that has ended. Resolves when the store has the change. */
  async correct(quota: Quota, actualWeight: number): Promise<void> {
    const excess = actualWeight - this.call.weight
    if (excess < 0) return this.refund(-excess)

    // No refund will follow. The store is told so in the same tick as an excess is charged, so that both share a round trip.
    this.keepWeight()
    if (excess > 0) await quota.charge(excess)
  }

  /** Tells the store in the background that no refund will follow, unless there has been one. That only saves space. */
  keepWeight(): void {
    this.refund(0)?.catch(() => undefined)
  }

  private refund(permits: number): Promise<void> | undefined {
    const { refundWeight } = this
    this.refundWeight = undefined
    return refundWeight?.(permits)
  }
}
