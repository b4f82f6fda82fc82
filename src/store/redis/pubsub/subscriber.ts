/** Subscribes to the inbox channels of sessions, and reads their messages. Messages may be lost, and nothing depends on them. */

import { withTimeout } from '../../../util/async/timeout.js'
import { getSessionId } from '../../../util/claim-id.js'
import type { Clock, Timer } from '../../../util/time/clock.js'
import { type ClaimReply, type SessionListener, StoreFailure } from '../../store.js'
import type { RedisClient } from '../clients/client.js'
import { ClientError } from '../clients/client.js'
import { isCommandDenied, isConnectionError } from '../clients/shared/library-errors.js'
import type { ScriptPipeline } from '../pipeline/script-pipeline.js'
import type { Keyspace } from '../protocol/keys.js'
import { HEARTBEAT_MESSAGE, type InboxMessage, parseMessage } from '../protocol/messages.js'
import { isTokenFromServerTime, type OperationReply, SERVER_ROUNDING_MS } from '../protocol/replies.js'
import { ShardedSubscriber } from './sharded-subscriber.js'

/**
 * How the scripts wake a waiter:
 *
 * - `p`: by PUBLISH
 * - `c`: by PUBLISH on a Cluster, which does not tell whether anybody has received the message
 * - `s`: by SPUBLISH
 * - `-`: not at all
 */
export type WakeCode = 'p' | 'c' | 's' | '-'

/** How much the clocks of server and process may drift apart between two requests. */
const TOLERANCE_MS = 50

/** How long a claim waits for the subscription, if commands can be sent. */
const PATIENCE_MS = 1_000
/** After a failed subscription, try again after this time. It doubles with each failure. */
const TRY_AGAIN_MS = 1_000
const LONGEST_TRY_MS = 30_000

interface SessionSubscription {
  readonly listener: SessionListener
  /** Settles when the server has confirmed or refused the subscription. */
  subscribed: Promise<(() => Promise<void>) | undefined> | undefined
  unsubscribe: (() => Promise<void>) | undefined
  wake: WakeCode
  /** The timer for the next attempt, if the subscription has failed. Claims go on without it. */
  retryTimer?: Timer | undefined
}

export class Subscriber {
  /** How many messages were not from our scripts. */
  ignoredMessageCount = 0
  private readonly sessions = new Map<string, SessionSubscription>()
  private readonly isCluster: boolean
  private readonly nearby: ShardedSubscriber
  private toldPolling = false
  /** The user has no right to PUBLISH. */
  private isMute = false

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
    private readonly keys: Keyspace,
    private readonly exchange: ScriptPipeline,
    /** Whether the scripts send messages. */
    private readonly pushes: boolean,
    private readonly warn: (code: string, message: string) => void,
  ) {
    this.isCluster = client.isCluster === true
    this.nearby = new ShardedSubscriber(client, clock)
  }

  /** Whether names are on several nodes, each with its own clock and subscribers: on a Cluster, or behind a proxy that hides one. */
  private get isSpread(): boolean {
    return this.exchange.quirks.oneNamePerCall
  }

  get listeners(): SessionListener[] {
    return Array.from(this.sessions.values(), (session) => session.listener)
  }

  /** How a waiter of this session can be woken at present, if it waits for this name. */
  getWakeCode(session: string, name: string): WakeCode {
    const wake = this.sessions.get(session)?.wake ?? '-'
    if (wake === 'p' && this.isSpread) return 'c'
    return wake === 'c' && this.nearby.isSubscribed(this.keys.shardedInboxChannel(name, session)) ? 's' : wake
  }

  /**
   * Has the script send a message to the session, if the client is about to check its connection for messages. That saves the client a
   * command, which would otherwise be sent every two seconds while somebody waits. To be called together with a claim that asks again, so
   * that both travel in one call.
   */
  requestHeartbeat(session: string, name: string): void {
    if (this.client.wantsHeartbeat !== true || this.isMute) return
    const read = ({ fields }: OperationReply): void => {
      this.isMute = fields[0] === '0'
    }
    // If this fails, the claim fails too, and reports it.
    this.exchange.send(this.keys.stateKey(name), `H ${this.keys.inboxChannel(session)}`, read).catch(() => {})
  }

  /** On a Cluster: if a claim has to wait, subscribes to the sharded channel of its name. */
  async subscribeShardedIfWaiting({ id, name }: { readonly id: string; readonly name: string }, reply: Promise<ClaimReply>): Promise<void> {
    const status = await reply.then(
      (answer) => answer.status,
      () => 'failed',
    )
    const session = getSessionId(id)
    const entry = this.sessions.get(session)
    if (status !== 'waiting' || entry === undefined) return
    const channel = this.keys.shardedInboxChannel(name, session)
    const hear = (text: string) => this.hear(session, text)
    this.nearby.subscribe(channel, session, id, hear, (waiting) => entry.listener.changed(waiting))
  }

  close(): void {
    this.nearby.close()
  }

  async addSession(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    let entry = this.sessions.get(session)
    if (entry === undefined) {
      entry = { listener, subscribed: undefined, unsubscribe: undefined, wake: '-' }
      this.sessions.set(session, entry)
    }
    if (this.pushes) await this.begin(session, entry)
    return () => this.leave(session)
  }

  /**
   * Subscribes for a session. If commands can be sent but the subscription fails, claims go on without it: a free lock needs no messages,
   * and a waiting claim can poll. For example, the server may accept no further connection.
   */
  private async begin(session: string, entry: SessionSubscription): Promise<void> {
    const subscribing = this.exchange.commands.run(() => this.subscribe(session, entry), 'SUBSCRIBE')
    const patience = { isOver: false }
    const late = (): Error => {
      patience.isOver = this.client.isUp
      return new StoreFailure('unreachable', 'SUBSCRIBE: no answer yet')
    }
    try {
      await withTimeout(PATIENCE_MS, this.clock, subscribing, late).catch((error) =>
        patience.isOver ? Promise.reject(error) : subscribing,
      )
    } catch (error) {
      if (!this.client.isUp || !(error instanceof StoreFailure) || error.kind !== 'unreachable') throw error
      if (!patience.isOver) return this.subscribeLater(session, entry, TRY_AGAIN_MS)
      subscribing.then(
        () => entry.listener.restored(true),
        () => this.subscribeLater(session, entry, TRY_AGAIN_MS),
      )
    }
  }

  private subscribeLater(session: string, entry: SessionSubscription, delayMs: number): void {
    if (this.sessions.get(session) !== entry || entry.retryTimer !== undefined) return
    entry.retryTimer = this.clock.after(delayMs, () => {
      entry.retryTimer = undefined
      this.subscribe(session, entry).then(
        // Waiting claims ask again, and tell the server how to wake them.
        () => entry.listener.restored(true),
        (error) => {
          // If there is no connection at all, there is another warning.
          if (this.client.isUp) this.tellPolling(error)
          this.subscribeLater(session, entry, Math.min(2 * delayMs, LONGEST_TRY_MS))
        },
      )
    })
  }

  /** Warns that waiting claims poll. Only once, because the text may differ each time. */
  private tellPolling(error: Error): void {
    if (this.toldPolling) return
    this.toldPolling = true
    const guess = isConnectionError(error) ? '. The server, or a proxy before it, may allow no further connection, or no SUBSCRIBE' : ''
    this.warn('NO_WAKE_UP', `messages can't be heard, and waiters poll instead of being woken: ${error.message}${guess}`)
  }

  private async leave(session: string): Promise<void> {
    const entry = this.sessions.get(session)
    if (entry === undefined) return
    this.sessions.delete(session)
    this.nearby.unsubscribeSession(session)
    entry.retryTimer?.cancel()
    const { unsubscribe, subscribed } = entry
    if (unsubscribe === undefined) {
      // The subscription is not confirmed yet, and may never be. Don't wait for it.
      void subscribed?.then((late) => late?.()).catch(() => undefined)
      return
    }
    // If the connection is lost, the subscription has ended too. Don't wait for another connection.
    await (this.client.isUp ? this.exchange.commands.run(unsubscribe, 'UNSUBSCRIBE') : unsubscribe()).catch(() => undefined)
  }

  /** Subscribes, unless that has been done. If it has failed because there was no connection, the next call tries again. */
  private subscribe(session: string, entry: SessionSubscription): Promise<unknown> {
    entry.subscribed ??= this.client
      .subscribe(this.keys.inboxChannel(session), {
        message: (text) => this.hear(session, text),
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
            const poll = `subscribe to ${this.keys.inboxPrefix}*: waiters poll instead of being woken`
            const text =
              error.replyCode === 'NOPERM'
                ? `the user may not ${poll}; grant the user &${this.keys.prefix}*`
                : `the server lets nobody ${poll}`
            this.warn('NO_CHANNEL_RIGHT', `${text} (${error.message})`)
            return undefined
          }
          entry.subscribed = undefined
          throw error
        },
      )
    return entry.subscribed
  }

  private hear(session: string, text: string): void {
    if (text === HEARTBEAT_MESSAGE) return
    const entry = this.sessions.get(session)
    const message = parseMessage(session, text)
    if (entry === undefined || message === undefined) this.ignoredMessageCount += 1
    else if (message.kind === 'g') this.heardGrant(entry.listener, message)
    else if (message.kind === 'c') entry.listener.changed(message.id)
    else entry.listener.othersWait(message.id)
  }

  /**
   * Checks whether a pushed grant is still valid, by the server's time in it. That is converted by our last exchange with the server. On a
   * Cluster that exchange may have been with another node, whose clock differs. So there the claim always asks again, and the answer is a
   * grant with the whole lease.
   */
  private heardGrant(listener: SessionListener, message: Extract<InboxMessage, { kind: 'g' }>): void {
    const { id, fencingToken, serverMs, leaseMs, othersWait } = message
    if (this.isSpread) return listener.changed(id)
    const nowMs = this.clock.now()
    const sentAtMs = this.exchange.toLocalTimeLowerBound(serverMs)
    const validUntilMs = Math.min(sentAtMs + leaseMs - SERVER_ROUNDING_MS, nowMs + leaseMs)
    // If the message seems to come from the future, the server's clock was set, or ours stood still. Then the grant may be old.
    const isPossible = sentAtMs < nowMs + TOLERANCE_MS
    if (isPossible && validUntilMs > nowMs && Number.isSafeInteger(fencingToken)) {
      listener.granted(id, { fencingToken, validUntilMs, othersWait, allowsHandoff: isTokenFromServerTime(fencingToken, serverMs) })
    } else {
      listener.changed(id)
    }
  }
}
