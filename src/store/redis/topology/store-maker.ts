/** Makes the store that fits a list of nodes. */

import type { Clock } from '../../../util/clock.js'
import { lazy } from '../../../util/lazy.js'
import type { LockStore } from '../../store.js'
import type { RedisClient } from '../clients/client.js'
import { secretsOf } from '../clients/own/client.js'
import { promoterChannel } from '../keys.js'
import { hostAndPort, type RedisTarget, targetAt, withoutAddress } from '../options/servers.js'
import { RedisStore } from '../redis-store.js'
import type { NamedNode, SetNode } from './ask.js'
import type { Topology } from './decide.js'
import type { Finder } from './lookout.js'
import type { Promoter } from './promoter.js'

const cluster = lazy((): typeof import('../clients/own/cluster.js') => require('../clients/own/cluster.js'))
const quorum = lazy((): typeof import('../quorum/quorum-store.js') => require('../quorum/quorum-store.js'))
const amongNodes = lazy((): typeof import('./among-nodes.js') => require('./among-nodes.js'))
const bySentinels = lazy((): typeof import('./by-sentinels.js') => require('./by-sentinels.js'))
const following = lazy((): typeof import('./following.js') => require('./following.js'))
const promoter = lazy((): typeof import('./promoter.js') => require('./promoter.js'))

export interface NodesStoreOptions {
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
export interface Chosen {
  readonly kind: Topology['kind']
  readonly store: LockStore
}

export class StoreMaker {
  constructor(
    private readonly options: NodesStoreOptions,
    private readonly clock: Clock,
    private readonly warn: (code: string, message: string) => void,
  ) {}

  make(nodes: readonly NamedNode[], topology: Topology): Chosen {
    const { kind } = topology
    const { prefix, batchLimit, sentinelName, primary, nodes: targets } = this.options
    const { clock } = this
    switch (kind) {
      case 'single':
        return { kind, store: new RedisStore({ client: (nodes[0] as NamedNode).client, prefix, batchLimit, clock }) }
      case 'quorum':
        return { kind, store: new (quorum().QuorumStore)({ nodes, prefix, batchLimit, clock }) }
      case 'replicas': {
        const set = nodes.map((node, i) => ({ ...node, target: targets[i] as RedisTarget }))
        return { kind, store: this.follow(new (amongNodes().AmongNodes)(set, clock, this.makePromoter(set)), targets) }
      }
      case 'sentinels': {
        const [name] = sentinelName === undefined ? topology.watches : [sentinelName]
        const at = (host: string, port: number) => targetAt(primary, host, port)
        const finder = new (bySentinels().BySentinels)({ sentinels: nodes, name: name as string, targetAt: at }, clock)
        return { kind, store: this.follow(finder, [...targets, primary]) }
      }
      case 'cluster':
        return { kind, store: new RedisStore({ client: this.clusterClient(nodes), prefix, batchLimit, clock }) }
    }
  }

  private clusterClient(nodes: readonly NamedNode[]): RedisClient {
    // The cluster client makes its own connections, to the primaries.
    for (const { client } of nodes) void client.close()
    const [target] = this.options.nodes as [RedisTarget]
    const seeds = nodes.flatMap(({ describe }) => hostAndPort(describe) ?? [])
    const describe = nodes.map((node) => node.describe).join(', ')
    return cluster().createOwnedClusterClient({ seeds, options: withoutAddress(target), describe, clock: this.clock })
  }

  private follow(finder: Finder, targets: readonly RedisTarget[]): RedisStore {
    const { prefix, batchLimit } = this.options
    const { clock } = this
    const secrets = targets.flatMap(({ options }) => secretsOf(options))
    const { options } = targets.at(-1) as RedisTarget
    const client = following().createFollowingClient({ finder, options, secrets, doubtAfterMs: this.options.promoteAfterMs, clock })
    return new RedisStore({ client, prefix, batchLimit, clock })
  }

  private makePromoter(nodes: readonly SetNode[]): Promoter | undefined {
    const { promoteAfterMs: afterMs, prefix } = this.options
    if (afterMs === undefined) return undefined
    const tell = (message: string) => this.warn('FAILOVER', message)
    return new (promoter().Promoter)({ nodes, channel: promoterChannel(prefix), afterMs, clock: this.clock, tell })
  }
}
