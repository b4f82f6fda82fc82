/**
 * The base of adapters to a caller's client of a Cluster. Commands go to the node that has the key, over the caller's connections. Messages arrive on
 * connections of our own to single nodes, because the libraries handle messages on a Cluster in different ways.
 */

import { systemClock, type Timer } from '../../../../../util/time/clock.js'
import { type ChannelListener, ClientError, type NodeCommand, type WakeKind } from '../../client.js'
import { type ClusterMap, type ClusterNode, getPrimarySenders, sendRouted } from '../cluster/cluster-map.js'
import { ClusterSubscriptions, type SubscriptionNodes } from '../cluster/cluster-subscriptions.js'
import { RedisConnection } from '../connection/redis-connection.js'
import type { Transport, TransportEvents } from '../connection/transport.js'
import { ExternalClient } from './external-client.js'
import { FallbackNode } from './fallback-node.js'

const ATTEMPT_MS = 5_000
/** The connections for messages are checked no more often than this. */
const ATTEND_EVERY_MS = 500
/** How often the map is read again while a node is away. The libraries do that every five seconds, or never. */
const LOOK_EVERY_MS = 250

export abstract class ExternalClusterClient extends ExternalClient implements SubscriptionNodes {
  readonly isCluster = true
  override readonly wake: WakeKind = 'spublish'
  /** The Cluster as the caller's client knows it, with {@link getFallbackNode} nodes. */
  abstract readonly map: ClusterMap
  private readonly guards = new Map<string, FallbackNode>()
  /** The connections for messages, by node. */
  private readonly connections = new Map<string, RedisConnection<Transport>>()
  private attendAtMs = 0
  private readonly plain = new ClusterSubscriptions(false, this, systemClock)
  private readonly sharded = new ClusterSubscriptions(true, this, systemClock)
  private looking: Promise<void> | undefined
  private timer: Timer | undefined

  get isUp(): boolean {
    return !this.closed && this.isReady && this.map.primaries().some(({ isUp }) => isUp)
  }

  /** Whether the library has found the nodes. */
  protected get isReady(): boolean {
    return this.isOpen
  }

  /** Makes a wire to one node, with the caller's options such as the password. It has `subscribeSharded`. */
  protected abstract createTransport(address: string, events: TransportEvents, attemptMs: number): Transport | Promise<Transport>
  /** Makes the library read the Cluster's map again. Never rejects. */
  protected abstract reloadSlots(): Promise<void>
  /** Called after that, if it was done because a node is away. */
  protected abstract onSlotsReloaded(): void

  command(args: readonly string[], key?: string): Promise<unknown> {
    if (!this.isUp) return Promise.reject(this.downReason)
    this.attend()
    return sendRouted(this.map, args, key).catch(this.rethrow)
  }

  primaries(): readonly NodeCommand[] {
    return getPrimarySenders(this.map)
  }

  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (!this.isUp) throw this.downReason
    return this.plain.subscribe(channel, listener)
  }

  async subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (!this.isUp) throw this.downReason
    return this.sharded.subscribe(channel, listener)
  }

  isUnreachable(address: string): boolean {
    return this.connections.get(address)?.isUnreachable ?? false
  }

  subscribeAt(address: string, ...what: [channel: string, listener: ChannelListener, isSharded: boolean]): Promise<() => Promise<void>> {
    return this.connectionTo(address).subscribe(...what)
  }

  /** Only reads the map again, because another node may have the slots by now. Each connection finds out by itself whether it is dead. */
  reconnect(): void {
    void this.refresh()
  }

  override async close(): Promise<void> {
    this.timer?.cancel()
    this.plain.close()
    this.sharded.close()
    for (const one of [...this.connections.values(), ...this.guards.values()]) one.close()
    this.connections.clear()
    this.guards.clear()
    await super.close()
  }

  /** Reads the map again. Calls that come meanwhile share the result. */
  protected refresh(): Promise<void> {
    this.looking ??= this.reloadSlots().finally(() => {
      this.looking = undefined
    })
    return this.looking
  }

  /** Reads the map again after a while, because a node is away. */
  protected scheduleRefresh(): void {
    if (this.closed || this.timer !== undefined || !this.isReady) return
    this.timer = systemClock.after(LOOK_EVERY_MS, () => {
      this.timer = undefined
      void this.refresh().then(() => this.onSlotsReloaded())
    })
  }

  /** To be called whenever the map may have changed: moves channels to other nodes, and has claims ask again. */
  protected onMapChanged(): void {
    if (this.closed) return
    this.plain.relocate()
    this.sharded.relocate()
    const present = new Set(this.map.primaries().map(({ address }) => address))
    for (const known of [this.connections, this.guards]) {
      for (const [address, one] of known) {
        if (present.has(address)) continue
        one.close()
        known.delete(address)
      }
    }
    this.emitUp()
  }

  /** Wraps a node of the library, so that a connection of our own can take its place. Returns the same object for the same node. */
  protected getFallbackNode<Node extends object>(node: Node, address: string, adapt: (node: Node) => ClusterNode): FallbackNode {
    const present = this.guards.get(address)
    if (present?.libraryNode === node) return present
    present?.close()
    const makeOwn = () => this.makeConnection(address, `the connection to ${address} in place of the client's`)
    const guard = new FallbackNode(node, adapt(node), makeOwn, () => this.emitUp())
    this.guards.set(address, guard)
    // A command that is still under way may come here after `close()`.
    if (this.closed) guard.close()
    return guard
  }

  /** Checks the connections for messages, see `Subscriptions.attend`. */
  private attend(): void {
    const nowMs = systemClock.now()
    if (nowMs < this.attendAtMs) return
    this.attendAtMs = nowMs + ATTEND_EVERY_MS
    for (const connection of this.connections.values()) connection.checkLiveness()
  }

  private connectionTo(address: string): RedisConnection<Transport> {
    const present = this.connections.get(address)
    if (present !== undefined) return present
    if (this.closed) throw new ClientError('CLOSED', 'the client was closed')
    const connection = this.makeConnection(address, `the connection for messages to ${address}`)
    // If a node can't be reached, another may have its slots by now.
    connection.watch({ up: () => {}, down: () => void this.refresh().then(() => this.onMapChanged()) })
    this.connections.set(address, connection)
    return connection
  }

  private makeConnection(address: string, describe: string): RedisConnection<Transport> {
    return new RedisConnection({
      label: describe,
      connectTimeoutMs: ATTEMPT_MS,
      clock: systemClock,
      createTransport: (events) => this.createTransport(address, events, ATTEMPT_MS),
      onChannelMoved: (channel) => this.sharded.onChannelMoved(channel),
    })
  }
}
