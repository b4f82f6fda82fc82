/**
 * The base class of adapters for an external Redis Cluster client. Commands go to the node that serves the key, over the application's
 * connections. Messages arrive on dedicated connections to individual nodes, because each library handles cluster Pub/Sub differently.
 */

import { systemClock, type Timer } from '../../../../../util/time/clock.js'
import { type ChannelListener, type ClientError, closedError, type NodeCommand, type WakeKind } from '../../client.js'
import { isAtMostOnce, markAtMostOnce } from '../at-most-once.js'
import { checkReplyOrderWithoutEval, ForeignReplyError } from '../call-id.js'
import { type ClusterMap, type ClusterNode, getPrimarySenders, sendRouted, slotOf } from '../cluster/cluster-map.js'
import { ClusterSubscriptions, type SubscriptionNodes } from '../cluster/cluster-subscriptions.js'
import { RedisConnection } from '../connection/redis-connection.js'
import type { Transport, TransportEvents } from '../connection/transport.js'
import { toClientError } from '../library-errors.js'
import { ExternalClient } from './external-client.js'
import { FallbackConnection } from './fallback-connection.js'

const CONNECT_TIMEOUT_MS = 5_000
/** The minimum interval between liveness checks of the Pub/Sub connections. */
const LIVENESS_INTERVAL_MS = 500
/** How often the slot map is reloaded while a node is unreachable. The libraries reload it every five seconds, or never. */
const REFRESH_INTERVAL_MS = 250

export abstract class ExternalClusterClient extends ExternalClient implements SubscriptionNodes {
  readonly isCluster = true
  override readonly wake: WakeKind = 'spublish'
  /** The external client's view of the cluster, with each node wrapped by {@link getFallbackNode}. */
  abstract readonly map: ClusterMap
  private readonly fallbackNodes = new Map<string, FallbackNode>()
  /** The Pub/Sub connections, by node address. */
  private readonly connections = new Map<string, RedisConnection<Transport>>()
  private nextCheckMs = 0
  private readonly unsharded = new ClusterSubscriptions(false, this, systemClock)
  private readonly sharded = new ClusterSubscriptions(true, this, systemClock)
  private refreshing: Promise<void> | undefined
  private refreshTimer: Timer | undefined

  get isUp(): boolean {
    return !this.closed && this.isReady && this.map.primaries().some(({ isUp }) => isUp)
  }

  /** Whether the library has discovered the nodes. */
  protected get isReady(): boolean {
    return this.isOpen
  }

  /** Creates a transport to one node, with the external client's options, such as the password. It must support `subscribeSharded`. */
  protected abstract createTransport(address: string, events: TransportEvents, connectTimeoutMs: number): Transport | Promise<Transport>
  /** Makes the library reload its slot map. Never rejects. */
  protected abstract reloadSlots(): Promise<void>
  /** Called after a reload that {@link scheduleRefresh} started. */
  protected abstract onSlotsReloaded(): void

  command(args: readonly string[], key?: string, atMostOnce = false): Promise<unknown> {
    if (atMostOnce) markAtMostOnce(args)
    if (!this.isUp) return Promise.reject(this.downReason)
    this.checkLiveness()
    return sendRouted(this.map, args, key).catch(this.rethrow)
  }

  primaries(): readonly NodeCommand[] {
    return getPrimarySenders(this.map)
  }

  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (!this.isUp) throw this.downReason
    return this.unsharded.subscribe(channel, listener)
  }

  async subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (!this.isUp) throw this.downReason
    return this.sharded.subscribe(channel, listener)
  }

  isUnreachable(address: string): boolean {
    return this.connections.get(address)?.isUnreachable ?? false
  }

  subscribeAt(address: string, ...args: [channel: string, listener: ChannelListener, isSharded: boolean]): Promise<() => Promise<void>> {
    return this.getConnection(address).subscribe(...args)
  }

  /** Only reloads the slot map, because the slots may have moved. Each connection has its own watchdog to detect that it is dead. */
  reconnect(): void {
    void this.refresh()
  }

  async abandonConnection(key = ''): Promise<void> {
    const node = this.map.getPrimary(slotOf(key))
    if (node instanceof FallbackNode && !this.closed) await node.abandonConnection()
  }

  override async close(): Promise<void> {
    this.refreshTimer?.cancel()
    this.unsharded.close()
    this.sharded.close()
    for (const resource of [...this.connections.values(), ...this.fallbackNodes.values()]) resource.close()
    this.connections.clear()
    this.fallbackNodes.clear()
    await super.close()
  }

  /** Reloads the slot map. Concurrent calls share one reload. */
  protected refresh(): Promise<void> {
    this.refreshing ??= this.reloadSlots().finally(() => {
      this.refreshing = undefined
    })
    return this.refreshing
  }

  /** Reloads the slot map after a delay, because a node is unreachable. */
  protected scheduleRefresh(): void {
    if (this.closed || this.refreshTimer !== undefined || !this.isReady) return
    this.refreshTimer = systemClock.after(REFRESH_INTERVAL_MS, () => {
      this.refreshTimer = undefined
      void this.refresh().then(() => this.onSlotsReloaded())
    })
  }

  /** Call whenever the slot map may have changed. Moves subscriptions to their new nodes, and makes waiting claims retry. */
  protected onMapChanged(): void {
    if (this.closed) return
    this.unsharded.relocate()
    this.sharded.relocate()
    const addresses = new Set(this.map.primaries().map(({ address }) => address))
    for (const byAddress of [this.connections, this.fallbackNodes]) {
      for (const [address, resource] of byAddress) {
        if (addresses.has(address)) continue
        resource.close()
        byAddress.delete(address)
      }
    }
    this.emitUp()
  }

  /** Wraps a library's node so that a fallback connection can replace it. Returns the same wrapper for the same node. */
  protected getFallbackNode<Node extends object>(node: Node, address: string, adapt: (node: Node) => ClusterNode): ClusterNode {
    const existing = this.fallbackNodes.get(address)
    if (existing?.libraryNode === node) return existing
    existing?.close()
    const createConnection = () => this.createConnection(address, `fallback connection to ${address}`)
    const fallbackNode = new FallbackNode(node, adapt(node), this.keyPrefix ?? '', createConnection, () => this.emitUp())
    this.fallbackNodes.set(address, fallbackNode)
    // A command that is still in flight may get here after `close()`.
    if (this.closed) fallbackNode.close()
    return fallbackNode
  }

  private checkLiveness(): void {
    const nowMs = systemClock.now()
    if (nowMs < this.nextCheckMs) return
    this.nextCheckMs = nowMs + LIVENESS_INTERVAL_MS
    for (const connection of this.connections.values()) connection.checkLiveness()
  }

  private getConnection(address: string): RedisConnection<Transport> {
    const existing = this.connections.get(address)
    if (existing !== undefined) return existing
    if (this.closed) throw closedError()
    const connection = this.createConnection(address, `Pub/Sub connection to ${address}`)
    // The slots of an unreachable node may have moved to another node.
    connection.watch({ up: () => {}, down: () => void this.refresh().then(() => this.onMapChanged()) })
    this.connections.set(address, connection)
    return connection
  }

  private createConnection(address: string, label: string): RedisConnection<Transport> {
    return new RedisConnection({
      label,
      connectTimeoutMs: CONNECT_TIMEOUT_MS,
      clock: systemClock,
      createTransport: (events) => this.createTransport(address, events, CONNECT_TIMEOUT_MS),
      onChannelMoved: (channel) => this.sharded.onChannelMoved(channel),
    })
  }
}

/** A node that is reached through the external client, or through a fallback connection if that client stops responding. */
class FallbackNode implements ClusterNode {
  readonly address: string
  private readonly fallback: FallbackConnection
  /** The reject functions of the commands in flight. Most libraries would never settle these commands after a switch. */
  private readonly inFlight = new Set<(error: Error) => void>()

  constructor(
    readonly libraryNode: object,
    external: ClusterNode,
    private readonly keyPrefix: string,
    createConnection: () => RedisConnection<Transport>,
    /** Called after each switch to another connection. */
    up: () => void,
  ) {
    this.address = external.address
    const down = (error: Error): void => {
      for (const reject of this.inFlight) reject(error)
      this.inFlight.clear()
    }
    const listener = { up, down }
    this.fallback = new FallbackConnection({ external, translateError: toClientError, createConnection, listener, clock: systemClock })
  }

  get isUp(): boolean {
    return this.fallback.isUp
  }

  send(args: readonly string[]): Promise<unknown> {
    const reply = this.sendOnCurrentConnection(args)
    return isAtMostOnce(args) ? reply.catch((error) => this.checkRedirection(args, error)) : reply
  }

  abandonConnection(): Promise<void> {
    return this.fallback.abandon()
  }

  /** A redirection makes the caller repeat the command. If it is the reply to another command, ours may have run. */
  private async checkRedirection([, , , firstKey = '']: readonly string[], error: ClientError): Promise<never> {
    if (error.replyCode !== 'MOVED' && error.replyCode !== 'ASK') throw error

    const redirectedSlot = Number(error.message.split(' ').at(-2))
    // Whether a library adds its key prefix depends on its version.
    const isOurSlot = redirectedSlot === slotOf(firstKey) || redirectedSlot === slotOf(this.keyPrefix + firstKey)
    if (!isOurSlot) throw new ForeignReplyError()
    await checkReplyOrderWithoutEval((args) => this.sendOnCurrentConnection(args))
    throw error
  }

  private sendOnCurrentConnection(args: readonly string[]): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.inFlight.add(reject)
      const reply = this.fallback.send(args)
      void reply.then(resolve, reject).finally(() => this.inFlight.delete(reject))
    })
  }

  close(): void {
    this.fallback.close()
  }
}
