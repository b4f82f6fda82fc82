/**
 * The adapter to a caller's Cluster of ioredis, version 5 or 6, or of iovalkey. It reads the library's map of slots and sends commands to
 * its clients of single nodes, so that each command goes to the right node and is sent only once. Messages arrive on connections of our own
 * to single nodes, because sharded channels work only with few versions and settings of these libraries.
 */

import { ClientError, type ClientWarning } from '../client.js'
import type { ClusterMap, ClusterNode } from '../shared/cluster/cluster-map.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'
import { ExternalClusterClient } from '../shared/external/external-cluster-client.js'
import { getIoredisWarnings } from './client.js'
import { type IoredisClient, IoredisTransport } from './transport.js'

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

export class IoredisClusterAdapter extends ExternalClusterClient {
  readonly library = 'ioredis cluster'
  override readonly warnings: readonly ClientWarning[]
  readonly map: ClusterMap
  /** The owners of all slots at the last call of `mapChanged`. */
  private known = ''

  constructor(private readonly cluster: IoredisCluster) {
    super(cluster, cluster.options.keyPrefix)
    this.warnings = getIoredisWarnings(cluster.options)
    this.map = {
      getPrimary: (slot) => this.nodeAt(cluster.slots[slot]?.[0]),
      getNode: (address) => this.nodeAt(address),
      primaries: () => cluster.nodes('master').map((client) => this.nodeOf(client)),
      refresh: () => this.refresh(),
    }
    this.listen('ready', () => this.onSlotsReloaded())
    this.listen('refresh', () => this.onSlotsReloaded())
    this.listen('+node', () => this.scheduleRefresh())
    this.listen('-node', () => this.scheduleRefresh())
    this.listen('node error', (error: unknown) => {
      this.lastLibraryError = error
      this.scheduleRefresh()
    })
    this.listen('close', () => this.emitDown())
    this.listen('end', () => this.emitDown())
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

  protected createTransport(address: string, events: TransportEvents, attemptMs: number): Transport {
    const client = this.clientAt(address)
    if (client === undefined) throw new ClientError('CONNECTION', `${address} is no longer a node of the Cluster`)
    return new IoredisTransport(client, events, attemptMs)
  }

  private clientAt(address: string): NodeClient | undefined {
    return this.cluster.nodes('master').find((client) => addressOf(client) === address)
  }

  private nodeAt(address: string | undefined): ClusterNode | undefined {
    const client = address === undefined ? undefined : this.clientAt(address)
    return client === undefined ? undefined : this.nodeOf(client)
  }

  private nodeOf(client: NodeClient): ClusterNode {
    return this.getFallbackNode(client, addressOf(client), (one) => new IoredisClusterNode(one))
  }

  /** Resolves when the library has read the map. Its event `refresh` leads to `looked`. */
  protected reloadSlots(): Promise<void> {
    return new Promise((resolve) => this.cluster.refreshSlotsCache(() => resolve()))
  }

  /** The library reads the map all the time. Claims ask again only after a change. */
  protected onSlotsReloaded(): void {
    const owners = this.owners()
    if (owners !== this.known) {
      this.known = owners
      this.onMapChanged()
    }
    if (!this.isWhole()) this.scheduleRefresh()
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

class IoredisClusterNode implements ClusterNode {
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
