/** Creates the store for a discovered topology. The code for each topology is loaded on first use. */

import { lazy } from '../../../util/lazy.js'
import type { Clock } from '../../../util/time/clock.js'
import type { LockStore } from '../../store.js'
import type { RedisClient } from '../clients/client.js'
import { parseHostPort, type RedisTarget, withAddress, withoutAddress } from '../options/targets.js'
import { promoterChannel } from '../protocol/keys.js'
import { RedisStore, type RedisStoreOptions } from '../redis-store.js'
import type { LockProtocol } from '../script.js'
import type { Topology } from './classify.js'
import type { PrimaryResolver } from './primary-monitor.js'
import type { ReplicaSetNode, SeedNode } from './probe.js'
import type { ReplicaPromoter } from './replica-promoter.js'

const cluster = lazy((): typeof import('../clients/builtin/cluster.js') => require('../clients/builtin/cluster.js'))
const quorum = lazy((): typeof import('../quorum/quorum-store.js') => require('../quorum/quorum-store.js'))
const replicaSet = lazy((): typeof import('./replica-set-resolver.js') => require('./replica-set-resolver.js'))
const sentinel = lazy((): typeof import('./sentinel-resolver.js') => require('./sentinel-resolver.js'))
const failover = lazy((): typeof import('./failover-client.js') => require('./failover-client.js'))
const promoter = lazy((): typeof import('./replica-promoter.js') => require('./replica-promoter.js'))

export interface DiscoveringStoreOptions {
  /** The option that listed the nodes, for error messages. With `sentinels`, the nodes must be sentinels and one reply is enough. */
  readonly option: 'url' | 'nodes' | 'sentinels'
  readonly nodes: readonly RedisTarget[]
  /** The sentinels' name for the primary. May be undefined if they monitor only one. */
  readonly sentinelName: string | undefined
  /** The connection options for a primary that sentinels report, without its address. */
  readonly primary: RedisTarget
  /** How long the primary must be unreachable before a replica is promoted. Undefined disables promotion. */
  readonly promoteAfterMs: number | undefined
  readonly prefix: string
  readonly batchLimit: number | undefined
  readonly protocol?: LockProtocol | undefined
  readonly pollMs?: number | undefined
  readonly clock?: Clock
}

export interface TopologyStore {
  readonly kind: Topology['kind']
  readonly store: LockStore
}

export class TopologyStoreFactory {
  constructor(
    private readonly options: DiscoveringStoreOptions,
    private readonly clock: Clock,
    private readonly warn: (code: string, message: string) => void,
  ) {}

  create(nodes: readonly SeedNode[], topology: Topology): TopologyStore {
    const { kind } = topology
    const { sentinelName, primary, nodes: targets } = this.options
    const { clock } = this
    switch (kind) {
      case 'single':
        return { kind, store: new RedisStore({ client: (nodes[0] as SeedNode).client, ...this.storeOptions }) }
      case 'quorum':
        // With `setnx`, each node gets the key of halocksmith 2: a process of that version makes one of them the primary when it starts.
        return { kind, store: new (quorum().QuorumStore)({ nodes, ...this.storeOptions }) }
      case 'replicas': {
        const members = nodes.map((node, i) => ({ ...node, target: targets[i] as RedisTarget }))
        const resolver = new (replicaSet().ReplicaSetResolver)(members, clock, this.createPromoter(members))
        return { kind, store: this.createFailoverStore(resolver, targets.at(-1) as RedisTarget) }
      }
      case 'sentinels': {
        const [name] = sentinelName === undefined ? topology.monitoredPrimaries : [sentinelName]
        const createTarget = (host: string, port: number) => withAddress(primary, host, port)
        const resolver = new (sentinel().SentinelResolver)({ sentinels: nodes, primaryName: name as string, createTarget }, clock)
        return { kind, store: this.createFailoverStore(resolver, primary) }
      }
      case 'cluster':
        return { kind, store: new RedisStore({ client: this.createClusterClient(nodes), ...this.storeOptions }) }
    }
  }

  private get storeOptions(): Omit<RedisStoreOptions, 'client' | 'voter'> {
    const { prefix, batchLimit, protocol, pollMs } = this.options
    return { prefix, batchLimit, protocol, pollMs, clock: this.clock }
  }

  private createClusterClient(nodes: readonly SeedNode[]): RedisClient {
    // The cluster client opens its own connections to the primaries.
    for (const { client } of nodes) void client.close()
    const [target] = this.options.nodes as [RedisTarget]
    const seeds = nodes.flatMap(({ label }) => parseHostPort(label) ?? [])
    const label = nodes.map((node) => node.label).join(', ')
    return new (cluster().BuiltinClusterClient)({ seeds, options: withoutAddress(target), label, clock: this.clock })
  }

  private createFailoverStore(resolver: PrimaryResolver, { options }: RedisTarget): RedisStore {
    const { promoteAfterMs } = this.options
    const { clock } = this
    const client = new (failover().FailoverClient)({ resolver, options, staleAfterMs: promoteAfterMs, clock })
    return new RedisStore({ client, ...this.storeOptions })
  }

  private createPromoter(nodes: readonly ReplicaSetNode[]): ReplicaPromoter | undefined {
    const { promoteAfterMs, prefix } = this.options
    if (promoteAfterMs === undefined) return undefined
    const warn = (message: string) => this.warn('FAILOVER', message)
    return new (promoter().ReplicaPromoter)({ nodes, channel: promoterChannel(prefix), promoteAfterMs, clock: this.clock, warn })
  }
}
