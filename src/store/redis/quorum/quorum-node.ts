/** One server of a quorum. If it does not answer, it is left alone for a while. */

import type { Clock } from '../../../util/time/clock.js'
import { formatIsoDate, wallMs } from '../../../util/time/native-timers.js'
import { type SessionListener, StoreFailure } from '../../store.js'
import type { RedisClient } from '../clients/client.js'
import { RedisStore } from '../redis-store.js'
import { asStoreFailure } from './poll.js'

export interface QuorumNodeOptions {
  readonly client: RedisClient
  /** `host:port`, for errors. */
  readonly label: string
  readonly prefix: string
  /** The key in which the server notes whether it may vote. */
  readonly voterKey: string
  readonly clock: Clock
  readonly batchLimit?: number | undefined
  readonly claimWindowMs?: number | undefined
  readonly checkEveryMs?: number | undefined
  readonly waiterLifeMs?: number | undefined
}

/** If a server has not answered, or may not vote yet, it gets one request after this time. */
const SKIP_MS = 1_000

/** The answer of a server that does not know whether it may vote: see lua/includes/voter.lua. */
const FORGOTTEN = /^NOVOTE (?:no memory|restarted)/
/** The answer of a server that must not vote for some time. */
const SITS_OUT = /^NOVOTE for (\d+) ms/

export class QuorumNode {
  readonly label: string
  readonly store: RedisStore
  private readonly clock: Clock
  private readonly client: RedisClient
  private readonly sessions = new Map<string, { listener: SessionListener; unsubscribe?: () => Promise<void> }>()
  private readonly unwatch: () => void
  private proposedUs = 0
  private skipUntilMs = Number.NEGATIVE_INFINITY
  private lastFailure: StoreFailure | undefined
  /** The call of `admit` that is under way. */
  private admission: Promise<void> | undefined

  constructor(
    options: QuorumNodeOptions,
    /** Called if the server may have forgotten its grants. Resolves when it has been decided when it may vote. */
    private readonly admit: (voter: QuorumNode) => Promise<void>,
  ) {
    const { client, label: describe, voterKey: memoryKey, clock } = options
    this.label = describe
    this.client = client
    this.clock = clock
    this.store = new RedisStore({ ...options, voter: { key: memoryKey, getProposedUs: () => this.proposedUs } })
    this.unwatch = client.watch({
      up: () => this.onUp(),
      down: (error) => {
        this.lastFailure = new StoreFailure('unreachable', error.message, error)
      },
    })
  }

  get isUp(): boolean {
    return this.client.isUp
  }

  /**
   * Makes a request.
   *
   * @param proposedUs the time that is proposed to all servers, for tickets and tokens
   * @throws StoreFailure at once while the server does not answer
   */
  request<T>(proposedUs: number, request: (store: RedisStore) => Promise<T>): Promise<T> {
    // Keep the order of the requests, or the servers' queues would differ.
    if (this.admission !== undefined) return this.admission.then(() => this.request(proposedUs, request))
    const known = this.reasonToSkip()
    if (known !== undefined) return Promise.reject(known)
    this.proposedUs = proposedUs
    return request(this.store).then(
      (reply) => {
        this.skipUntilMs = Number.NEGATIVE_INFINITY
        this.lastFailure = undefined
        return reply
      },
      (error) => {
        const failure = asStoreFailure(error)
        if (FORGOTTEN.test(failure.message)) return this.askWhenAdmitted(proposedUs, request)
        return this.failed(failure)
      },
    )
  }

  /** Subscribes for a session. Rejects if the server can't be reached at present, and subscribes later then. */
  async listen(session: string, listener: SessionListener): Promise<void> {
    const entry: { listener: SessionListener; unsubscribe?: () => Promise<void> } = this.sessions.get(session) ?? { listener }
    this.sessions.set(session, entry)
    if (entry.unsubscribe !== undefined) return
    const leave = await this.store.listen(session, listener)
    if (this.sessions.get(session) === entry) entry.unsubscribe = leave
    else await leave()
  }

  async unsubscribe(session: string): Promise<void> {
    const entry = this.sessions.get(session)
    this.sessions.delete(session)
    await entry?.unsubscribe?.()
  }

  async close(): Promise<void> {
    this.unwatch()
    this.sessions.clear()
    await this.store.close()
  }

  private reasonToSkip(): StoreFailure | undefined {
    if (this.lastFailure === undefined) return undefined
    if (!this.client.isUp) {
      // Most clients connect again by themselves. Some have to be asked.
      this.client.connect()
      return this.lastFailure
    }
    const nowMs = this.clock.now()
    if (nowMs < this.skipUntilMs) return this.lastFailure
    // Let this one request find out whether the server answers again.
    this.skipUntilMs = nowMs + SKIP_MS
    return undefined
  }

  private failed(cause: StoreFailure): never {
    const failure = forPeople(cause)
    if (failure.kind === 'unreachable' && (failure.replyCode === '' || failure.replyCode === 'NOVOTE')) {
      this.lastFailure = failure
      this.skipUntilMs = this.clock.now() + SKIP_MS
    }
    throw failure
  }

  private async askWhenAdmitted<T>(proposedUs: number, request: (store: RedisStore) => Promise<T>): Promise<T> {
    this.admission ??= this.admit(this)
      .catch((error) => this.failed(asStoreFailure(error)))
      .finally(() => {
        this.admission = undefined
      })
    await this.admission
    this.proposedUs = proposedUs
    return request(this.store).catch((error) => this.failed(asStoreFailure(error)))
  }

  private onUp(): void {
    // The server may have lost its data. This process may hold locks there, so it should check that soon: others might take the server for a new one.
    if (this.lastFailure !== undefined) this.admit(this).catch(() => undefined)
    this.lastFailure = undefined
    this.skipUntilMs = Number.NEGATIVE_INFINITY
    // Repeat subscriptions that have failed. If one fails again, it is repeated the next time.
    for (const [session, { listener, unsubscribe: leave }] of this.sessions) {
      if (leave === undefined) this.listen(session, listener).catch(() => undefined)
    }
  }
}

/** Says in the error until when the server must not vote. A moment stays true, however late somebody reads it. */
function forPeople(failure: StoreFailure): StoreFailure {
  const leftMs = SITS_OUT.exec(failure.message)?.[1]
  if (leftMs === undefined) return failure
  const message = `NOVOTE until ${formatTimeFromNow(Number(leftMs))}: it may have forgotten locks that are held`
  return new StoreFailure(failure.kind, message, failure, failure.replyCode)
}

/** The date and time in so many ms, for errors. */
export function formatTimeFromNow(ms: number): string {
  return formatIsoDate(wallMs() + ms)
}
