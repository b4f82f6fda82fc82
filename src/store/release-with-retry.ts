/** Releases a claim, with retries in case the network loses requests or replies. */

import { sleep } from '../util/async/timeout.js'
import { withProcessAlive } from '../util/process/keep-alive.js'
import type { Clock } from '../util/time/clock.js'
import { retryDelayMs } from '../util/time/lease-timing.js'
import { type LockStore, type ReleaseOptions, type ReleaseReply, StoreFailure } from './store.js'

export interface ReleaseRetryResult {
  readonly status: 'released' | 'absent' | 'unanswered'
  /** An earlier attempt got no reply. It may have released the lock, in which case `absent` means success. */
  readonly isInDoubt: boolean
  /** Why the lock was released without caching its result. */
  readonly resultFailure?: Error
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
  // The first attempt nearly always succeeds, so that path allocates only one promise.
  return store.release(name, id, options).then(toConfirmedResult, (error) => {
    const retries = retryRelease(() => store.release(name, id, options), clock, untilMs, error).catch((failure) => {
      if (options?.outcome === undefined) throw failure
      return releaseWithoutResult(store, name, id, options, failure)
    })
    return isAwaited ? withProcessAlive(() => retries) : retries
  })
}

/** Retries without the cached result, which may have caused the failure: it can be too large, or another application may use its key. */
async function releaseWithoutResult(
  store: Pick<LockStore, 'release'>,
  name: string,
  id: string,
  options: ReleaseOptions,
  failure: Error,
): Promise<ReleaseRetryResult> {
  const { status } = await store.release(name, id, { ...options, outcome: undefined }).catch(() => Promise.reject(failure))
  return { status, isInDoubt: true, resultFailure: failure }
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
