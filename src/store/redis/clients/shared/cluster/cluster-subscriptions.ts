/**
 * Pub/Sub subscriptions on a Redis Cluster. Each channel is subscribed to on one node: a sharded channel on the primary for its slot,
 * any other channel on an arbitrary node, because the cluster broadcasts its messages. Subscriptions move when the slot map changes.
 */

import type { Clock, Timer } from '../../../../../util/time/clock.js'
import type { BuiltinClient } from '../../builtin/client.js'
import { type ChannelListener, ClientError, closedError } from '../../client.js'
import { type ClusterMap, type ClusterNode, slotOf } from './cluster-map.js'

/** The retry delay if a subscription could not be moved. */
const RETRY_DELAY_MS = 250
/** The number of nodes to try before a subscription fails. The slot map can be wrong during a slot migration. */
const MAX_ATTEMPTS = 3

type NodeWithClient = ClusterNode & { readonly client: BuiltinClient }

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
    private readonly map: ClusterMap<NodeWithClient>,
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
    if (this.map.primaries().length === 0) return
    for (const subscription of this.subscriptions.values()) {
      const { address, channel } = subscription
      const isInPlace = address !== undefined && address === this.chooseNode(channel, address)?.address
      if (subscription.subscribing !== undefined || isInPlace) continue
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
    void this.map.refresh().then(() => this.relocate())
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
    this.subscriptions.clear()
  }

  /** Chooses the node for a channel. An unsharded channel stays on its current node as long as that is a reachable primary. */
  private chooseNode(channel: string, currentAddress: string | undefined): NodeWithClient | undefined {
    if (this.isSharded) return this.map.getPrimary(slotOf(channel))
    const reachable = this.map.primaries().filter(({ client }) => !client.isUnreachable)
    const connected = reachable.filter(({ isUp }) => isUp)
    return reachable.find(({ address }) => address === currentAddress) ?? connected[Math.floor(Math.random() * connected.length)]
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
      const node = this.chooseNode(channel, subscription.address ?? this.lastAddress)
      if (node === undefined) throw new ClientError('CONNECTION', 'no known cluster node serves the channel')
      const { address, client } = node
      if (address === subscription.address) return
      subscription.unsubscribe?.().catch(() => {})
      subscription.address = undefined
      subscription.unsubscribe = undefined
      try {
        const dispatcher: ChannelListener = {
          message: (payload) => listeners.forEach((listener) => listener.message(payload)),
          restored: () => listeners.forEach((listener) => listener.restored()),
        }
        const unsubscribe = await (this.isSharded ? client.subscribeSharded(channel, dispatcher) : client.subscribe(channel, dispatcher))
        if (this.subscriptions.get(channel) !== subscription) return void unsubscribe().catch(() => {})
        subscription.unsubscribe = unsubscribe
        subscription.address = address
        this.lastAddress = address
        return
      } catch (error) {
        if (attempt === MAX_ATTEMPTS || !isRetryable(error) || this.closed) throw error
        await this.map.refresh()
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
      void this.map.refresh().then(() => this.relocate())
    })
  }
}

/** Whether another node may accept the subscription. All nodes would return any other error too. */
function isRetryable(error: unknown): boolean {
  return error instanceof ClientError && (error.code === 'CONNECTION' || error.replyCode === 'MOVED')
}
