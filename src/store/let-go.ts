/** Releases a claim over a network that may lose requests and replies. */

import { pause } from '../util/bounded.js'
import type { Clock } from '../util/clock.js'
import { anchor } from '../util/keep-alive.js'
import { retryDelayMs } from '../util/validity.js'
import { warn } from '../warnings.js'
import { type LockStore, type ReleaseOptions, type ReleaseReply, StoreFailure } from './store.js'

export interface LetGoOutcome {
  readonly status: 'released' | 'absent' | 'unanswered'
  /** An attempt without a reply came first. It may have released the lock, and `absent` then means success. */
  readonly uncertain: boolean
}

/**
 * Asks the store to release the claim until it answers. Releasing twice does no harm.
 *
 * @param untilMs when to give up, because the lease has ended by itself
 * @param isAwaited the process stays alive until it is done
 * @throws StoreFailure the server refuses, and would do so again
 */
export function letGo(
  store: Pick<LockStore, 'release'>,
  clock: Clock,
  name: string,
  id: string,
  untilMs: number,
  options?: ReleaseOptions,
  isAwaited = false,
): Promise<LetGoOutcome> {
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
): Promise<LetGoOutcome> {
  const { status } = await store.release(name, id, { ...options, outcome: undefined }).catch(() => Promise.reject(failure))
  warn(
    'ONCE_RESULT',
    `the server does not keep the result of once(${JSON.stringify(name)}), and others run it again: ${failure.message}`,
    name,
  )
  return { status, uncertain: true }
}

/** Keeps the process alive until the promise settles: the program awaits it, and has more to do then. */
async function keepingAlive<T>(outcome: Promise<T>): Promise<T> {
  const stay = anchor()
  stay(true)
  return outcome.finally(() => stay(false))
}

function certain({ status }: ReleaseReply): LetGoOutcome {
  return { status, uncertain: false }
}

async function releaseAgain(release: () => Promise<ReleaseReply>, clock: Clock, untilMs: number, first: unknown): Promise<LetGoOutcome> {
  let failure = first
  for (;;) {
    if (!(failure instanceof StoreFailure) || failure.kind !== 'unreachable') throw failure
    const restMs = untilMs - clock.now()
    // The last attempt may have taken all the time that was left.
    if (restMs > 0) await pause(clock, retryDelayMs(restMs))
    if (clock.now() >= untilMs) return { status: 'unanswered', uncertain: true }
    try {
      const { status } = await release()
      return { status, uncertain: true }
    } catch (error) {
      failure = error
    }
  }
}
