/**
 * Sends all releases and cancellations of a locksmith to the store, with retries, and tracks those that `close()` waits for.
 *
 * An acquire request that got no reply is in doubt: it may still reach the store, which must then reject it. A cancellation leaves a marker
 * (tombstone) for that, but only if it finds no queue entry or grant. So an in-doubt id is canceled twice. Either cancellation may be
 * retried and thus arrive last.
 */

import { startCountdown } from '../store/release-countdown.js'
import { type ReleaseRetryResult, releaseWithRetry } from '../store/release-with-retry.js'
import { type CachedResult, type LockStore, type ReleaseOptions, StoreFailure } from '../store/store.js'
import { CompactingMap } from '../util/collections/compacting-map.js'
import { type Clock, missedMs, type Timer } from '../util/time/clock.js'
import type { Warnings } from '../warnings.js'
import type { Lease } from './lease.js'
import type { LeaseHandle } from './lease-handle.js'
import type { SharedGrant } from './shared-grant.js'
import type { SilenceMonitor } from './silence-monitor.js'
import { toUnavailableError } from './store-errors.js'

/** How long `release()` waits for an unresponsive store. */
const RELEASE_TIMEOUT_MS = 5_000
const CANCEL: ReleaseOptions = { withdraw: true }

type ReleaseResult = ReturnType<LeaseHandle['finishRelease']>

export class Releaser {
  /** The releases of held locks that are in flight. */
  readonly releases = new CompactingMap<LeaseHandle, Promise<ReleaseResult>>()
  /** The cancellations of abandoned requests that are in flight. They never reject. */
  readonly cancellations = new Set<Promise<unknown>>()
  /** When the store last responded to the release of a held lock. */
  lastReplyAtMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly store: LockStore,
    private readonly clock: Clock,
    private readonly silenceMonitor: SilenceMonitor,
    private readonly warnings: Warnings,
  ) {}

  /** Releases a held lock. See {@link ReleaseOptions} for `keepMs` and `outcome`. */
  release(handle: LeaseHandle, nowMs: number, keepMs: number, outcome: CachedResult | undefined): Promise<ReleaseResult> {
    const { store, clock } = this
    const { lease } = handle
    const { terms, sharedGrant, id } = lease
    const { name } = terms
    const options = buildReleaseOptions(sharedGrant, keepMs, outcome)
    const getOptions = options && startCountdown(options, clock)
    const endMs = lease.belongsTo === 'process' ? lease.deadlineMs : Number.POSITIVE_INFINITY

    let timer: Timer | undefined
    const releasing = new Promise<ReleaseRetryResult>((resolve, reject) => {
      const untilMs = nowMs + RELEASE_TIMEOUT_MS
      timer = this.silenceMonitor.watch(untilMs, () => resolve({ status: 'unanswered', isInDoubt: true }))
      releaseWithRetry(store, clock, name, id, Math.min(endMs, untilMs), options, true).then(resolve, reject)
    }).then(
      (result) => {
        const { status, isInDoubt } = result
        timer?.cancel()
        this.warnIfNotCached(name, result)
        this.releases.delete(handle)

        // If the store has not replied, the caller stops waiting, and the release is repeated in the background until the lease ends.
        if (status === 'unanswered') void this.send(name, id, getLatestExpiryMs(lease, nowMs), getOptions?.())
        else this.lastReplyAtMs = clock.now()

        // If the lock is absent although its lease is certainly still valid, an earlier attempt released it and the reply was lost.
        const wasReleased = status === 'absent' && isInDoubt && clock.now() + missedMs(clock, sharedGrant.validFromMs) < lease.deadlineMs
        return handle.finishRelease(wasReleased ? 'released' : status)
      },
      (error) => {
        timer?.cancel()
        this.releases.delete(handle)
        // The lock's key contains other data, so the lock no longer exists.
        if (error instanceof StoreFailure && error.kind === 'conflict') return handle.finishRelease('absent')
        handle.emit('halocksmith:dropped', {})
        throw toUnavailableError(error, 'release', name, '. The lock will expire with its lease')
      },
    )

    this.releases.set(handle, releasing)
    this.finishGrant(lease, lease.deadlineMs, options)
    return releasing
  }

  /** The store may keep a lost lease for the rest of its safety margin. Releases it in the background, so that waiters are not delayed. */
  releaseLost(lease: Lease): void {
    const untilMs = this.clock.now() + RELEASE_TIMEOUT_MS
    const options = buildReleaseOptions(lease.sharedGrant, 0)
    void this.send(lease.terms.name, lease.id, untilMs, options)
    this.finishGrant(lease, untilMs, options)
  }

  /**
   * Ends a grant that is being released, which counts as the first cancellation, or that the store no longer has.
   *
   * @param options those of the release. The second cancellation may overtake it, and must not drop its result, minimum hold or token
   */
  finishGrant({ terms, sharedGrant }: Lease, untilMs: number, options?: ReleaseOptions): void {
    sharedGrant.finish()
    sharedGrant.getReleaseOptions = options && startCountdown(options, this.clock)
    if (sharedGrant.inDoubt) void this.send(terms.name, sharedGrant.id, untilMs, options ?? CANCEL)
  }

  /** Removes the queue entry or grant of an abandoned request. */
  cancel(name: string, id: string, timeoutMs: number, inDoubt: boolean, releaseOptions?: ReleaseOptions): void {
    const options = { ...releaseOptions, ...CANCEL }
    this.releaseAbandoned(name, id, timeoutMs, options)
    if (inDoubt) this.releaseAbandoned(name, id, timeoutMs, options)
  }

  /** Releases an id that no claim uses anymore. */
  releaseAbandoned(name: string, id: string, timeoutMs: number, options?: ReleaseOptions): void {
    const done = this.send(name, id, this.clock.now() + timeoutMs, options).finally(() => this.cancellations.delete(done))
    this.cancellations.add(done)
  }

  /** Ignores failures: a grant then expires with its lease, and a queue entry expires because nothing polls for it. */
  private send(name: string, id: string, untilMs: number, options: ReleaseOptions | undefined): Promise<unknown> {
    return releaseWithRetry(this.store, this.clock, name, id, untilMs, options).then(
      (result) => this.warnIfNotCached(name, result),
      () => undefined,
    )
  }

  private warnIfNotCached(name: string, { resultFailure, hasFallback }: ReleaseRetryResult): void {
    if (resultFailure === undefined) return
    const effect = hasFallback ? 'reject with LOCK_ONCE_FAILED' : 'run the callback again'
    const problem = `Failed to cache the result of once(${JSON.stringify(name)}), so other callers will ${effect}`
    this.warnings.warn('ONCE_RESULT', `${problem}: ${resultFailure.message}`, name)
  }
}

/** A renewal whose reply was lost may have extended the lease beyond the deadline that this process knows. */
function getLatestExpiryMs(lease: Lease, releasedAtMs: number): number {
  const { deadlineMs, terms, sharedGrant } = lease
  // If another process can restore the lock, a late release could take it away from that process.
  const isPrivate = lease.belongsTo === 'process' && terms.owner === undefined && !sharedGrant.isRestored && !lease.isPassedOn
  const mayHaveBeenRenewed = lease.willRenew || lease.needsConfirmation
  return isPrivate && mayHaveBeenRenewed ? Math.max(deadlineMs, releasedAtMs + terms.ttlMs) : deadlineMs
}

/** Returns undefined if no option applies, which saves an allocation for most releases. */
function buildReleaseOptions(sharedGrant: SharedGrant, keepMs: number, outcome?: CachedResult): ReleaseOptions | undefined {
  const { hasUnreportedToken, lastToken, inDoubt } = sharedGrant
  if (keepMs === 0 && !hasUnreportedToken && !inDoubt && outcome === undefined) return undefined
  const options = {
    ...(keepMs > 0 && { keepMs }),
    // A withdrawal has the token too, which tells the store that it is the release of a holder. See `isHolderRelease()`.
    ...((hasUnreportedToken || inDoubt) && { fencingToken: lastToken }),
    ...(inDoubt && CANCEL),
  }
  return outcome === undefined ? options : { ...options, outcome }
}
