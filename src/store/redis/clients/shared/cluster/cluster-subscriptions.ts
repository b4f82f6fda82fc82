/**
 * Pub/Sub subscriptions on a Redis Cluster. Each channel is subscribed to on one node: a sharded channel on the primary for its slot,
 * any other channel on an arbitrary node, because the cluster broadcasts its messages. Subscriptions move when the slot map changes.
 */

import type { Clock, Timer } from '../../../../../util/time/clock.js'
import { type ChannelListener, ClientError, closedError } from '../../client.js'
import { type ClusterMap, slotOf } from './cluster-map.js'

/** The retry delay if a subscription could not be moved. */
const RETRY_DELAY_MS = 250
/** The number of nodes to try before a subscription fails. The slot map can be wrong during a slot migration. */
const MAX_ATTEMPTS = 3

/** The cluster client that provides the Pub/Sub connections. */
export interface SubscriptionNodes {
  readonly map: ClusterMap
  /** Whether a node is unreachable, which takes more than a single lost connection. */
  isUnreachable(address: string): boolean
  subscribeAt(address: string, channel: string, listener: ChannelListener, isSharded: boolean): Promise<() => Promise<void>>
}

interface ChannelSubscription {
  readonly channel: string
  readonly listeners: Set<ChannelListener>
  /** The address of the node that has the subscription, if any. */
  address?: string
  unsubscribe?: () => Promise<void>
  subscribing?: Promise<void>
}

export class ClusterSubscriptions {
  private readonly subscriptions = new Map<string, ChannelSubscription>()
  /** The node of the latest subscription. Further unsharded channels use it too, so that they share a connection. */
  lastAddress: string | undefined
  private timer: Timer | undefined
  private closed = false

  constructor(
    private readonly isSharded: boolean,
    private readonly nodes: SubscriptionNodes,
    private readonly clock: Clock,
  ) {}

  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (this.closed) throw closedError()
    const subscription = this.subscriptions.get(channel) ?? { channel, listeners: new Set() }
    this.subscriptions.set(channel, subscription)
    subscription.listeners.add(listener)
    try {
      await this.ensureSubscribed(subscription)
    } catch (error) {
      await this.removeListener(subscription, listener)
      throw error
    }
    return () => this.removeListener(subscription, listener)
  }

  /** Moves subscriptions to the right nodes. Call it whenever the slot map may have changed. */
  relocate(): void {
    for (const subscription of this.subscriptions.values()) {
      const { address, channel } = subscription
      if (subscription.subscribing !== undefined || (address !== undefined && address === this.chooseNode(channel, address))) continue
      this.ensureSubscribed(subscription).then(
        () => subscription.listeners.forEach((listener) => listener.restored()),
        () => this.scheduleRetry(),
      )
    }
  }

  /** Called when a node has ended a subscription or rejected a resubscription, which means that the channel's slot has moved. */
  onChannelMoved(channel: string): void {
    const subscription = this.subscriptions.get(channel)
    if (subscription === undefined) return
    subscription.address = undefined
    void this.nodes.map.refresh().then(() => this.relocate())
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
    this.subscriptions.clear()
  }

  /** Chooses the node for a channel. An unsharded channel stays on its current node as long as that is a reachable primary. */
  private chooseNode(channel: string, currentAddress: string | undefined): string | undefined {
    const { map } = this.nodes
    if (this.isSharded) return map.getPrimary(slotOf(channel))?.address
    const reachable = map.primaries().filter(({ address }) => !this.nodes.isUnreachable(address))
    if (currentAddress !== undefined && reachable.some(({ address }) => address === currentAddress)) return currentAddress
    const connected = reachable.filter(({ isUp }) => isUp)
    return connected[Math.floor(Math.random() * connected.length)]?.address
  }

  private ensureSubscribed(subscription: ChannelSubscription): Promise<void> {
    subscription.subscribing ??= this.subscribeOnNode(subscription).finally(() => {
      subscription.subscribing = undefined
    })
    return subscription.subscribing
  }

  private async subscribeOnNode(subscription: ChannelSubscription): Promise<void> {
    const { channel, listeners } = subscription
    for (let attempt = 1; ; attempt++) {
      const address = this.chooseNode(channel, subscription.address ?? this.lastAddress)
      if (address === undefined) throw new ClientError('CONNECTION', 'no known cluster node serves the channel')
      if (address === subscription.address) return
      subscription.unsubscribe?.().catch(() => {})
      subscription.address = undefined
      subscription.unsubscribe = undefined
      try {
        const dispatcher: ChannelListener = {
          message: (payload) => listeners.forEach((listener) => listener.message(payload)),
          restored: () => listeners.forEach((listener) => listener.restored()),
        }
        const unsubscribe = await this.nodes.subscribeAt(address, channel, dispatcher, this.isSharded)
        if (this.subscriptions.get(channel) !== subscription) return void unsubscribe().catch(() => {})
        subscription.unsubscribe = unsubscribe
        subscription.address = address
        this.lastAddress = address
        return
      } catch (error) {
        if (attempt === MAX_ATTEMPTS || !isRetryable(error) || this.closed) throw error
        await this.nodes.map.refresh()
      }
    }
  }

  private async removeListener(subscription: ChannelSubscription, listener: ChannelListener): Promise<void> {
    if (!subscription.listeners.delete(listener) || subscription.listeners.size > 0) return
    if (this.subscriptions.get(subscription.channel) === subscription) this.subscriptions.delete(subscription.channel)
    const { unsubscribe } = subscription
    subscription.unsubscribe = undefined
    await unsubscribe?.().catch(() => {})
  }

  private scheduleRetry(): void {
    if (this.closed || this.timer !== undefined) return
    this.timer = this.clock.after(RETRY_DELAY_MS, () => {
      this.timer = undefined
      void this.nodes.map.refresh().then(() => this.relocate())
    })
  }
}

/** Whether another node may accept the subscription. All nodes would return any other error too. */
function isRetryable(error: unknown): boolean {
  return error instanceof ClientError && (error.code === 'CONNECTION' || error.replyCode === 'MOVED')
}
