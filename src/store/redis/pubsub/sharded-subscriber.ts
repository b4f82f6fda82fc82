/**
 * Manages sharded Pub/Sub channels on a Cluster, one for each lock that a session waits for. SPUBLISH involves only the node that owns the
 * lock, whereas PUBLISH is broadcast to all nodes. It also returns the number of subscribers, so a waiter whose process has exited can be
 * skipped immediately.
 *
 * Claims do not wait for these subscriptions, because PUBLISH reaches the session from the start. Once subscribed, the claim is sent again,
 * and the server records that it is to be notified with SPUBLISH.
 */

import type { Clock, Timer } from '../../../util/time/clock.js'
import { ClientError, type RedisClient } from '../clients/client.js'

/** Waiters for further locks are notified with PUBLISH. */
const MAX_CHANNELS = 1_000
/** A channel is unsubscribed when no claim has waited for its lock for this long. */
const IDLE_MS = 60_000

interface ShardedChannel {
  readonly session: string
  /** The most recent waiting claim. It is sent again once the channel is subscribed. */
  claimId: string
  usedAtMs: number
  isSubscribed: boolean
  unsubscribe: (() => Promise<void>) | undefined
}

export class ShardedSubscriber {
  private readonly channels = new Map<string, ShardedChannel>()
  private timer: Timer | undefined
  /** Whether the server has no sharded channels (before Redis 7), or the user lacks permission for them. */
  private isUnsupported = false

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
  ) {}

  /** Whether a waiter can be notified on this channel. Also marks the channel as used. */
  isSubscribed(channel: string): boolean {
    const entry = this.channels.get(channel)
    if (entry === undefined) return false
    entry.usedAtMs = this.clock.now()
    return entry.isSubscribed
  }

  /** Subscribes for the waiting claim `id`, unless already subscribed. Calls `onSubscribed` after each subscription and resubscription. */
  subscribe(channel: string, session: string, id: string, message: (text: string) => void, onSubscribed: (id: string) => void): void {
    const existing = this.channels.get(channel)
    if (existing !== undefined) {
      existing.claimId = id
      return
    }
    if (this.isUnsupported || this.channels.size >= MAX_CHANNELS || this.client.subscribeSharded === undefined) return
    const entry: ShardedChannel = { session, claimId: id, usedAtMs: this.clock.now(), isSubscribed: false, unsubscribe: undefined }
    this.channels.set(channel, entry)
    this.armIdleTimer()
    this.client.subscribeSharded(channel, { message, restored: () => onSubscribed(entry.claimId) }).then(
      (unsubscribe) => {
        // The channel was removed in the meantime.
        if (this.channels.get(channel) !== entry) return void unsubscribe().catch(() => {})
        entry.unsubscribe = unsubscribe
        entry.isSubscribed = true
        onSubscribed(entry.claimId)
      },
      (error) => {
        if (this.channels.get(channel) === entry) this.channels.delete(channel)
        // Other errors are transient, such as those during a slot migration or a failover.
        if (error instanceof ClientError && /^(?:ERR|NOPERM)$/.test(error.replyCode)) this.isUnsupported = true
      },
    )
  }

  unsubscribeSession(session: string): void {
    for (const [channel, entry] of this.channels) if (entry.session === session) this.remove(channel, entry)
  }

  close(): void {
    this.timer?.cancel()
    this.timer = undefined
    this.channels.clear()
  }

  private remove(channel: string, entry: ShardedChannel): void {
    this.channels.delete(channel)
    entry.unsubscribe?.().catch(() => {})
  }

  private armIdleTimer(): void {
    this.timer ??= this.clock.after(IDLE_MS / 2, () => {
      this.timer = undefined
      const cutoffMs = this.clock.now() - IDLE_MS
      for (const [channel, entry] of this.channels) if (entry.usedAtMs <= cutoffMs) this.remove(channel, entry)
      if (this.channels.size > 0) this.armIdleTimer()
    })
  }
}
