/** A time limit for requests to a server. */

import { withTimeout } from '../../../../util/async/timeout.js'
import type { Clock } from '../../../../util/time/clock.js'
import { ClientError } from '../client.js'

/** Settles as the promise does. Rejects with a {@link ClientError} if that takes longer than `limitMs`. @param late called in that case */
export function withReplyTimeout<T>(limitMs: number, clock: Clock, promise: Promise<T>, late?: () => void): Promise<T> {
  return withTimeout(limitMs, clock, promise, () => {
    late?.()
    return new ClientError('CONNECTION', `no answer within ${limitMs} ms`)
  })
}
