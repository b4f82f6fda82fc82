/** One connection to PostgreSQL. If it has ended, the next statement opens a new one. */

import { withTimeout } from '../../util/async/timeout.js'
import { createKeepAliveToggle, KeepAlive } from '../../util/process/keep-alive.js'
import { systemClock } from '../../util/time/clock.js'
import { closedFailure, type StoreFailure } from '../store.js'
import type { ConnectFunction, DriverConnection, PostgresRow } from './driver-connection.js'
import { CONNECT_TIMEOUT_MS } from './drivers.js'

/** A statement takes some milliseconds. After this time the connection counts as dead. */
const STATEMENT_MS = 5_000

/**
 * Errors after which a new connection may help: no answer; a replica, because the address may lead to the new primary by now; a missing
 * table, because each new connection creates it.
 */
const ANEW = new Set(['', '25006', '42P01'])

export interface ReconnectingConnectionEvents {
  /** Called with each new connection, before anything else is sent on it. */
  onConnected(session: DriverConnection): Promise<void>
  onNotification?(channel: string, payload: string): void
  /** Called when an open connection has ended. */
  onConnectionLost(error: Error): void
}

export class ReconnectingConnection {
  private session: Promise<DriverConnection> | undefined
  private current: DriverConnection | undefined
  private underWay = 0
  private movedAtMs = 0
  private closed = false
  private readonly keepAlive = new KeepAlive(systemClock, createKeepAliveToggle())

  constructor(
    private readonly connect: ConnectFunction,
    private readonly events: ReconnectingConnectionEvents,
    private readonly explain: (error: unknown) => StoreFailure,
  ) {}

  async query(text: string, parameter = ''): Promise<readonly PostgresRow[]> {
    if (this.closed) throw closedFailure()
    this.count(1)
    let session: DriverConnection | undefined
    try {
      session = await this.open()
      return await inTime(STATEMENT_MS, session.query(text, parameter))
    } catch (error) {
      const failure = this.explain(error)
      if (session !== undefined && ANEW.has(failure.replyCode)) this.drop(session, failure)
      throw failure
    } finally {
      this.count(-1)
    }
  }

  /** For how long requests have been waiting without any answer. */
  get unresponsiveMs(): number {
    return this.underWay === 0 ? 0 : systemClock.now() - this.movedAtMs
  }

  /** Returns the connection that there is, or opens one. */
  open(): Promise<DriverConnection> {
    if (this.closed) return Promise.reject(closedFailure())
    if (this.session === undefined) {
      this.count(1)
      this.session = this.openNow()
        .catch((error) => {
          this.session = undefined
          throw error
        })
        .finally(() => this.count(-1))
    }
    return this.session
  }

  close(): void {
    this.closed = true
    this.current?.close()
    this.keepAlive.close()
  }

  private async openNow(): Promise<DriverConnection> {
    let session: DriverConnection | undefined
    const { onNotification: notified = () => {} } = this.events
    const ended = (error: Error) => session !== undefined && this.drop(session, this.explain(error))
    const connecting = this.connect({ onNotification: notified, onClosed: ended })
    try {
      session = await inTime(2 * CONNECT_TIMEOUT_MS, connecting)
    } catch (error) {
      // It may still succeed after the time limit, and nobody would use it.
      connecting.then((late) => late.close()).catch(() => undefined)
      throw error
    }
    this.current = session
    try {
      await inTime(2 * CONNECT_TIMEOUT_MS, this.events.onConnected(session))
    } catch (error) {
      this.current = undefined
      session.close()
      throw error
    }
    if (this.closed) session.close()
    return session
  }

  private drop(session: DriverConnection, failure: StoreFailure): void {
    if (this.current !== session) return
    this.current = undefined
    this.session = undefined
    session.close()
    if (!this.closed) this.events.onConnectionLost(failure)
  }

  private count(change: number): void {
    if (this.underWay === 0 || change < 0) this.movedAtMs = systemClock.now()
    this.underWay += change
    this.keepAlive.set(this.underWay > 0)
  }
}

function inTime<T>(limitMs: number, promise: Promise<T>): Promise<T> {
  return withTimeout(limitMs, systemClock, promise, () => new Error(`no answer for ${limitMs / 1_000} s`))
}
