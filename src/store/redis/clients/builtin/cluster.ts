/**
 * A client of a Cluster, with a connection of our own to each primary (`client.ts`). node-redis' `createCluster` would not do: its timers
 * keep a process alive, and it carries out commands after they were given up.
 */

import { sleep } from '../../../../util/async/timeout.js'
import { type Clock, systemClock, type Timer } from '../../../../util/time/clock.js'
import { type ChannelListener, ClientError, type ConnectionListener, type NodeCommand, type RedisClient } from '../client.js'
import type { NodeRedisOptions } from '../node-redis/transport.js'
import { type ClusterMap, getPrimarySenders, sendRouted, slotOf } from '../shared/cluster/cluster-map.js'
import { getHost, parseClusterSlots, type SlotOwners } from '../shared/cluster/cluster-slots.js'
import { ClusterSubscriptions, type SubscriptionNodes } from '../shared/cluster/cluster-subscriptions.js'
import { BuiltinClusterNode } from './cluster-node.js'

/** Options of {@link createBuiltinClusterClient}. */
export interface BuiltinClusterOptions {
  /** Nodes to ask for all others. One that answers is enough. */
  readonly seeds: readonly { readonly host: string; readonly port: number }[]
  /** Options for the connection to each node. `socket.host`, `socket.port` and `socket.path` have no effect. */
  readonly options: NodeRedisOptions
  /** Where it connects, for errors, without credentials. */
  readonly label: string
  /** Default: the system's. */
  readonly clock?: Clock
}

/** The map is read no more often than this. */
const LOOK_EVERY_MS = 50
/** How long to wait for connections to all primaries at the beginning. Less than the time limit of the first request. */
const FIRST_OPENING_MS = 3_500
/** How often the map is read while there is none, or a primary is away. */
const SEEK_EVERY_MS = 250

/** Makes a client, which connects at its first use: at `connect`, `command` or `subscribe`. */
export function createBuiltinClusterClient(options: BuiltinClusterOptions): RedisClient {
  return new BuiltinClusterClient(options)
}

class BuiltinClusterClient implements RedisClient, SubscriptionNodes {
  readonly library = 'own connections to a Cluster'
  readonly wake = 'spublish'
  readonly isCluster = true
  readonly warnings = []
  private readonly clock: Clock
  private readonly nodes = new Map<string, BuiltinClusterNode>()
  private owners: SlotOwners = []
  /** The primaries of the last map. */
  private present: BuiltinClusterNode[] = []
  readonly map: ClusterMap
  private readonly plain: ClusterSubscriptions
  private readonly sharded: ClusterSubscriptions
  private readonly watchers = new Set<ConnectionListener>()
  private refreshing: Promise<void> | undefined
  private lookedAtMs = Number.NEGATIVE_INFINITY
  private timer: Timer | undefined
  private lastNodeError: ClientError | undefined
  private holding = false
  private started = false
  private closed = false

  constructor(private readonly given: BuiltinClusterOptions) {
    this.clock = given.clock ?? systemClock
    this.map = {
      getPrimary: (slot) => this.ownerOf(slot),
      getNode: (address) => (this.closed ? undefined : this.open(address)),
      primaries: () => this.present,
      refresh: () => this.refresh(),
    }
    this.plain = new ClusterSubscriptions(false, this, this.clock)
    this.sharded = new ClusterSubscriptions(true, this, this.clock)
  }

  /** Whether any primary is connected. If a single node is away, only the commands for that node fail. */
  get isUp(): boolean {
    return !this.closed && this.present.some(({ isUp }) => isUp)
  }

  connect(): void {
    if (this.started || this.closed) return
    this.started = true
    void this.refresh()
  }

  /** Only reads the map again, because another node may have the slots by now. Each connection finds out by itself whether it is dead. */
  reconnect(): void {
    void this.refresh()
  }

  command(args: readonly string[], key?: string): Promise<unknown> {
    if (this.closed || !this.isUp) {
      this.connect()
      return Promise.reject(this.reason)
    }
    // Check the node for messages too, because it may get no commands.
    this.nodes.get(this.plain.lastAddress ?? '')?.client.checkLiveness()
    return sendRouted(this.map, args, key)
  }

  sendOnExit(args: readonly string[], key = ''): void {
    this.ownerOf(slotOf(key))?.client.sendOnExit(args)
  }

  primaries(): readonly NodeCommand[] {
    return getPrimarySenders(this.map)
  }

  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    await this.opened()
    return this.plain.subscribe(channel, listener)
  }

  async subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    await this.opened()
    return this.sharded.subscribe(channel, listener)
  }

  isUnreachable(address: string): boolean {
    return this.nodes.get(address)?.client.isUnreachable ?? true
  }

  subscribeAt(address: string, channel: string, listener: ChannelListener, isSharded: boolean): Promise<() => Promise<void>> {
    const { client } = this.open(address)
    return isSharded ? client.subscribeSharded(channel, listener) : client.subscribe(channel, listener)
  }

  watch(listener: ConnectionListener): () => void {
    this.watchers.add(listener)
    return () => void this.watchers.delete(listener)
  }

  keepProcessAlive(active: boolean): void {
    this.holding = active
    for (const node of this.nodes.values()) node.client.keepProcessAlive(active)
  }

  async close(): Promise<void> {
    this.closed = true
    this.timer?.cancel()
    this.watchers.clear()
    this.plain.close()
    this.sharded.close()
    for (const node of this.nodes.values()) node.close()
    this.nodes.clear()
    this.present = []
  }

  get lastError(): ClientError | undefined {
    return this.isUp ? undefined : this.reason
  }

  private get reason(): ClientError {
    if (this.closed) return new ClientError('CLOSED', `${this.given.label}: the client was closed`)
    return this.lastNodeError ?? new ClientError('CONNECTION', `${this.given.label}: not connected yet`)
  }

  /** Resolves when the client is up. Rejects if that fails. */
  private async opened(): Promise<void> {
    if (!this.isUp && !this.closed) await this.refresh()
    if (!this.isUp) throw this.reason
  }

  private ownerOf(slot: number): BuiltinClusterNode | undefined {
    const address = this.owners[slot]
    return address === undefined ? undefined : this.nodes.get(address)
  }

  private open(address: string): BuiltinClusterNode {
    const present = this.nodes.get(address)
    if (present !== undefined) return present
    if (this.closed) throw this.reason
    const { options, seeds } = this.given
    const named = seeds.map(({ host }) => host)
    const node = new BuiltinClusterNode(address, options, named, this.clock, {
      up: () => this.nodeUp(),
      down: (error) => this.nodeDown(error),
      onChannelMoved: (channel) => this.sharded.onChannelMoved(channel),
    })
    this.nodes.set(address, node)
    node.client.keepProcessAlive(this.holding)
    node.client.connect()
    return node
  }

  /** A node is connected again. Claims on its names may have failed, and channels may have no home. So all of them try again. */
  private nodeUp(): void {
    this.plain.relocate()
    this.sharded.relocate()
    if (this.isUp) for (const watcher of this.watchers) watcher.up()
  }

  private nodeDown(error: ClientError): void {
    this.lastNodeError = error
    if (this.present.length > 0 && !this.isUp) this.tellDown()
    this.plain.relocate()
    void this.refresh()
  }

  private tellDown(): void {
    for (const watcher of this.watchers) watcher.down(this.reason)
  }

  private refresh(): Promise<void> {
    if (this.closed) return Promise.resolve()
    this.refreshing ??= this.look().finally(() => {
      this.refreshing = undefined
      if (!this.isUp) this.tellDown()
      this.seekLater()
    })
    return this.refreshing
  }

  /** Reads the map again after a while, until every slot has an owner and every owner is connected. */
  private seekLater(): void {
    if (this.closed || this.timer !== undefined) return
    if (this.present.length > 0 && this.present.every(({ isUp }) => isUp) && !this.owners.includes(undefined)) return
    this.timer = this.clock.after(SEEK_EVERY_MS, () => {
      this.timer = undefined
      void this.refresh()
    })
  }

  private async look(): Promise<void> {
    const pauseMs = this.lookedAtMs + LOOK_EVERY_MS - this.clock.now()
    if (pauseMs > 0) await sleep(this.clock, pauseMs)
    this.lookedAtMs = this.clock.now()
    const seeds = this.given.seeds.map(({ host, port }) => `${host}:${port}`)
    const asked = new Set([...this.present.filter(({ isUp }) => isUp).map(({ address }) => address), ...seeds])
    for (const address of asked) {
      if (this.closed) return
      const owners = await this.ask(this.open(address))
      if (owners !== undefined) return this.takeOver(owners)
    }
  }

  private async ask(node: BuiltinClusterNode): Promise<SlotOwners | undefined> {
    try {
      return parseClusterSlots(await node.sendWhenUp(['CLUSTER', 'SLOTS']), getHost(node.address))
    } catch (error) {
      this.lastNodeError = error as ClientError
      return undefined
    }
  }

  /** Uses a new map. Resolves when its primaries are connected, or that has failed. */
  private async takeOver(owners: SlotOwners): Promise<void> {
    if (this.closed) return
    const changed = owners.some((owner, slot) => owner !== this.owners[slot])
    this.owners = owners
    const addresses = new Set(owners.filter((owner) => owner !== undefined))
    const primaries = [...addresses].map((address) => this.open(address))
    // At the beginning, wait longer, so that all primaries are there. Later that would hold up requests to other nodes.
    const limitMs = this.present.length === 0 ? FIRST_OPENING_MS : undefined
    await Promise.all(primaries.map((node) => node.whenUp(limitMs).catch(() => {})))
    if (this.closed) return
    this.present = primaries
    for (const [address, node] of this.nodes) {
      if (addresses.has(address)) continue
      this.nodes.delete(address)
      node.close()
    }
    if (changed) this.nodeUp()
  }
}
