/**
 * A client of a Cluster, with a connection of our own to each primary (`client.ts`). node-redis' `createCluster` would not do: its timers
 * keep a process alive, and it carries out commands after they were given up.
 */

import { pause } from '../../../../util/bounded.js'
import { type Clock, systemClock, type Timer } from '../../../../util/clock.js'
import { type ChannelListener, ClientError, type ConnectionListener, type NodeCommand, type RedisClient } from '../client.js'
import { type ClusterMap, commandsTo, sendRouted, slotOf } from '../common/cluster-map.js'
import { hostOf, type Owners, ownersIn } from '../common/cluster-slots.js'
import { type Homes, PlacedChannels } from '../common/placed-channels.js'
import type { NodeRedisOptions } from '../node-redis/wire.js'
import { OwnedNode } from './cluster-node.js'

/** Options of {@link createOwnedClusterClient}. */
export interface OwnedClusterOptions {
  /** Nodes to ask for all others. One that answers is enough. */
  readonly seeds: readonly { readonly host: string; readonly port: number }[]
  /** Options for the connection to each node. `socket.host`, `socket.port` and `socket.path` have no effect. */
  readonly options: NodeRedisOptions
  /** Where it connects, for errors, without credentials. */
  readonly describe: string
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
export function createOwnedClusterClient(options: OwnedClusterOptions): RedisClient {
  return new OwnedCluster(options)
}

class OwnedCluster implements RedisClient, Homes {
  readonly library = 'own connections to a Cluster'
  readonly wake = 'spublish'
  readonly isCluster = true
  readonly warnings = []
  private readonly clock: Clock
  private readonly nodes = new Map<string, OwnedNode>()
  private owners: Owners = []
  /** The primaries of the last map. */
  private present: OwnedNode[] = []
  readonly map: ClusterMap
  private readonly plain: PlacedChannels
  private readonly sharded: PlacedChannels
  private readonly watchers = new Set<ConnectionListener>()
  private refreshing: Promise<void> | undefined
  private lookedAtMs = Number.NEGATIVE_INFINITY
  private timer: Timer | undefined
  private lastError: ClientError | undefined
  private holding = false
  private started = false
  private closed = false

  constructor(private readonly given: OwnedClusterOptions) {
    this.clock = given.clock ?? systemClock
    this.map = {
      primaryOf: (slot) => this.ownerOf(slot),
      nodeAt: (address) => (this.closed ? undefined : this.open(address)),
      primaries: () => this.present,
      refresh: () => this.refresh(),
    }
    this.plain = new PlacedChannels(false, this, this.clock)
    this.sharded = new PlacedChannels(true, this, this.clock)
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
    this.nodes.get(this.plain.lastAddress ?? '')?.client.attend()
    return sendRouted(this.map, args, key)
  }

  commandLast(args: readonly string[], key = ''): void {
    this.ownerOf(slotOf(key))?.client.commandLast(args)
  }

  primaries(): readonly NodeCommand[] {
    return commandsTo(this.map)
  }

  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    await this.opened()
    return this.plain.subscribe(channel, listener)
  }

  async subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    await this.opened()
    return this.sharded.subscribe(channel, listener)
  }

  isAway(address: string): boolean {
    return this.nodes.get(address)?.client.isAway ?? true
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

  get problem(): ClientError | undefined {
    return this.isUp ? undefined : this.reason
  }

  private get reason(): ClientError {
    if (this.closed) return new ClientError('CLOSED', `${this.given.describe}: the client was closed`)
    return this.lastError ?? new ClientError('CONNECTION', `${this.given.describe}: not connected yet`)
  }

  /** Resolves when the client is up. Rejects if that fails. */
  private async opened(): Promise<void> {
    if (!this.isUp && !this.closed) await this.refresh()
    if (!this.isUp) throw this.reason
  }

  private ownerOf(slot: number): OwnedNode | undefined {
    const address = this.owners[slot]
    return address === undefined ? undefined : this.nodes.get(address)
  }

  private open(address: string): OwnedNode {
    const present = this.nodes.get(address)
    if (present !== undefined) return present
    if (this.closed) throw this.reason
    const { options, seeds } = this.given
    const named = seeds.map(({ host }) => host)
    const node = new OwnedNode(address, options, named, this.clock, {
      up: () => this.nodeUp(),
      down: (error) => this.nodeDown(error),
      misplaced: (channel) => this.sharded.misplaced(channel),
    })
    this.nodes.set(address, node)
    node.client.keepProcessAlive(this.holding)
    node.client.connect()
    return node
  }

  /** A node is connected again. Claims on its names may have failed, and channels may have no home. So all of them try again. */
  private nodeUp(): void {
    this.plain.check()
    this.sharded.check()
    if (this.isUp) for (const watcher of this.watchers) watcher.up()
  }

  private nodeDown(error: ClientError): void {
    this.lastError = error
    if (this.present.length > 0 && !this.isUp) this.tellDown()
    this.plain.check()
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
    if (pauseMs > 0) await pause(this.clock, pauseMs)
    this.lookedAtMs = this.clock.now()
    const seeds = this.given.seeds.map(({ host, port }) => `${host}:${port}`)
    const asked = new Set([...this.present.filter(({ isUp }) => isUp).map(({ address }) => address), ...seeds])
    for (const address of asked) {
      if (this.closed) return
      const owners = await this.ask(this.open(address))
      if (owners !== undefined) return this.takeOver(owners)
    }
  }

  private async ask(node: OwnedNode): Promise<Owners | undefined> {
    try {
      return ownersIn(await node.ask(['CLUSTER', 'SLOTS']), hostOf(node.address))
    } catch (error) {
      this.lastError = error as ClientError
      return undefined
    }
  }

  /** Uses a new map. Resolves when its primaries are connected, or that has failed. */
  private async takeOver(owners: Owners): Promise<void> {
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
