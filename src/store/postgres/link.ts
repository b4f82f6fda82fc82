/** One connection to PostgreSQL. If it has ended, the next statement opens a new one. */

import { bounded } from '../../util/bounded.js'
import { systemClock } from '../../util/clock.js'
import { anchor, KeepAlive } from '../../util/keep-alive.js'
import { closedFailure, type StoreFailure } from '../store.js'
import { CONNECT_MS } from './drivers.js'
import type { Connect, Row, Session } from './session.js'

/** A statement takes some milliseconds. After this time the connection counts as dead. */
const STATEMENT_MS = 5_000

/**
 * Errors after which a new connection may help: no answer; a replica, because the address may lead to the new primary by now; a missing
 * table, because each new connection creates it.
 */
const ANEW = new Set(['', '25006', '42P01'])

export interface LinkEvents {
  /** Called with each new connection, before anything else is sent on it. */
  opened(session: Session): Promise<void>
  notified?(channel: string, payload: string): void
  /** Called when an open connection has ended. */
  lost(error: Error): void
}

export class Link {
  private session: Promise<Session> | undefined
  private current: Session | undefined
  private underWay = 0
  private movedAtMs = 0
  private closed = false
  private readonly keepAlive = new KeepAlive(systemClock, anchor())

  constructor(
    private readonly connect: Connect,
    private readonly events: LinkEvents,
    private readonly explain: (error: unknown) => StoreFailure,
  ) {}

  async ask(text: string, parameter = ''): Promise<readonly Row[]> {
    if (this.closed) throw closedFailure()
    this.count(1)
    let session: Session | undefined
    try {
      session = await this.open()
      return await inTime(STATEMENT_MS, session.ask(text, parameter))
    } catch (error) {
      const failure = this.explain(error)
      if (session !== undefined && ANEW.has(failure.replyCode)) this.drop(session, failure)
      throw failure
    } finally {
      this.count(-1)
    }
  }

  /** For how long requests have been waiting without any answer. */
  get silentMs(): number {
    return this.underWay === 0 ? 0 : systemClock.now() - this.movedAtMs
  }

  /** Returns the connection that there is, or opens one. */
  open(): Promise<Session> {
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

  private async openNow(): Promise<Session> {
    let session: Session | undefined
    const { notified = () => {} } = this.events
    const ended = (error: Error) => session !== undefined && this.drop(session, this.explain(error))
    const connecting = this.connect({ notified, ended })
    try {
      session = await inTime(2 * CONNECT_MS, connecting)
    } catch (error) {
      // It may still succeed after the time limit, and nobody would use it.
      connecting.then((late) => late.close()).catch(() => undefined)
      throw error
    }
    this.current = session
    try {
      await inTime(2 * CONNECT_MS, this.events.opened(session))
    } catch (error) {
      this.current = undefined
      session.close()
      throw error
    }
    if (this.closed) session.close()
    return session
  }

  private drop(session: Session, failure: StoreFailure): void {
    if (this.current !== session) return
    this.current = undefined
    this.session = undefined
    session.close()
    if (!this.closed) this.events.lost(failure)
  }

  private count(change: number): void {
    if (this.underWay === 0 || change < 0) this.movedAtMs = systemClock.now()
    this.underWay += change
    this.keepAlive.set(this.underWay > 0)
  }
}

function inTime<T>(limitMs: number, promise: Promise<T>): Promise<T> {
  return bounded(limitMs, systemClock, promise, () => new Error(`no answer for ${limitMs / 1_000} s`))
}
