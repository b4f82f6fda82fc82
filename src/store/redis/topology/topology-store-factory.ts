/** Makes the store that fits a list of nodes. */

import { lazy } from '../../../util/lazy.js'
import type { Clock } from '../../../util/time/clock.js'
import type { LockStore } from '../../store.js'
import { getSecrets } from '../clients/builtin/client.js'
import type { RedisClient } from '../clients/client.js'
import { parseHostPort, type RedisTarget, withAddress, withoutAddress } from '../options/targets.js'
import { promoterChannel } from '../protocol/keys.js'
import { RedisStore } from '../redis-store.js'
import type { Topology } from './classify.js'
import type { PrimaryResolver } from './primary-monitor.js'
import type { ReplicaSetNode, SeedNode } from './probe.js'
import type { ReplicaPromoter } from './replica-promoter.js'

const cluster = lazy((): typeof import('../clients/builtin/cluster.js') => require('../clients/builtin/cluster.js'))
const quorum = lazy((): typeof import('../quorum/quorum-store.js') => require('../quorum/quorum-store.js'))
const amongNodes = lazy((): typeof import('./replica-set-resolver.js') => require('./replica-set-resolver.js'))
const bySentinels = lazy((): typeof import('./sentinel-resolver.js') => require('./sentinel-resolver.js'))
const following = lazy((): typeof import('./failover-client.js') => require('./failover-client.js'))
const promoter = lazy((): typeof import('./replica-promoter.js') => require('./replica-promoter.js'))

export interface DiscoveringStoreOptions {
  /** The option that has the nodes, for errors. With `sentinels` they must be sentinels, and one answer is enough. */
  readonly option: 'url' | 'nodes' | 'sentinels'
  readonly nodes: readonly RedisTarget[]
  /** The sentinels' name for the primary. Undefined: they watch only one. */
  readonly sentinelName: string | undefined
  /** How to connect to a primary that sentinels name, without its address. */
  readonly primary: RedisTarget
  /** Promote a replica when the primary was away for so long, in ms. Undefined: never. */
  readonly promoteAfterMs: number | undefined
  readonly prefix: string
  readonly batchLimit: number | undefined
  readonly clock?: Clock
}

/** A store, and what the nodes were when the store was made. */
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
    const { prefix, batchLimit, sentinelName, primary, nodes: targets } = this.options
    const { clock } = this
    switch (kind) {
      case 'single':
        return { kind, store: new RedisStore({ client: (nodes[0] as SeedNode).client, prefix, batchLimit, clock }) }
      case 'quorum':
        return { kind, store: new (quorum().QuorumStore)({ nodes, prefix, batchLimit, clock }) }
      case 'replicas': {
        const set = nodes.map((node, i) => ({ ...node, target: targets[i] as RedisTarget }))
        return { kind, store: this.follow(new (amongNodes().ReplicaSetResolver)(set, clock, this.makePromoter(set)), targets) }
      }
      case 'sentinels': {
        const [name] = sentinelName === undefined ? topology.monitoredPrimaries : [sentinelName]
        const at = (host: string, port: number) => withAddress(primary, host, port)
        const finder = new (bySentinels().SentinelResolver)({ sentinels: nodes, primaryName: name as string, createTarget: at }, clock)
        return { kind, store: this.follow(finder, [...targets, primary]) }
      }
      case 'cluster':
        return { kind, store: new RedisStore({ client: this.clusterClient(nodes), prefix, batchLimit, clock }) }
    }
  }

  private clusterClient(nodes: readonly SeedNode[]): RedisClient {
    // The cluster client makes its own connections, to the primaries.
    for (const { client } of nodes) void client.close()
    const [target] = this.options.nodes as [RedisTarget]
    const seeds = nodes.flatMap(({ label: describe }) => parseHostPort(describe) ?? [])
    const describe = nodes.map((node) => node.label).join(', ')
    return cluster().createBuiltinClusterClient({ seeds, options: withoutAddress(target), label: describe, clock: this.clock })
  }

  private follow(finder: PrimaryResolver, targets: readonly RedisTarget[]): RedisStore {
    const { prefix, batchLimit } = this.options
    const { clock } = this
    const secrets = targets.flatMap(({ options }) => getSecrets(options))
    const { options } = targets.at(-1) as RedisTarget
    const client = following().createFailoverClient({
      resolver: finder,
      options,
      secrets,
      staleAfterMs: this.options.promoteAfterMs,
      clock,
    })
    return new RedisStore({ client, prefix, batchLimit, clock })
  }

  private makePromoter(nodes: readonly ReplicaSetNode[]): ReplicaPromoter | undefined {
    const { promoteAfterMs: afterMs, prefix } = this.options
    if (afterMs === undefined) return undefined
    const tell = (message: string) => this.warn('FAILOVER', message)
    return new (promoter().ReplicaPromoter)({
      nodes,
      channel: promoterChannel(prefix),
      promoteAfterMs: afterMs,
      clock: this.clock,
      warn: tell,
    })
  }
}
