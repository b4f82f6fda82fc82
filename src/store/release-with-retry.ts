/** Releases a claim, with retries in case the network loses requests or replies. */

import { sleep } from '../util/async/timeout.js'
import { withProcessAlive } from '../util/process/keep-alive.js'
import type { Clock } from '../util/time/clock.js'
import { retryDelayMs } from '../util/time/lease-timing.js'
import { startCountdown } from './release-countdown.js'
import { type CachedResult, type LockStore, type ReleaseOptions, type ReleaseReply, StoreFailure } from './store.js'

export interface ResultWithFallback extends CachedResult {
  /** Is cached instead if the store rejects `text`, so that other callers still learn of the run. */
  readonly fallbackText?: string
}

export interface ReleaseRetryResult {
  readonly status: 'released' | 'absent' | 'unanswered'
  /** An earlier attempt got no reply. It may have released the lock, in which case `absent` means success. */
  readonly isInDoubt: boolean
  /** Why the lock was released without caching its result. */
  readonly resultFailure?: Error
  /** The fallback of the result was cached. */
  readonly hasFallback?: boolean
}

/**
 * Retries the release until the store replies. This is safe because releases are idempotent.
 *
 * @param untilMs when to stop retrying, because the lease has expired by then
 * @param isAwaited whether to keep the process alive during retries
 * @throws {StoreFailure} if the store fails permanently
 */
export function releaseWithRetry(
  store: Pick<LockStore, 'release'>,
  clock: Clock,
  name: string,
  id: string,
  untilMs: number,
  options?: ReleaseOptions,
  isAwaited = false,
): Promise<ReleaseRetryResult> {
  const getOptions = options && startCountdown(options, clock)
  // The first attempt nearly always succeeds, so that path allocates only one promise.
  return store.release(name, id, options).then(toConfirmedResult, (error) => {
    const retries = retryRelease(() => store.release(name, id, getOptions?.()), clock, untilMs, error).catch(async (failure) => {
      const latest = getOptions?.()
      if (latest?.outcome === undefined) throw failure
      // The result may have caused the failure: it can be too large, or another application may use its key.
      const { fallbackText, keepMs }: ResultWithFallback = latest.outcome
      const outcome = fallbackText === undefined ? undefined : { text: fallbackText, keepMs }
      const retried = await releaseWithRetry(store, clock, name, id, untilMs, { ...latest, outcome }).catch(() => Promise.reject(failure))
      return { ...retried, isInDoubt: true, resultFailure: failure, hasFallback: outcome !== undefined && !retried.resultFailure }
    })
    return isAwaited ? withProcessAlive(() => retries) : retries
  })
}

function toConfirmedResult({ status }: ReleaseReply): ReleaseRetryResult {
  return { status, isInDoubt: false }
}

async function retryRelease(
  release: () => Promise<ReleaseReply>,
  clock: Clock,
  untilMs: number,
  firstError: unknown,
): Promise<ReleaseRetryResult> {
  let failure = firstError
  for (;;) {
    if (!(failure instanceof StoreFailure) || failure.kind !== 'unreachable') throw failure
    const remainingMs = untilMs - clock.now()
    // The last attempt may have used up the remaining time.
    if (remainingMs > 0) await sleep(clock, Math.min(remainingMs, retryDelayMs(remainingMs)))
    if (clock.now() >= untilMs) return { status: 'unanswered', isInDoubt: true }
    try {
      const { status } = await release()
      return { status, isInDoubt: true }
    } catch (error) {
      failure = error
    }
  }
}
