/** A time limit for requests to a server. */

import { bounded } from '../../../../util/bounded.js'
import type { Clock } from '../../../../util/clock.js'
import { ClientError } from '../client.js'

/** Settles as the promise does. Rejects with a {@link ClientError} if that takes longer than `limitMs`. @param late called in that case */
export function within<T>(limitMs: number, clock: Clock, promise: Promise<T>, late?: () => void): Promise<T> {
  return bounded(limitMs, clock, promise, () => {
    late?.()
    return new ClientError('CONNECTION', `no answer within ${limitMs} ms`)
  })
}
