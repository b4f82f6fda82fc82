/** Releases a claim over a network that may lose requests and replies. */

import { sleep } from '../util/async/timeout.js'
import { createKeepAliveToggle } from '../util/process/keep-alive.js'
import type { Clock } from '../util/time/clock.js'
import { retryDelayMs } from '../util/time/lease-timing.js'
import { warn } from '../warnings.js'
import { type LockStore, type ReleaseOptions, type ReleaseReply, StoreFailure } from './store.js'

export interface ReleaseRetryResult {
  readonly status: 'released' | 'absent' | 'unanswered'
  /** An attempt without a reply came first. It may have released the lock, and `absent` then means success. */
  readonly isInDoubt: boolean
}

/**
 * Asks the store to release the claim until it answers. Releasing twice does no harm.
 *
 * @param untilMs when to give up, because the lease has ended by itself
 * @param isAwaited the process stays alive until it is done
 * @throws StoreFailure the server refuses, and would do so again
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
  // The first attempt nearly always succeeds, so it costs one promise only.
  return store.release(name, id, options).then(certain, (error) => {
    const outcome = releaseAgain(() => store.release(name, id, options), clock, untilMs, error).catch((failure) => {
      if (options?.outcome === undefined) throw failure
      return letGoAlone(store, name, id, options, failure)
    })
    return isAwaited ? keepingAlive(outcome) : outcome
  })
}

/** Releases the lock without the outcome, which may be what the server refused: it can be too long, or its key in use by another program. */
async function letGoAlone(
  store: Pick<LockStore, 'release'>,
  name: string,
  id: string,
  options: ReleaseOptions,
  failure: Error,
): Promise<ReleaseRetryResult> {
  const { status } = await store.release(name, id, { ...options, outcome: undefined }).catch(() => Promise.reject(failure))
  warn(
    'ONCE_RESULT',
    `the server does not keep the result of once(${JSON.stringify(name)}), and others run it again: ${failure.message}`,
    name,
  )
  return { status, isInDoubt: true }
}

/** Keeps the process alive until the promise settles: the program awaits it, and has more to do then. */
async function keepingAlive<T>(outcome: Promise<T>): Promise<T> {
  const stay = createKeepAliveToggle()
  stay(true)
  return outcome.finally(() => stay(false))
}

function certain({ status }: ReleaseReply): ReleaseRetryResult {
  return { status, isInDoubt: false }
}

async function releaseAgain(
  release: () => Promise<ReleaseReply>,
  clock: Clock,
  untilMs: number,
  first: unknown,
): Promise<ReleaseRetryResult> {
  let failure = first
  for (;;) {
    if (!(failure instanceof StoreFailure) || failure.kind !== 'unreachable') throw failure
    const restMs = untilMs - clock.now()
    // The last attempt may have taken all the time that was left.
    if (restMs > 0) await sleep(clock, retryDelayMs(restMs))
    if (clock.now() >= untilMs) return { status: 'unanswered', isInDoubt: true }
    try {
      const { status } = await release()
      return { status, isInDoubt: true }
    } catch (error) {
      failure = error
    }
  }
}
