/**
 * Sharded channels on a Cluster, one for each name that a session waits for. SPUBLISH concerns only the node that has the name, while
 * PUBLISH goes through all nodes. It also tells how many subscribers there are, so that a waiter whose process is gone can be skipped at
 * once.
 *
 * No claim waits for such a channel, because PUBLISH reaches its session from the beginning. After the subscription the claim is asked for
 * again, and the server notes that SPUBLISH wakes it from now on.
 */

import type { Clock, Timer } from '../../../util/time/clock.js'
import { ClientError, type RedisClient } from '../clients/client.js'

/** How many channels there may be at a time. Waiters for other names are woken by PUBLISH. */
const MOST = 1_000
/** A channel is left when nobody has waited for its name for so long. */
const IDLE_MS = 60_000

interface ShardedChannel {
  readonly session: string
  /** The claim that asked last. It is asked for again after the subscription. */
  claimId: string
  usedAtMs: number
  isSubscribed: boolean
  unsubscribe: (() => Promise<void>) | undefined
}

export class ShardedSubscriber {
  private readonly ears = new Map<string, ShardedChannel>()
  private timer: Timer | undefined
  /** The server has no sharded channels, as before version 7, or the user has no right to them. */
  private refused = false

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
  ) {}

  /** Whether a waiter can be woken on this channel. */
  isSubscribed(channel: string): boolean {
    const ear = this.ears.get(channel)
    if (ear === undefined) return false
    ear.usedAtMs = this.clock.now()
    return ear.isSubscribed
  }

  /**
   * Subscribes to a channel, unless that has been done.
   *
   * @param id the claim that waits
   * @param changed called with the id after each subscription, also after a lost connection
   */
  subscribe(channel: string, session: string, id: string, message: (text: string) => void, changed: (id: string) => void): void {
    const present = this.ears.get(channel)
    if (present !== undefined) {
      present.claimId = id
      return
    }
    if (this.refused || this.ears.size >= MOST || this.client.subscribeSharded === undefined) return
    const ear: ShardedChannel = { session, claimId: id, usedAtMs: this.clock.now(), isSubscribed: false, unsubscribe: undefined }
    this.ears.set(channel, ear)
    this.arm()
    this.client.subscribeSharded(channel, { message, restored: () => changed(ear.claimId) }).then(
      (end) => {
        // The channel was given up meanwhile.
        if (this.ears.get(channel) !== ear) return void end().catch(() => {})
        ear.unsubscribe = end
        ear.isSubscribed = true
        changed(ear.claimId)
      },
      (error) => {
        if (this.ears.get(channel) === ear) this.ears.delete(channel)
        // Other errors pass, such as those of a moving slot or a failover.
        if (error instanceof ClientError && /^(?:ERR|NOPERM)$/.test(error.replyCode)) this.refused = true
      },
    )
  }

  /** Leaves all channels of a session. */
  unsubscribeSession(session: string): void {
    for (const [channel, ear] of this.ears) if (ear.session === session) this.giveUp(channel, ear)
  }

  close(): void {
    this.timer?.cancel()
    this.timer = undefined
    this.ears.clear()
  }

  private giveUp(channel: string, ear: ShardedChannel): void {
    this.ears.delete(channel)
    ear.unsubscribe?.().catch(() => {})
  }

  private arm(): void {
    this.timer ??= this.clock.after(IDLE_MS / 2, () => {
      this.timer = undefined
      const beforeMs = this.clock.now() - IDLE_MS
      for (const [channel, ear] of this.ears) if (ear.usedAtMs <= beforeMs) this.giveUp(channel, ear)
      if (this.ears.size > 0) this.arm()
    })
  }
}
