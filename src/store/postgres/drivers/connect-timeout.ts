/** The timeout for connecting to PostgreSQL, for all drivers. */

import { type Clock, systemClock, type Timer } from '../../../util/time/clock.js'
import { AbortController } from '../../../util/time/native-timers.js'
import { setReplyTimer } from '../../../util/time/reply-timer.js'
import type { ConnectFunction, DriverConnection, DriverConnectionEvents } from './driver-connection.js'

/** The default for a URL, and the minimum. */
export const CONNECT_TIMEOUT_MS = 5_000

/** One attempt to connect. Aborting `signal` must end the attempt, or close the connection if it is already open. */
export type ConnectAttempt = (events: DriverConnectionEvents, signal: AbortSignal) => Promise<Omit<DriverConnection, 'close'>>

/**
 * The first attempt gets the whole timeout, because a suspended database may need it to resume. However, its packets may have been dropped,
 * and leases would expire in the meantime. So a second attempt runs beside a slow one, and is restarted every {@link CONNECT_TIMEOUT_MS}.
 */
export function withConnectTimeout(attempt: ConnectAttempt, getTimeoutMs: () => number, clock: Clock = systemClock): ConnectFunction {
  return async (events, signal) => {
    signal?.throwIfAborted()
    const timeoutMs = Math.max(CONNECT_TIMEOUT_MS, getTimeoutMs())
    const first = new AbortController()
    let second: AbortController | undefined
    let winner: AbortController | undefined
    let timer: Timer | undefined
    let onAbort = () => {}
    try {
      return await new Promise<DriverConnection>((resolve, reject) => {
        let timeoutError: unknown = new Error(`no response for ${timeoutMs / 1_000} s`)
        const start = async (controller: AbortController) => {
          const onClosed = (error: Error) => controller === winner && !controller.signal.aborted && events.onClosed(error)
          const connection = await attempt({ ...events, onClosed }, controller.signal)
          if (controller.signal.aborted) return
          winner ??= controller
          resolve({ ...connection, close: () => controller.abort() })
        }
        const schedule = (remainingMs: number) => {
          timer = setReplyTimer(clock, Math.min(remainingMs, CONNECT_TIMEOUT_MS), () => {
            if (remainingMs <= CONNECT_TIMEOUT_MS) return reject(timeoutError)
            schedule(remainingMs - CONNECT_TIMEOUT_MS)
            second?.abort()
            const controller = new AbortController()
            second = controller
            start(controller).catch((error) => {
              if (!controller.signal.aborted) timeoutError = error
              controller.abort()
            })
          })
        }
        onAbort = () => reject(signal?.reason)
        signal?.addEventListener('abort', onAbort)
        schedule(timeoutMs)
        start(first).catch(reject)
      })
    } catch (error) {
      winner = undefined
      throw error
    } finally {
      timer?.cancel()
      signal?.removeEventListener('abort', onAbort)
      for (const controller of [first, second]) if (controller !== winner) controller?.abort()
    }
  }
}
