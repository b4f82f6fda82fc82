/** One Redis server of a quorum, behind a circuit breaker: after a failure, requests to it fail immediately for a while. */

import type { Clock } from '../../../util/time/clock.js'
import { formatIsoDate, wallMs } from '../../../util/time/native-timers.js'
import { type SessionListener, StoreFailure } from '../../store.js'
import type { RedisClient } from '../clients/client.js'
import { RedisStore, type RedisStoreOptions } from '../redis-store.js'
import { asStoreFailure } from './poll.js'

export interface QuorumNodeOptions extends Pick<RedisStoreOptions, 'protocol' | 'pollMs'> {
  readonly client: RedisClient
  /** `host:port`, for error messages. */
  readonly label: string
  readonly prefix: string
  /** The key of the node's voter record. */
  readonly voterKey: string
  readonly clock: Clock
  readonly batchLimit?: number | undefined
  readonly claimWindowMs?: number | undefined
  readonly checkEveryMs?: number | undefined
  readonly waiterLifeMs?: number | undefined
}

/** An unresponsive or quarantined node is tried again after this time. */
const SKIP_MS = 1_000

/** The error of a node whose voter record is missing or from an earlier run: see lua/includes/voter.lua. */
const NEEDS_ADMISSION = /^NOVOTE (?:no memory|restarted)/
/** The error of a quarantined node. */
const QUARANTINED = /^NOVOTE for (\d+) ms/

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
  /** The pending call of `admit`. */
  private admission: Promise<void> | undefined

  constructor(
    options: QuorumNodeOptions,
    /** Called if the node may have lost its grants. Resolves once its quarantine has been decided. */
    private readonly admit: (node: QuorumNode) => Promise<void>,
    /** Called when the node is no longer {@link isFailing}. */
    private readonly onRecovered: () => void = () => {},
    /** Called when the node refuses a request because it is quarantined. */
    private readonly onQuarantined: (node: QuorumNode, remainingMs: number) => void = () => {},
  ) {
    const { client, label, voterKey, clock } = options
    this.label = label
    this.client = client
    this.clock = clock
    this.store = new RedisStore({ ...options, voter: { key: voterKey, getProposedUs: () => this.proposedUs } })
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

  /** Whether the node is unreachable, loading its data or quarantined. */
  get isFailing(): boolean {
    return this.lastFailure !== undefined
  }

  /** Rejects immediately while the node is being skipped. `proposedUs` is the timestamp proposed to all nodes, for tickets and tokens. */
  request<T>(proposedUs: number, request: (store: RedisStore) => Promise<T>): Promise<T> {
    // Preserve the order of requests, or the nodes' queues would differ.
    if (this.admission !== undefined) return this.admission.then(() => this.request(proposedUs, request))
    const skipReason = this.getSkipReason()
    if (skipReason !== undefined) return Promise.reject(skipReason)
    this.proposedUs = proposedUs
    return request(this.store).then(
      (reply) => {
        this.recover()
        return reply
      },
      (error) => {
        const failure = asStoreFailure(error)
        if (NEEDS_ADMISSION.test(failure.message)) return this.retryAfterAdmission(proposedUs, request)
        return this.recordAndThrow(failure)
      },
    )
  }

  /** Subscribes for a session. If the node is unreachable, rejects and subscribes when it reconnects. */
  async listen(session: string, listener: SessionListener): Promise<void> {
    const entry: { listener: SessionListener; unsubscribe?: () => Promise<void> } = this.sessions.get(session) ?? { listener }
    this.sessions.set(session, entry)
    if (entry.unsubscribe !== undefined) return
    const unsubscribe = await this.store.listen(session, listener)
    if (this.sessions.get(session) === entry) entry.unsubscribe = unsubscribe
    else await unsubscribe()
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

  private getSkipReason(): StoreFailure | undefined {
    if (this.lastFailure === undefined) return undefined
    if (!this.client.isUp) {
      // Most clients reconnect automatically, but some need this call.
      this.client.connect()
      return this.lastFailure
    }
    const nowMs = this.clock.now()
    if (nowMs < this.skipUntilMs) return this.lastFailure
    // Let this one request through, to test whether the node has recovered. A node that responds gets all requests.
    if (this.lastFailure.replyCode === '') this.skipUntilMs = nowMs + SKIP_MS
    return undefined
  }

  private recover(): void {
    if (!this.isFailing) return
    this.lastFailure = undefined
    this.skipUntilMs = Number.NEGATIVE_INFINITY
    this.onRecovered()
  }

  private recordAndThrow(cause: StoreFailure): never {
    const quarantine = QUARANTINED.exec(cause.message)
    if (quarantine !== null) this.onQuarantined(this, Number(quarantine[1]))

    const failure = quarantine === null ? cause : withQuarantineEnd(cause, Number(quarantine[1]))
    if (failure.kind === 'unreachable' && ['', 'LOADING', 'NOVOTE'].includes(failure.replyCode)) {
      this.lastFailure = failure
      // In a rolling restart, the next server stops as soon as this one has loaded its data.
      this.skipUntilMs = this.clock.now() + (failure.replyCode === 'LOADING' ? 0 : SKIP_MS)
    }
    throw failure
  }

  private async retryAfterAdmission<T>(proposedUs: number, request: (store: RedisStore) => Promise<T>): Promise<T> {
    this.admission ??= this.admit(this)
      .catch((error) => this.recordAndThrow(asStoreFailure(error)))
      .finally(() => {
        this.admission = undefined
      })
    await this.admission
    this.proposedUs = proposedUs
    return request(this.store).catch((error) => this.recordAndThrow(asStoreFailure(error)))
  }

  private onUp(): void {
    // The node may have lost its data. This process may hold locks there, so check now, before other processes mistake the node for new.
    if (this.lastFailure !== undefined) this.admit(this).catch(() => undefined)
    this.recover()
    // Retry failed subscriptions. One that fails again is retried on the next reconnect.
    for (const [session, { listener, unsubscribe }] of this.sessions) {
      if (unsubscribe === undefined) this.listen(session, listener).catch(() => undefined)
    }
  }
}

/** Rewrites a quarantine error with an absolute time, which is the latest end however late the message is read. */
function withQuarantineEnd(failure: StoreFailure, remainingMs: number): StoreFailure {
  const message = `NOVOTE until ${formatTimeFromNow(remainingMs)}: it may have lost held locks`
  return new StoreFailure(failure.kind, message, failure, failure.replyCode)
}

/** Formats the time `ms` from now, for error messages. */
export function formatTimeFromNow(ms: number): string {
  return formatIsoDate(wallMs() + ms)
}
