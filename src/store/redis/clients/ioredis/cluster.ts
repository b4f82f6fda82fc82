/**
 * The adapter to a caller's Cluster of ioredis, version 5 or 6, or of iovalkey. It reads the library's map of slots and sends commands to
 * its clients of single nodes, so that each command goes to the right node and is sent only once. Messages arrive on connections of our own
 * to single nodes, because sharded channels work only with few versions and settings of these libraries.
 */

import { ClientError, type ClientWarning } from '../client.js'
import { CallerCluster } from '../common/caller-cluster.js'
import type { ClusterMap, ClusterNode } from '../common/cluster-map.js'
import type { Wire, WireEvents } from '../common/wire.js'
import { warningsOf } from './client.js'
import { type IoredisClient, IoredisWire } from './wire.js'

/** The part of an ioredis Cluster that is used here. */
export interface IoredisCluster {
  readonly status: string
  readonly options: { readonly keyPrefix?: string }
  /** For each slot, the nodes that have it, as `host:port`. The primary is the first. */
  readonly slots: readonly (readonly string[] | undefined)[]
  nodes(role: 'master'): readonly NodeClient[]
  connect(): Promise<unknown>
  refreshSlotsCache(done: (error?: unknown) => void): void
  on(event: string, listener: (...args: never[]) => void): unknown
  removeListener(event: string, listener: (...args: never[]) => void): unknown
}

type NodeClient = IoredisClient & { readonly options: { readonly host?: string; readonly port?: number } }

export class IoredisClusterAdapter extends CallerCluster {
  readonly library = 'ioredis cluster'
  override readonly warnings: readonly ClientWarning[]
  readonly map: ClusterMap
  /** The owners of all slots at the last call of `mapChanged`. */
  private known = ''

  constructor(private readonly cluster: IoredisCluster) {
    super(cluster, cluster.options.keyPrefix)
    this.warnings = warningsOf(cluster.options)
    this.map = {
      primaryOf: (slot) => this.nodeAt(cluster.slots[slot]?.[0]),
      nodeAt: (address) => this.nodeAt(address),
      primaries: () => cluster.nodes('master').map((client) => this.nodeOf(client)),
      refresh: () => this.refresh(),
    }
    this.listen('ready', () => this.looked())
    this.listen('refresh', () => this.looked())
    this.listen('+node', () => this.lookLater())
    this.listen('-node', () => this.lookLater())
    this.listen('node error', (error: unknown) => {
      this.lastError = error
      this.lookLater()
    })
    this.listen('close', () => this.tellDown())
    this.listen('end', () => this.tellDown())
    this.known = this.owners()
  }

  protected override get isReady(): boolean {
    return this.cluster.status === 'ready'
  }

  /** Connects a Cluster that was made with `lazyConnect`: the library would do that at its first command. */
  override connect(): void {
    if (this.cluster.status === 'wait') this.cluster.connect().catch(() => {})
    else super.connect()
  }

  protected get isOpen(): boolean {
    return this.cluster.status !== 'end'
  }

  protected wireTo(address: string, events: WireEvents, attemptMs: number): Wire {
    const client = this.clientAt(address)
    if (client === undefined) throw new ClientError('CONNECTION', `${address} is no longer a node of the Cluster`)
    return new IoredisWire(client, events, attemptMs)
  }

  private clientAt(address: string): NodeClient | undefined {
    return this.cluster.nodes('master').find((client) => addressOf(client) === address)
  }

  private nodeAt(address: string | undefined): ClusterNode | undefined {
    const client = address === undefined ? undefined : this.clientAt(address)
    return client === undefined ? undefined : this.nodeOf(client)
  }

  private nodeOf(client: NodeClient): ClusterNode {
    return this.guarded(client, addressOf(client), (one) => new Node(one))
  }

  /** Resolves when the library has read the map. Its event `refresh` leads to `looked`. */
  protected look(): Promise<void> {
    return new Promise((resolve) => this.cluster.refreshSlotsCache(() => resolve()))
  }

  /** The library reads the map all the time. Claims ask again only after a change. */
  protected looked(): void {
    const owners = this.owners()
    if (owners !== this.known) {
      this.known = owners
      this.mapChanged()
    }
    if (!this.isWhole()) this.lookLater()
  }

  private isWhole(): boolean {
    const { slots } = this.cluster
    const up = new Set(this.map.primaries().map(({ address }) => address))
    return slots.every((nodes) => nodes?.[0] === undefined || up.has(nodes[0]))
  }

  private owners(): string {
    let text = this.cluster.status
    let last: string | undefined
    for (const [slot, nodes] of this.cluster.slots.entries()) {
      if (nodes?.[0] === last) continue
      last = nodes?.[0]
      text += ` ${slot}=${last}`
    }
    return text + [...this.map.primaries()].map(({ address }) => ` ${address}`).sort()
  }
}

function addressOf({ options }: NodeClient): string {
  return `${options.host ?? '127.0.0.1'}:${options.port ?? 6379}`
}

class Node implements ClusterNode {
  readonly address: string

  constructor(private readonly client: NodeClient) {
    this.address = addressOf(client)
  }

  /** Also true while the node's client connects: if that fails, the library throws the client away, and its commands are not sent later. */
  get isUp(): boolean {
    return ['wait', 'connecting', 'connect', 'ready'].includes(this.client.status)
  }

  send(args: readonly string[]): Promise<unknown> {
    return this.client.call(...(args as [string, ...string[]]))
  }
}
