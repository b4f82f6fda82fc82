/** Subscribes to each session's inbox channel and dispatches its notifications. Correctness never depends on them: they may be lost. */

import { backoff } from '../../../util/async/backoff.js'
import { waitAtMost } from '../../../util/async/timeout.js'
import { getSessionId } from '../../../util/claim-id.js'
import type { Clock, Timer } from '../../../util/time/clock.js'
import { type ClaimReply, type SessionListener, StoreFailure } from '../../store.js'
import { ClientError, type RedisClient } from '../clients/client.js'
import { isCommandDenied, isConnectionError } from '../clients/shared/library-errors.js'
import type { ScriptPipeline } from '../pipeline/script-pipeline.js'
import type { Keyspace } from '../protocol/keys.js'
import { type InboxMessage, parseMessage } from '../protocol/messages.js'
import { isTokenFromServerTime, SERVER_ROUNDING_MS } from '../protocol/replies.js'
import { ShardedSubscriber } from './sharded-subscriber.js'

/**
 * How the scripts notify a waiter:
 *
 * - `p`: by PUBLISH
 * - `c`: by PUBLISH on a Cluster, where the subscriber count does not show whether the message was received
 * - `s`: by SPUBLISH
 * - `-`: not at all
 */
export type WakeCode = 'p' | 'c' | 's' | '-'

/** How far the server's clock and the local clock may drift apart between two requests. */
const CLOCK_DRIFT_TOLERANCE_MS = 50

/** How long a claim waits for the subscription while the command connection works. */
const SUBSCRIBE_TIMEOUT_MS = 1_000
const getRetryDelayMs = backoff({ baseMs: 1_000, maxMs: 30_000 })

interface SessionSubscription {
  readonly listener: SessionListener
  /** Settles when the server has confirmed or rejected the subscription. */
  subscribed: Promise<(() => Promise<void>) | undefined> | undefined
  unsubscribe: (() => Promise<void>) | undefined
  wake: WakeCode
  /** The timer for the next attempt after a failed subscription. Claims proceed without the subscription. */
  retryTimer?: Timer | undefined
}

export class Subscriber {
  /** The number of messages that did not come from the lock scripts. */
  ignoredMessageCount = 0
  private readonly sessions = new Map<string, SessionSubscription>()
  private readonly isCluster: boolean
  private readonly sharded: ShardedSubscriber
  private hasWarnedPolling = false
  private isClosed = false

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
    private readonly keys: Keyspace,
    private readonly pipeline: ScriptPipeline,
    /** Whether the scripts publish notifications. */
    private readonly hasNotifications: boolean,
    private readonly warn: (code: string, message: string) => void,
    /** Whether a claim must request a pushed grant again, because only its own request takes the key of halocksmith 2. */
    private readonly confirmsGrants = false,
  ) {
    this.isCluster = client.isCluster === true
    this.sharded = new ShardedSubscriber(client, clock)
  }

  /** Whether locks are spread over several nodes, each with its own clock and subscribers: on a Cluster or behind a sharding proxy. */
  private get isSharded(): boolean {
    return this.pipeline.quirks.oneNamePerCall
  }

  get listeners(): SessionListener[] {
    return Array.from(this.sessions.values(), (session) => session.listener)
  }

  /** Returns how a waiter of this session can currently be notified about this lock. */
  getWakeCode(session: string, name: string): WakeCode {
    const wake = this.sessions.get(session)?.wake ?? '-'
    if (wake === 'p' && this.isSharded) return 'c'
    return wake === 'c' && this.sharded.isSubscribed(this.keys.shardedInboxChannel(name, session)) ? 's' : wake
  }

  /** On a Cluster: subscribes to the lock's sharded channel if the claim has to wait. */
  async subscribeShardedIfWaiting({ id, name }: { readonly id: string; readonly name: string }, reply: Promise<ClaimReply>): Promise<void> {
    const status = await reply.then(
      (claimReply) => claimReply.status,
      () => 'failed',
    )
    const session = getSessionId(id)
    const entry = this.sessions.get(session)
    if (status !== 'waiting' || entry === undefined) return
    const channel = this.keys.shardedInboxChannel(name, session)
    const onMessage = (text: string) => this.onMessage(session, text)
    this.sharded.subscribe(channel, session, id, onMessage, (claimId) => entry.listener.changed(claimId))
  }

  close(): void {
    this.isClosed = true
    for (const { retryTimer } of this.sessions.values()) retryTimer?.cancel()
    this.sharded.close()
  }

  async addSession(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    let entry = this.sessions.get(session)
    if (entry === undefined) {
      entry = { listener, subscribed: undefined, unsubscribe: undefined, wake: '-' }
      this.sessions.set(session, entry)
    }
    if (this.hasNotifications) await this.subscribeOrPoll(session, entry)
    return () => this.removeSession(session)
  }

  /**
   * Subscribes for a session. If commands work but the subscription fails, for example because the server accepts no more connections,
   * claims proceed without it: a free lock needs no notification, and a waiter can poll.
   */
  private async subscribeOrPoll(session: string, entry: SessionSubscription): Promise<void> {
    const subscribing = this.pipeline.commands.run(() => this.subscribe(session, entry), 'SUBSCRIBE')
    let isPending = true
    const settled = subscribing.finally(() => (isPending = false))
    await waitAtMost(SUBSCRIBE_TIMEOUT_MS, this.clock, settled)
    if (isPending && this.client.isUp) {
      return void subscribing.then(
        () => entry.listener.restored(true),
        () => this.subscribeLater(session, entry),
      )
    }
    await subscribing.catch((error) => {
      if (!this.client.isUp || !(error instanceof StoreFailure) || error.kind !== 'unreachable') throw error
      this.subscribeLater(session, entry)
    })
  }

  private subscribeLater(session: string, entry: SessionSubscription, attempt = 0): void {
    if (this.isClosed || this.sessions.get(session) !== entry || entry.retryTimer !== undefined) return
    entry.retryTimer = this.clock.after(getRetryDelayMs(attempt), () => {
      entry.retryTimer = undefined
      this.subscribe(session, entry).then(
        // Waiters poll again, which sends their new wake code to the server.
        () => entry.listener.restored(true),
        (error) => {
          // A complete outage has its own warning.
          if (this.client.isUp) this.warnPolling(error)
          this.subscribeLater(session, entry, attempt + 1)
        },
      )
    })
  }

  /** Warns that waiters fall back to polling. Warns only once, because the error message may differ each time. */
  private warnPolling(error: Error): void {
    if (this.hasWarnedPolling) return
    this.hasWarnedPolling = true
    const hint = isConnectionError(error) ? '. Check that Redis and any proxy allow another connection and SUBSCRIBE' : ''
    this.warn('NO_WAKE_UP', `Failed to subscribe to notifications, so waiters fall back to polling: ${error.message}${hint}`)
  }

  private async removeSession(session: string): Promise<void> {
    const entry = this.sessions.get(session)
    if (entry === undefined) return
    this.sessions.delete(session)
    this.sharded.unsubscribeSession(session)
    entry.retryTimer?.cancel()
    const { unsubscribe, subscribed } = entry
    if (unsubscribe === undefined) {
      // The subscription is not confirmed yet and may never be, so do not wait for it.
      void subscribed?.then((lateUnsubscribe) => lateUnsubscribe?.()).catch(() => undefined)
      return
    }
    // A lost connection has already ended the subscription, so do not wait for a reconnect.
    await (this.client.isUp ? this.pipeline.commands.run(unsubscribe, 'UNSUBSCRIBE') : unsubscribe()).catch(() => undefined)
  }

  /** Subscribes, unless already subscribed. After a connection failure, the next call tries again. */
  private subscribe(session: string, entry: SessionSubscription): Promise<unknown> {
    entry.subscribed ??= this.client
      .subscribe(this.keys.inboxChannel(session), {
        message: (text) => this.onMessage(session, text),
        restored: () => entry.listener.restored(),
      })
      .then(
        (unsubscribe) => {
          entry.unsubscribe = unsubscribe
          entry.wake = this.isCluster ? 'c' : 'p'
          return unsubscribe
        },
        (error) => {
          if (error instanceof ClientError && isCommandDenied(error)) {
            const message = `Cannot subscribe to ${this.keys.inboxPrefix}*, so waiters fall back to polling (${error.message})`
            this.warn('NO_CHANNEL_RIGHT', error.replyCode === 'NOPERM' ? `${message}. Grant the user &${this.keys.prefix}*` : message)
            return undefined
          }
          entry.subscribed = undefined
          throw error
        },
      )
    return entry.subscribed
  }

  private onMessage(session: string, text: string): void {
    const entry = this.sessions.get(session)
    const message = parseMessage(session, text)
    if (entry === undefined || message === undefined) this.ignoredMessageCount += 1
    else if (message.kind === 'g') this.onGrant(entry.listener, message)
    else if (message.kind === 'c') entry.listener.changed(message.id)
    else entry.listener.othersWait(message.id)
  }

  /**
   * Checks whether a pushed grant is still valid, by converting its server time to local time with the pipeline's last reply. On a Cluster
   * that reply may have come from another node with another clock, so there the claim always polls, and receives a grant with a full lease.
   */
  private onGrant(listener: SessionListener, message: Extract<InboxMessage, { kind: 'g' }>): void {
    const { id, fencingToken, serverMs, leaseMs, othersWait } = message
    if (this.isSharded || this.confirmsGrants) return listener.changed(id)
    const nowMs = this.clock.now()
    const sentAtMs = this.pipeline.toLocalTimeLowerBound(serverMs)
    const validUntilMs = Math.min(sentAtMs + leaseMs - SERVER_ROUNDING_MS, nowMs + leaseMs)
    // A message from the future means that the server's clock was changed or the local clock was suspended. The grant may then be stale.
    const isPlausible = sentAtMs < nowMs + CLOCK_DRIFT_TOLERANCE_MS
    if (isPlausible && validUntilMs > nowMs && Number.isSafeInteger(fencingToken)) {
      listener.granted(id, { fencingToken, validUntilMs, othersWait, allowsHandoff: isTokenFromServerTime(fencingToken, serverMs) })
    } else {
      listener.changed(id)
    }
  }
}
