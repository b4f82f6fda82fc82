/** A timeout for requests to a Redis server that fails with the error type of the client adapters. */

import { withTimeout } from '../../../../util/async/timeout.js'
import type { Clock } from '../../../../util/time/clock.js'
import { ClientError } from '../client.js'

/** Settles like `promise`, or calls `onTimeout` and rejects with a {@link ClientError} after `timeoutMs`. */
export function withReplyTimeout<T>(timeoutMs: number, clock: Clock, promise: Promise<T>, onTimeout?: () => void): Promise<T> {
  return withTimeout(timeoutMs, clock, promise, () => {
    onTimeout?.()
    return new ClientError('CONNECTION', `no response within ${timeoutMs} ms`)
  })
}
