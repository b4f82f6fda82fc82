/**
 * The built-in Redis Cluster client, with one built-in client (`client.ts`) per primary. node-redis' `createCluster` is unsuitable: its
 * timers keep the process alive, and it sends commands after the store has abandoned them.
 */

import { sleep, withTimeout } from '../../../../util/async/timeout.js'
import { type Clock, systemClock, type Timer } from '../../../../util/time/clock.js'
import {
  type ChannelListener,
  ClientError,
  type ClientWarning,
  type ConnectionListener,
  type NodeCommand,
  type RedisClient,
} from '../client.js'
import type { NodeRedisOptions } from '../node-redis/library.js'
import { type ClusterMap, type ClusterNode, sendRouted, slotOf } from '../shared/cluster/cluster-map.js'
import { getHost, getPort, parseClusterSlots, type SlotOwners } from '../shared/cluster/cluster-slots.js'
import { ClusterSubscriptions } from '../shared/cluster/cluster-subscriptions.js'
import { BuiltinClient } from './client.js'
import { getDiscoveredSocketOptions } from './tls-names.js'

export interface BuiltinClusterOptions {
  /** The nodes from which all others are discovered. One reachable seed is enough. */
  readonly seeds: readonly { readonly host: string; readonly port: number }[]
  /** The options for each node's connection. `socket.host`, `socket.port` and `socket.path` are ignored. */
  readonly options: NodeRedisOptions
  /** Identifies the cluster in errors, without credentials. */
  readonly label: string
  /** Defaults to the system clock. */
  readonly clock?: Clock
}

/** What this client offers the store in addition to the public interface. */
export interface RoutingClient extends RedisClient {
  /** Returns the address of the node that serves a key, or an empty string while that is unknown. */
  getNodeAddress?(key: string): string
  /** On a Cluster: the address that serves each slot. A new slot map is a new array. */
  readonly slotOwners?: SlotOwners
  /** The number of the selected database, once the client is connected. Absent on a Cluster. */
  readonly lockDatabase?: number | undefined
  /** Whether subscriptions use the connection of the commands, and are restored before any of them. */
  readonly subscribesInline?: boolean
  /** Allows the client to disconnect between requests while `isUnused`. Returns the function that tells it whether one is in flight. */
  limitIdle?(isUnused: () => boolean): (isBusy: boolean) => void
}

/** The minimum interval between reloads of the slot map. */
const MIN_REFRESH_INTERVAL_MS = 50
/** How long to wait for the initial connections to all primaries. Shorter than the timeout of the first request. */
const INITIAL_CONNECT_TIMEOUT_MS = 3_500
/** The reload interval while there is no slot map or a primary is unreachable. */
const RETRY_INTERVAL_MS = 250
const CONNECT_TIMEOUT_MS = 1_500
/** The timeout for a node's reply to a slot map query. The next node is queried after that. */
const REPLY_TIMEOUT_MS = 500

/** Connects lazily, on the first call of `connect`, `command` or `subscribe`. */
export class BuiltinClusterClient implements RoutingClient {
  readonly library: string = 'own connections to a Cluster'
  readonly wake = 'spublish'
  readonly isCluster = true
  readonly warnings: readonly ClientWarning[] = []
  readonly hasDedicatedConnection = true
  private readonly clock: Clock
  private readonly nodes = new Map<string, BuiltinClusterNode>()
  protected owners: SlotOwners = []
  /** The primaries in the latest slot map. */
  protected primaryNodes: BuiltinClusterNode[] = []
  protected readonly map: ClusterMap<BuiltinClusterNode>
  private readonly unsharded: ClusterSubscriptions
  private readonly sharded: ClusterSubscriptions
  private readonly listeners = new Set<ConnectionListener>()
  private refreshing: Promise<void> | undefined
  private lastRefreshMs = Number.NEGATIVE_INFINITY
  private refreshTimer: Timer | undefined
  private lastNodeError: ClientError | undefined
  private keepsAlive = false
  private started = false
  private closed = false

  constructor(private readonly config: BuiltinClusterOptions) {
    this.clock = config.clock ?? systemClock
    this.map = {
      getPrimary: (slot) => this.getPrimary(slot),
      getNode: (address) => (this.closed || !this.canReach(address) ? undefined : this.getOrCreateNode(address)),
      primaries: () => this.primaryNodes,
      refresh: () => this.refresh(),
    }
    this.unsharded = new ClusterSubscriptions(false, this.map, this.clock)
    this.sharded = new ClusterSubscriptions(true, this.map, this.clock)
  }

  /** Whether any primary is connected. If one node is unreachable, only the commands for that node fail. */
  get isUp(): boolean {
    return !this.closed && this.primaryNodes.some(({ isUp }) => isUp)
  }

  connect(): void {
    if (this.started || this.closed) return
    this.started = true
    void this.refresh()
  }

  /** Only reloads the slot map, because the slots may have moved. Each connection has its own watchdog to detect that it is dead. */
  reconnect(): void {
    void this.refresh()
  }

  async abandonConnection(key = ''): Promise<void> {
    this.getPrimary(slotOf(key))?.client.reconnect()
  }

  command(args: readonly string[], key?: string): Promise<unknown> {
    if (this.closed || !this.isUp) {
      this.connect()
      return Promise.reject(this.downReason)
    }
    // Check the Pub/Sub node too, because it may receive no commands.
    this.nodes.get(this.unsharded.lastAddress ?? '')?.client.checkLiveness()
    return sendRouted(this.map, args, key)
  }

  sendOnExit(args: readonly string[], key = ''): void {
    this.getPrimary(slotOf(key))?.client.sendOnExit(args)
  }

  get slotOwners(): SlotOwners {
    return this.owners
  }

  getNodeAddress(key: string): string {
    return this.owners[slotOf(key)] ?? ''
  }

  primaries(): readonly NodeCommand[] {
    return this.primaryNodes.map((node) => (args) => node.send(args))
  }

  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    await this.whenOpen()
    return this.unsharded.subscribe(channel, listener)
  }

  async subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    await this.whenOpen()
    return this.sharded.subscribe(channel, listener)
  }

  watch(listener: ConnectionListener): () => void {
    this.listeners.add(listener)
    return () => void this.listeners.delete(listener)
  }

  keepProcessAlive(active: boolean): void {
    this.keepsAlive = active
    for (const node of this.nodes.values()) node.client.keepProcessAlive(active)
  }

  async close(): Promise<void> {
    this.closed = true
    this.refreshTimer?.cancel()
    this.listeners.clear()
    this.unsharded.close()
    this.sharded.close()
    for (const node of this.nodes.values()) void node.client.close()
    this.nodes.clear()
    this.primaryNodes = []
  }

  get lastError(): ClientError | undefined {
    return this.isUp ? undefined : this.downReason
  }

  protected get downReason(): ClientError {
    if (this.closed) return new ClientError('CLOSED', `${this.config.label}: the client was closed`)
    return this.lastNodeError ?? new ClientError('CONNECTION', `${this.config.label}: not connected yet`)
  }

  /** Disconnects until the next call of `connect`, `command` or `subscribe`. */
  protected stop(reason: ClientError): void {
    this.started = false
    for (const node of this.nodes.values()) node.client.stop(reason)
    this.lastNodeError = reason
    this.emitDown()
  }

  /** Whether a connection can be opened to the address in a redirection. */
  protected canReach(_address: string): boolean {
    return true
  }

  /** Asks the connected primaries and then the seeds, until one returns the slot map. */
  protected async findSlotOwners(): Promise<SlotOwners | undefined> {
    const seeds = this.config.seeds.map(({ host, port }) => `${host}:${port}`)
    const candidates = new Set([...this.primaryNodes.filter(({ isUp }) => isUp).map(({ address }) => address), ...seeds])
    for (const address of candidates) {
      const owners = this.closed ? undefined : await this.fetchSlotOwners(this.getOrCreateNode(address))
      if (owners !== undefined) return owners
    }
    return undefined
  }

  protected createNodeClient(address: string, onChannelMoved: (channel: string) => void): BuiltinClient {
    const { socket: { path: _, ...socket } = {}, ...rest } = this.config.options
    const host = getHost(address).replace(/^\[(.*)\]$/, '$1')
    const seedHosts = this.config.seeds.map((seed) => seed.host)
    const options = { ...rest, socket: getDiscoveredSocketOptions(host, getPort(address), socket, seedHosts) }
    return new BuiltinClient({ options, label: address, clock: this.clock, mayBeProxy: false, onChannelMoved })
  }

  /** Resolves when the client is up. Rejects if connecting fails. */
  private async whenOpen(): Promise<void> {
    this.connect()
    if (!this.isUp) await this.refresh()
    if (!this.isUp) throw this.downReason
  }

  private getPrimary(slot: number): BuiltinClusterNode | undefined {
    const address = this.owners[slot]
    return address === undefined ? undefined : this.nodes.get(address)
  }

  private getOrCreateNode(address: string): BuiltinClusterNode {
    const existing = this.nodes.get(address)
    if (existing !== undefined) return existing
    if (this.closed) throw this.downReason
    const client = this.createNodeClient(address, (channel) => this.sharded.onChannelMoved(channel))
    client.watch({ up: () => this.onNodeUp(), down: (error) => this.onNodeDown(error as ClientError) })
    const node = new BuiltinClusterNode(address, client, this.clock)
    this.nodes.set(address, node)
    node.client.keepProcessAlive(this.keepsAlive)
    node.client.connect()
    return node
  }

  /** Claims on a reconnected node may have failed, and channels may be without a node, so this makes all of them retry. */
  private onNodeUp(): void {
    this.unsharded.relocate()
    this.sharded.relocate()
    if (this.isUp) for (const listener of this.listeners) listener.up()
  }

  private onNodeDown(error: ClientError): void {
    if (!this.started) return
    this.lastNodeError = error
    if (this.primaryNodes.length > 0 && !this.isUp) this.emitDown()
    this.unsharded.relocate()
    void this.refresh()
  }

  private emitDown(): void {
    for (const listener of this.listeners) listener.down(this.downReason)
  }

  private refresh(): Promise<void> {
    if (this.closed || !this.started) return Promise.resolve()
    this.refreshing ??= this.reloadSlots().finally(() => {
      this.refreshing = undefined
      if (!this.isUp) this.emitDown()
      this.scheduleRefresh()
    })
    return this.refreshing
  }

  /** Keeps reloading the slot map until every slot has a primary and every primary is connected. */
  private scheduleRefresh(): void {
    if (this.closed || this.refreshTimer !== undefined) return
    if (this.primaryNodes.length > 0 && this.primaryNodes.every(({ isUp }) => isUp) && !this.owners.includes(undefined)) return
    this.refreshTimer = this.clock.after(RETRY_INTERVAL_MS, () => {
      this.refreshTimer = undefined
      void this.refresh()
    })
  }

  private async reloadSlots(): Promise<void> {
    const delayMs = this.lastRefreshMs + MIN_REFRESH_INTERVAL_MS - this.clock.now()
    if (delayMs > 0) await sleep(this.clock, delayMs)
    this.lastRefreshMs = this.clock.now()
    const owners = await this.findSlotOwners()
    if (owners !== undefined) await this.applySlotOwners(owners)
  }

  private async fetchSlotOwners(node: BuiltinClusterNode): Promise<SlotOwners | undefined> {
    try {
      return parseClusterSlots(await node.sendWhenUp(['CLUSTER', 'SLOTS']), getHost(node.address))
    } catch (error) {
      this.lastNodeError = error as ClientError
      return undefined
    }
  }

  /** Applies a new slot map. Resolves when each of its primaries has connected or failed to. */
  private async applySlotOwners(owners: SlotOwners): Promise<void> {
    if (this.closed || !this.started) return
    const changed = owners.some((owner, slot) => owner !== this.owners[slot])
    this.owners = owners
    const addresses = new Set(owners.filter((owner) => owner !== undefined))
    const primaries = [...addresses].map((address) => this.getOrCreateNode(address))
    // Wait longer initially, so that all primaries are connected. Later, a long wait would delay requests to other nodes.
    const timeoutMs = this.primaryNodes.length === 0 ? INITIAL_CONNECT_TIMEOUT_MS : undefined
    await Promise.all(primaries.map((node) => node.whenUp(timeoutMs).catch(() => {})))
    if (this.closed || !this.started) return
    this.primaryNodes = primaries
    const noSlots = `${this.config.label}: the Cluster has no slots. If it is new, run redis-cli --cluster create`
    if (primaries.length === 0) this.lastNodeError = new ClientError('CONNECTION', noSlots)
    for (const [address, node] of this.nodes) {
      if (addresses.has(address)) continue
      this.nodes.delete(address)
      void node.client.close()
    }
    if (changed) this.onNodeUp()
  }
}

/** A built-in client for one node, with timeouts for topology discovery. */
class BuiltinClusterNode implements ClusterNode {
  constructor(
    readonly address: string,
    readonly client: BuiltinClient,
    private readonly clock: Clock,
  ) {}

  get isUp(): boolean {
    return this.client.isUp
  }

  send(args: readonly string[]): Promise<unknown> {
    return this.isUp ? this.client.command(args) : Promise.reject(new ClientError('CONNECTION', `${this.address}: not connected`))
  }

  async sendWhenUp(args: readonly string[]): Promise<unknown> {
    await this.whenUp()
    return this.withNodeTimeout(REPLY_TIMEOUT_MS, this.send(args))
  }

  /** Resolves when the node is connected. Rejects if the attempt fails or times out. */
  async whenUp(timeoutMs = CONNECT_TIMEOUT_MS): Promise<void> {
    if (this.isUp) return
    let unwatch = (): void => {}
    const opened = new Promise<void>((resolve, reject) => {
      unwatch = this.client.watch({ up: resolve, down: reject })
      this.client.connect()
    })
    await this.withNodeTimeout(timeoutMs, opened).finally(unwatch)
  }

  private withNodeTimeout<T>(timeoutMs: number, request: Promise<T>): Promise<T> {
    const createError = () => new ClientError('CONNECTION', `${this.address}: no response within ${timeoutMs} ms`)
    return withTimeout(timeoutMs, this.clock, request, createError)
  }
}
