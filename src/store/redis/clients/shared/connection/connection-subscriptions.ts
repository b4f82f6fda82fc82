/** The subscriptions of one connection. They are made again whenever that was lost. */

import type { Clock, Timer } from '../../../../../util/time/clock.js'
import type { ChannelListener } from '../../client.js'
import type { ResponseWatchdog } from './response-watchdog.js'
import type { Transport } from './transport.js'

/** If the subscriptions can't be made again on a new connection, try again after this time. */
const RETRY_MS = 1_000
/** How often to check whether the connection still works, at most. Less than the time between two requests of a waiting claim. */
const ASK_EVERY_MS = 1_500
/** If a message comes within this time, the connection works, and the server need not be asked. */
const MESSAGE_MS = 100
/** To ask the server, leave this channel, to which nobody subscribes. That works with all libraries, and needs no further right. */
const NO_CHANNEL = 'halocksmith: do you answer?'

export class ConnectionSubscriptions {
  private readonly channels = new Map<string, Set<ChannelListener>>()
  /** Which of them are sharded. */
  private readonly sharded = new Set<string>()
  /** Undefined while there is no connection. */
  private wire: Transport | undefined
  private timer: Timer | undefined
  private askAtMs = 0
  /** How many checks there were since the last answer. */
  private looks = 0
  private patience: Timer | undefined

  constructor(
    private readonly clock: Clock,
    private readonly silence: ResponseWatchdog,
    /** Called when the server does not have a sharded channel any more. The subscription has ended by then. */
    private readonly gone: ((channel: string) => void) | undefined,
  ) {}

  /** A connection is open. Makes all subscriptions on it. */
  attach(wire: Transport): void {
    this.wire = wire
    this.askAtMs = this.clock.now() + ASK_EVERY_MS
    this.renew(wire)
  }

  /** The connection was lost. */
  detach(): void {
    this.wire = undefined
    this.timer?.cancel()
    this.answered()
  }

  clear(): void {
    this.channels.clear()
  }

  /** Subscribes. Resolves when the server has confirmed, to a function that ends the subscription. Rejects with the library's error. */
  async add(wire: Transport, channel: string, listener: ChannelListener, isSharded: boolean): Promise<() => Promise<void>> {
    const listeners = this.channels.get(channel) ?? new Set()
    this.channels.set(channel, listeners.add(listener))
    if (isSharded) this.sharded.add(channel)
    try {
      await (isSharded ? wire.subscribeSharded?.(channel) : wire.subscribe([channel]))
    } catch (error) {
      await this.remove(channel, listener)
      throw error
    }
    return () => this.remove(channel, listener)
  }

  deliver(channel: string, payload: string): void {
    if (this.looks > 0) this.answered()
    for (const listener of this.channels.get(channel) ?? []) listener.message(payload)
  }

  onChannelMoved(channel: string): void {
    if (!this.sharded.delete(channel)) return
    this.channels.delete(channel)
    this.gone?.(channel)
  }

  /** Whether `attend` would check the connection now. */
  get isCheckDue(): boolean {
    return this.wire !== undefined && this.channels.size > 0 && this.clock.now() >= this.askAtMs
  }

  /**
   * Checks whether the connection still works: if no message comes soon, it asks the server. To be called with every command, so that there
   * is no traffic and no timer in an idle process.
   */
  checkLiveness(): void {
    const { wire } = this
    if (wire === undefined || !this.isCheckDue) return
    this.askAtMs = this.clock.now() + ASK_EVERY_MS
    this.looks += 1
    this.silence.recordRequest([])
    this.patience?.cancel()
    this.patience = this.clock.after(MESSAGE_MS, () => void wire.unsubscribe([NO_CHANNEL]).then(this.answered, this.answered))
  }

  private readonly answered = (): void => {
    this.patience?.cancel()
    for (; this.looks > 0; this.looks--) this.silence.recordReply()
  }

  private renew(wire: Transport): void {
    for (const channel of this.sharded) this.renewSharded(wire, channel)
    const channels = [...this.channels.keys()].filter((channel) => !this.sharded.has(channel))
    if (channels.length === 0) return
    wire.subscribe(channels).then(
      () => {
        if (wire === this.wire) for (const channel of channels) this.restored(channel)
      },
      () => {
        // The server has refused. If the connection was lost again, the next one begins anew.
        if (wire === this.wire) this.timer = this.clock.after(RETRY_MS, () => this.renew(wire))
      },
    )
  }

  /** Each sharded channel needs its own command, because their slots differ, and another node may have some of them by now. */
  private renewSharded(wire: Transport, channel: string): void {
    wire.subscribeSharded?.(channel).then(
      () => {
        if (wire === this.wire) this.restored(channel)
      },
      () => {
        if (wire === this.wire) this.onChannelMoved(channel)
      },
    )
  }

  private restored(channel: string): void {
    for (const listener of this.channels.get(channel) ?? []) listener.restored()
  }

  private async remove(channel: string, listener: ChannelListener): Promise<void> {
    const listeners = this.channels.get(channel)
    if (!listeners?.delete(listener) || listeners.size > 0) return
    this.channels.delete(channel)
    const { wire } = this
    // If this fails, the connection was lost, and the subscription with it.
    await (this.sharded.delete(channel) ? wire?.unsubscribeSharded?.(channel) : wire?.unsubscribe([channel]))?.catch(() => {})
  }
}
