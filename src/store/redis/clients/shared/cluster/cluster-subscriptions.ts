/**
 * Subscriptions on a Cluster. Each channel is subscribed to on one node, its home. For a sharded channel that is the primary with its slot.
 * For other channels it can be any node, because all nodes pass their messages on. When the map changes, subscriptions move to their new
 * homes.
 */

import type { Clock, Timer } from '../../../../../util/time/clock.js'
import { type ChannelListener, ClientError } from '../../client.js'
import { type ClusterMap, slotOf } from './cluster-map.js'

/** If a channel has found no home, try again after this time. */
const RETRY_MS = 250
/** How many homes are tried before a subscription fails. The map can be wrong while a slot moves. */
const MOST_TRIES = 3

/** The nodes on which channels can be subscribed to. */
export interface SubscriptionNodes {
  readonly map: ClusterMap
  /** Whether a node can't be reached. A single lost connection does not mean that. */
  isUnreachable(address: string): boolean
  subscribeAt(address: string, channel: string, listener: ChannelListener, isSharded: boolean): Promise<() => Promise<void>>
}

interface ChannelSubscription {
  readonly channel: string
  readonly listeners: Set<ChannelListener>
  /** The node on which the subscription is. Undefined: there is none. */
  address: string | undefined
  unsubscribe: (() => Promise<void>) | undefined
  subscribing: Promise<void> | undefined
}

export class ClusterSubscriptions {
  private readonly places = new Map<string, ChannelSubscription>()
  /** The last home. Other channels that can be anywhere go there too, so that they share a connection. */
  lastAddress: string | undefined
  private timer: Timer | undefined
  private closed = false

  constructor(
    private readonly isSharded: boolean,
    private readonly homes: SubscriptionNodes,
    private readonly clock: Clock,
  ) {}

  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (this.closed) throw new ClientError('CLOSED', 'the client was closed')
    const place = this.places.get(channel) ?? {
      channel,
      listeners: new Set(),
      address: undefined,
      unsubscribe: undefined,
      subscribing: undefined,
    }
    this.places.set(channel, place)
    place.listeners.add(listener)
    try {
      await this.settle(place)
    } catch (error) {
      await this.leave(place, listener)
      throw error
    }
    return () => this.leave(place, listener)
  }

  /** The map may have changed: moves subscriptions to their new homes. */
  relocate(): void {
    for (const place of this.places.values()) {
      const { address, channel } = place
      if (place.subscribing !== undefined || (address !== undefined && address === this.homeOf(channel, address))) continue
      this.settle(place).then(
        () => place.listeners.forEach((listener) => listener.restored()),
        () => this.retry(),
      )
    }
  }

  /** A node has ended the subscription, or refused to renew it. So the channel has another home by now. */
  onChannelMoved(channel: string): void {
    const place = this.places.get(channel)
    if (place === undefined) return
    place.address = undefined
    void this.homes.map.refresh().then(() => this.relocate())
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
    this.places.clear()
  }

  /** The node for a channel. One that can be anywhere stays where it is, while that node is a primary. */
  private homeOf(channel: string, present: string | undefined): string | undefined {
    const { homes } = this
    const { map } = homes
    if (this.isSharded) return map.getPrimary(slotOf(channel))?.address
    const there = map.primaries().filter(({ address }) => !homes.isUnreachable(address))
    if (present !== undefined && there.some(({ address }) => address === present)) return present
    const up = there.filter(({ isUp }) => isUp)
    return up[Math.floor(Math.random() * up.length)]?.address
  }

  private settle(place: ChannelSubscription): Promise<void> {
    place.subscribing ??= this.seek(place).finally(() => {
      place.subscribing = undefined
    })
    return place.subscribing
  }

  private async seek(place: ChannelSubscription): Promise<void> {
    const { channel, listeners } = place
    for (let tries = 1; ; tries++) {
      const address = this.homeOf(channel, place.address ?? this.lastAddress)
      if (address === undefined) throw new ClientError('CONNECTION', 'no node of the Cluster is known to have the channel')
      if (address === place.address) return
      place.unsubscribe?.().catch(() => {})
      place.address = undefined
      place.unsubscribe = undefined
      try {
        const all: ChannelListener = {
          message: (payload) => listeners.forEach((listener) => listener.message(payload)),
          restored: () => listeners.forEach((listener) => listener.restored()),
        }
        const end = await this.homes.subscribeAt(address, channel, all, this.isSharded)
        if (this.places.get(channel) !== place) return void end().catch(() => {})
        place.unsubscribe = end
        place.address = address
        this.lastAddress = address
        return
      } catch (error) {
        // Every other refusal would come from all nodes.
        const elsewhere = error instanceof ClientError && (error.code === 'CONNECTION' || error.replyCode === 'MOVED')
        if (tries === MOST_TRIES || !elsewhere || this.closed) throw error
        await this.homes.map.refresh()
      }
    }
  }

  private async leave(place: ChannelSubscription, listener: ChannelListener): Promise<void> {
    if (!place.listeners.delete(listener) || place.listeners.size > 0) return
    if (this.places.get(place.channel) === place) this.places.delete(place.channel)
    const { unsubscribe: end } = place
    place.unsubscribe = undefined
    await end?.().catch(() => {})
  }

  private retry(): void {
    if (this.closed || this.timer !== undefined) return
    this.timer = this.clock.after(RETRY_MS, () => {
      this.timer = undefined
      void this.homes.map.refresh().then(() => this.relocate())
    })
  }
}
