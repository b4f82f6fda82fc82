/** The Pub/Sub subscriptions of one `RedisConnection`. Resubscribes after each reconnect, and checks that the connection is still alive. */

import type { Clock, Timer } from '../../../../../util/time/clock.js'
import type { ChannelListener } from '../../client.js'
import type { ResponseWatchdog } from './response-watchdog.js'
import type { Transport } from './transport.js'

/** The retry delay if resubscribing on a new connection fails. */
const RESUBSCRIBE_DELAY_MS = 1_000
/** The minimum interval between liveness checks. Shorter than the poll interval of a waiting claim. */
const CHECK_INTERVAL_MS = 1_500
/** A ping is an UNSUBSCRIBE from this unused channel, which works with all libraries and needs no additional ACL permission. */
const PING_CHANNEL = 'halocksmith: do you answer?'

export class ConnectionSubscriptions {
  private readonly channels = new Map<string, Set<ChannelListener>>()
  /** The names in `channels` that are sharded channels. */
  private readonly sharded = new Set<string>()
  /** Undefined while there is no connection. */
  private transport: Transport | undefined
  private retryTimer: Timer | undefined
  private nextCheckMs = 0
  /** The number of liveness checks since the last message or reply. */
  private pendingChecks = 0

  constructor(
    private readonly clock: Clock,
    private readonly watchdog: ResponseWatchdog,
    /** Called when the node no longer serves a sharded channel. The subscription has already ended. */
    private readonly emitChannelMoved: ((channel: string) => void) | undefined,
  ) {}

  /** Resubscribes to all channels on a newly opened transport. */
  attach(transport: Transport): void {
    this.transport = transport
    this.nextCheckMs = this.clock.now() + CHECK_INTERVAL_MS
    this.resubscribe(transport)
  }

  detach(): void {
    this.transport = undefined
    this.retryTimer?.cancel()
    this.completeChecks()
  }

  clear(): void {
    this.channels.clear()
  }

  /** Resolves to an unsubscribe function once the server has confirmed. Rejects with the library's error. */
  async add(transport: Transport, channel: string, listener: ChannelListener, isSharded: boolean): Promise<() => Promise<void>> {
    const listeners = this.channels.get(channel) ?? new Set()
    this.channels.set(channel, listeners.add(listener))
    if (isSharded) this.sharded.add(channel)
    try {
      await (isSharded ? transport.subscribeSharded?.(channel) : transport.subscribe([channel]))
    } catch (error) {
      await this.remove(channel, listener)
      throw error
    }
    return () => this.remove(channel, listener)
  }

  deliver(channel: string, payload: string): void {
    if (this.pendingChecks > 0) this.completeChecks()
    for (const listener of this.channels.get(channel) ?? []) listener.message(payload)
  }

  onChannelMoved(channel: string): void {
    if (!this.sharded.delete(channel)) return
    this.channels.delete(channel)
    this.emitChannelMoved?.(channel)
  }

  /** Pings the server if a check is due. Called with every command, so that an idle process has no traffic and no timer. */
  checkLiveness(): void {
    const { transport } = this
    if (transport === undefined || this.channels.size === 0 || this.clock.now() < this.nextCheckMs) return
    this.nextCheckMs = this.clock.now() + CHECK_INTERVAL_MS
    this.pendingChecks += 1
    this.watchdog.recordRequest([])
    transport.unsubscribe([PING_CHANNEL]).then(this.completeChecks, this.completeChecks)
  }

  private readonly completeChecks = (): void => {
    for (; this.pendingChecks > 0; this.pendingChecks--) this.watchdog.recordReply()
  }

  private resubscribe(transport: Transport): void {
    for (const channel of this.sharded) this.resubscribeSharded(transport, channel)
    const channels = [...this.channels.keys()].filter((channel) => !this.sharded.has(channel))
    if (channels.length === 0) return
    transport.subscribe(channels).then(
      () => {
        if (transport === this.transport) for (const channel of channels) this.emitRestored(channel)
      },
      () => {
        // The server rejected the subscription. If the connection was lost instead, the next connection resubscribes.
        if (transport === this.transport) this.retryTimer = this.clock.after(RESUBSCRIBE_DELAY_MS, () => this.resubscribe(transport))
      },
    )
  }

  /** Each sharded channel needs a separate command, because the slots differ and some may have moved to another node. */
  private resubscribeSharded(transport: Transport, channel: string): void {
    transport.subscribeSharded?.(channel).then(
      () => {
        if (transport === this.transport) this.emitRestored(channel)
      },
      () => {
        if (transport === this.transport) this.onChannelMoved(channel)
      },
    )
  }

  private emitRestored(channel: string): void {
    for (const listener of this.channels.get(channel) ?? []) listener.restored()
  }

  private async remove(channel: string, listener: ChannelListener): Promise<void> {
    const listeners = this.channels.get(channel)
    if (!listeners?.delete(listener) || listeners.size > 0) return
    this.channels.delete(channel)
    const { transport } = this
    // If this fails, the connection was lost, and the subscription with it.
    await (this.sharded.delete(channel) ? transport?.unsubscribeSharded?.(channel) : transport?.unsubscribe([channel]))?.catch(() => {})
  }
}
