/**
 * The adapter to a caller's node-redis cluster, of version 4, 5 or 6. It reads the library's map of slots and sends commands to its clients
 * of single nodes, which are the same in all versions. A node that is not connected is sent nothing, because the library's queue would
 * carry out the command after it was given up.
 *
 * Versions 4 and 5 read the map again only when a node redirects them. So they never notice that a primary has died. This adapter asks the
 * Cluster itself. If the library has an old map, it sends a command that a node redirects.
 */

import { systemClock } from '../../../../util/time/clock.js'
import { ClientError } from '../client.js'
import { type ClusterMap, type ClusterNode, SLOT_COUNT, slotOf } from '../shared/cluster/cluster-map.js'
import { getHost, parseClusterSlots, type SlotOwners } from '../shared/cluster/cluster-slots.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'
import { ExternalClusterClient } from '../shared/external/external-cluster-client.js'
import { withReplyTimeout } from '../shared/reply-timeout.js'
import {
  COMMAND_OPTIONS,
  createTransportOptions,
  getEmitter,
  type NodeRedisBase,
  type NodeRedisClient,
  NodeRedisTransport,
} from './transport.js'

/** A node in the library's map. With the option `minimizeConnections` it has no client before its first use. */
interface LibraryNode {
  readonly address: string
  /** In version 4 this is a promise while the client is being made. */
  readonly client?: NodeRedisClient | Promise<NodeRedisClient>
}

/** The part of a node-redis cluster that is used here. */
export interface NodeRedisCluster extends NodeRedisBase<NodeRedisCluster> {
  readonly slots: readonly ({ readonly master: LibraryNode } | undefined)[]
  readonly masters: readonly LibraryNode[]
  readonly nodeByAddress: ReadonlyMap<string, LibraryNode>
  nodeClient(node: LibraryNode): NodeRedisClient | Promise<NodeRedisClient>
  sendCommand(firstKey: string | undefined, isReadonly: boolean, args: readonly string[], options?: object): Promise<unknown>
}

/** How long to wait for a node's answer. */
const ANSWER_MS = 500
/** How long to wait for a connection to a node. */
const OPENING_MS = 1_000
/** How often the library is given a command that will be redirected. It chooses a random node, which may be the dead one. */
const MOST_NUDGES = 4

export class NodeRedisClusterAdapter extends ExternalClusterClient {
  readonly library = 'node-redis cluster'
  readonly map: ClusterMap
  private readonly openings: NodeClientOpener

  constructor(private readonly cluster: NodeRedisCluster) {
    super(getEmitter(cluster), cluster._keyPrefix)
    this.map = {
      getPrimary: (slot) => this.nodeOf(cluster.slots[slot]?.master),
      getNode: (address) => this.nodeOf(cluster.nodeByAddress.get(address)),
      primaries: () => cluster.masters.map((node) => this.nodeOf(node) as ClusterNode),
      refresh: () => this.refresh(),
    }
    this.openings = new NodeClientOpener(cluster)
    this.wasOpen = cluster.isOpen
    this.listen('connect', () => {
      this.wasOpen = true
      this.onMapChanged()
    })
    this.listen('node-ready', () => this.onMapChanged())
    this.listen('node-error', () => this.nodeLost())
    // Version 4 reports its nodes' errors in this way.
    this.listen('error', (error: unknown) => {
      this.lastLibraryError = error
      this.nodeLost()
    })
    this.listen('disconnect', () => this.emitDown())
  }

  override connect(): void {
    super.connect()
    // Version 4 does not report when it is connected.
    this.scheduleRefresh()
  }

  /** Also waits for clients that the library is still making. They would stay connected if the caller closed the cluster before. */
  override async close(): Promise<void> {
    await super.close()
    await this.openings.whenSettled()
  }

  protected get isOpen(): boolean {
    return this.cluster.isOpen
  }

  protected async createTransport(address: string, events: TransportEvents, attemptMs: number): Promise<Transport> {
    const node = this.cluster.nodeByAddress.get(address)
    if (node === undefined) throw new ClientError('CONNECTION', `${address} is no longer a node of the Cluster`)
    // Don't wait until the client is connected, which may never happen. It can be duplicated all the same.
    const client = await (node.client ?? this.openings.open(node))
    return new NodeRedisTransport(client.duplicate(createTransportOptions(client.options?.socket, attemptMs)), events)
  }

  private nodeOf(node: LibraryNode | undefined): ClusterNode | undefined {
    return node && this.getFallbackNode(node, node.address, (one) => new NodeRedisClusterNode(one, this.openings))
  }

  private nodeLost(): void {
    if (this.closed) return
    this.wasOpen ||= this.cluster.isOpen
    if (!this.isUp) this.emitDown()
    this.scheduleRefresh()
  }

  /** Looks again until every primary is connected again, or another one has its place. */
  protected onSlotsReloaded(): void {
    if (this.map.primaries().some(({ isUp }) => !isUp)) this.scheduleRefresh()
    else this.onMapChanged()
  }

  protected async reloadSlots(): Promise<void> {
    const owners = await this.askOwners()
    if (owners === undefined) return
    for (let nudge = 0; nudge < MOST_NUDGES && !this.closed && this.cluster.isOpen; nudge++) {
      const key = this.keyThatMoved(owners)
      if (key === undefined) return nudge > 0 ? this.onMapChanged() : undefined
      // All nodes except the owner redirect this command, and then the library reads the map again. A dead node does not answer.
      await this.inTime(this.cluster.sendCommand(undefined, true, ['TYPE', key], COMMAND_OPTIONS))
    }
  }

  /** Asks one node after the other for the map. */
  private async askOwners(): Promise<SlotOwners | undefined> {
    for (const node of this.map.primaries()) {
      if (!node.isUp) continue
      const reply = await this.inTime(node.send(['CLUSTER', 'SLOTS']))
      const owners = parseClusterSlots(reply, getHost(node.address))
      if (owners !== undefined) return owners
    }
    return undefined
  }

  /** A key for which the library has the wrong node. Undefined: its map is right. */
  private keyThatMoved(owners: SlotOwners): string | undefined {
    const moved = owners.map((owner, slot) => owner !== undefined && this.cluster.slots[slot]?.master.address !== owner)
    if (!moved.includes(true)) return undefined
    for (let i = 0; i < 20 * SLOT_COUNT; i++) if (moved[slotOf(`${i}`)]) return `${i}`
    return undefined
  }

  /** Resolves to undefined if the request fails, or is not answered in time. */
  private async inTime(request: Promise<unknown>): Promise<unknown> {
    return withReplyTimeout(ANSWER_MS, systemClock, request).catch(() => undefined)
  }
}

/** Has the library make clients for single nodes, when they are first needed. */
class NodeClientOpener {
  /** The clients that are being made. */
  private readonly underWay = new Map<LibraryNode, Promise<NodeRedisClient>>()

  constructor(private readonly cluster: NodeRedisCluster) {}

  async whenSettled(): Promise<void> {
    await Promise.allSettled(this.underWay.values())
  }

  isOpening(node: LibraryNode): boolean {
    return this.underWay.has(node)
  }

  /** Calls that come meanwhile share the result. */
  open(node: LibraryNode): Promise<NodeRedisClient> {
    const present = this.underWay.get(node)
    if (present !== undefined) return present
    const opening = withReplyTimeout(OPENING_MS, systemClock, Promise.resolve(this.cluster.nodeClient(node))).finally(() =>
      this.underWay.delete(node),
    )
    this.underWay.set(node, opening)
    return opening
  }
}

class NodeRedisClusterNode implements ClusterNode {
  constructor(
    private readonly node: LibraryNode,
    private readonly openings: NodeClientOpener,
  ) {}

  get address(): string {
    return this.node.address
  }

  get isUp(): boolean {
    // The first command makes the client if there is none.
    return this.node.client === undefined || this.openings.isOpening(this.node) || this.ready !== undefined
  }

  send(args: readonly string[]): Promise<unknown> {
    return this.ready?.sendCommand(args, COMMAND_OPTIONS) ?? this.sendFirst(args)
  }

  private get ready(): NodeRedisClient | undefined {
    const { client } = this.node
    return client !== undefined && 'isReady' in client && client.isReady ? client : undefined
  }

  private async sendFirst(args: readonly string[]): Promise<unknown> {
    await this.openings.open(this.node)
    if (this.ready === undefined) throw new ClientError('CONNECTION', `${this.address}: not connected`)
    return this.ready.sendCommand(args, COMMAND_OPTIONS)
  }
}
