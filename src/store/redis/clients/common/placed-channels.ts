/**
 * Subscriptions on a Cluster. Each channel is subscribed to on one node, its home. For a sharded channel that is the primary with its slot.
 * For other channels it can be any node, because all nodes pass their messages on. When the map changes, subscriptions move to their new
 * homes.
 */

import type { Clock, Timer } from '../../../../util/clock.js'
import { type ChannelListener, ClientError } from '../client.js'
import { type ClusterMap, slotOf } from './cluster-map.js'

/** If a channel has found no home, try again after this time. */
const RETRY_MS = 250
/** How many homes are tried before a subscription fails. The map can be wrong while a slot moves. */
const MOST_TRIES = 3

/** The nodes on which channels can be subscribed to. */
export interface Homes {
  readonly map: ClusterMap
  /** Whether a node can't be reached. A single lost connection does not mean that. */
  isAway(address: string): boolean
  subscribeAt(address: string, channel: string, listener: ChannelListener, isSharded: boolean): Promise<() => Promise<void>>
}

interface Place {
  readonly channel: string
  readonly listeners: Set<ChannelListener>
  /** The node on which the subscription is. Undefined: there is none. */
  address: string | undefined
  end: (() => Promise<void>) | undefined
  seeking: Promise<void> | undefined
}

export class PlacedChannels {
  private readonly places = new Map<string, Place>()
  /** The last home. Other channels that can be anywhere go there too, so that they share a connection. */
  lastAddress: string | undefined
  private timer: Timer | undefined
  private closed = false

  constructor(
    private readonly isSharded: boolean,
    private readonly homes: Homes,
    private readonly clock: Clock,
  ) {}

  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (this.closed) throw new ClientError('CLOSED', 'the client was closed')
    const place = this.places.get(channel) ?? { channel, listeners: new Set(), address: undefined, end: undefined, seeking: undefined }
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
  check(): void {
    for (const place of this.places.values()) {
      const { address, channel } = place
      if (place.seeking !== undefined || (address !== undefined && address === this.homeOf(channel, address))) continue
      this.settle(place).then(
        () => place.listeners.forEach((listener) => listener.restored()),
        () => this.retry(),
      )
    }
  }

  /** A node has ended the subscription, or refused to renew it. So the channel has another home by now. */
  misplaced(channel: string): void {
    const place = this.places.get(channel)
    if (place === undefined) return
    place.address = undefined
    void this.homes.map.refresh().then(() => this.check())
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
    if (this.isSharded) return map.primaryOf(slotOf(channel))?.address
    const there = map.primaries().filter(({ address }) => !homes.isAway(address))
    if (present !== undefined && there.some(({ address }) => address === present)) return present
    const up = there.filter(({ isUp }) => isUp)
    return up[Math.floor(Math.random() * up.length)]?.address
  }

  private settle(place: Place): Promise<void> {
    place.seeking ??= this.seek(place).finally(() => {
      place.seeking = undefined
    })
    return place.seeking
  }

  private async seek(place: Place): Promise<void> {
    const { channel, listeners } = place
    for (let tries = 1; ; tries++) {
      const address = this.homeOf(channel, place.address ?? this.lastAddress)
      if (address === undefined) throw new ClientError('CONNECTION', 'no node of the Cluster is known to have the channel')
      if (address === place.address) return
      place.end?.().catch(() => {})
      place.address = undefined
      place.end = undefined
      try {
        const all: ChannelListener = {
          message: (payload) => listeners.forEach((listener) => listener.message(payload)),
          restored: () => listeners.forEach((listener) => listener.restored()),
        }
        const end = await this.homes.subscribeAt(address, channel, all, this.isSharded)
        if (this.places.get(channel) !== place) return void end().catch(() => {})
        place.end = end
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

  private async leave(place: Place, listener: ChannelListener): Promise<void> {
    if (!place.listeners.delete(listener) || place.listeners.size > 0) return
    if (this.places.get(place.channel) === place) this.places.delete(place.channel)
    const { end } = place
    place.end = undefined
    await end?.().catch(() => {})
  }

  private retry(): void {
    if (this.closed || this.timer !== undefined) return
    this.timer = this.clock.after(RETRY_MS, () => {
      this.timer = undefined
      void this.homes.map.refresh().then(() => this.check())
    })
  }
}
