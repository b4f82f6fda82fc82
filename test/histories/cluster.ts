/** A Cluster of three primaries with one replica each. */

import type { RedisServer } from '../../scripts/servers/redis-server.mjs'
import type { ConnectionSpec } from '../support/processes/contender.js'
import { type RedisCluster, startCluster } from '../support/servers/redis-cluster.mjs'
import type { Random } from '../support/util/random.mjs'
import { eventually, until } from '../support/util/until.js'
import { ASYNCHRONOUS, interruptReplication, LAG_MS, LAGGING } from './failover.js'
import type { Deployment, Fault, Topology } from './topology.js'

interface ClusterDeployment extends Deployment {
  readonly cluster: RedisCluster
}

async function deploy(getSource: (cluster: RedisCluster) => ConnectionSpec): Promise<ClusterDeployment> {
  const cluster = await startCluster()
  return {
    cluster,
    source: getSource(cluster),
    waitUntilStable: () => cluster.waitUntilHealthy(),
    primaries: () => cluster.primaries(),
    async close() {
      for (const node of cluster.nodes) node.resume()
      await cluster.stop()
    },
  }
}

/** Picks one of the current primaries. Earlier faults may have changed which nodes these are. */
async function pickPrimary({ cluster }: ClusterDeployment, random: Random): Promise<RedisServer> {
  await cluster.waitUntilHealthy()
  return random.pick(await cluster.primaries())
}

/** Retries an administrative command. After a machine stall the Cluster may be failing over on its own, and then rejects the command. */
function retryAdminCommand({ cluster }: ClusterDeployment, action: () => Promise<unknown>): Promise<void> {
  return eventually(
    async () => {
      await cluster.waitUntilHealthy()
      await action()
    },
    { intervalMs: 100 },
  )
}

const KILLED: Fault<ClusterDeployment> = {
  description: 'a primary is killed, and restarts empty in whichever role it has by then',
  async inject(deployment, random) {
    const primary = await pickPrimary(deployment, random)
    await primary.kill()
    return () => primary.start()
  },
}

const WRITES_LOST: Fault<ClusterDeployment> = {
  description: 'a primary is killed while its replica lags and two processes are stopped',
  async inject({ cluster }, random, processes) {
    const key = `{${random.pick(LAGGING.extraContended).names[0]}}`
    await cluster.waitUntilHealthy()
    const primary = await cluster.getOwner(key)
    const continueReplication = await interruptReplication(cluster.nodes.filter((node) => node !== primary))
    await processes.runFor(LAG_MS)

    const resume = await processes.stopHalf()
    await primary.kill()
    await continueReplication()
    return async () => {
      await until(() => cluster.getOwner(key).catch(() => undefined), { description: 'a promotion', timeoutMs: 30_000 })
      await resume()
      await primary.start()
      // The next failover finds locks only after this one's grace period.
      await processes.runFor(LAGGING.ttlMs / 2)
    }
  },
}

const STOPPED: Fault<ClusterDeployment> = {
  description: 'a primary is stopped until its replica takes over, and then resumes',
  async inject(deployment, random) {
    const primary = await pickPrimary(deployment, random)
    await primary.pause()
    return () => primary.resume()
  },
}

const REPLICA_KILLED: Fault<ClusterDeployment> = {
  description: 'a replica is killed',
  async inject({ cluster }, random) {
    await cluster.waitUntilHealthy()
    const primaries = await cluster.primaries()
    const replica = random.pick(cluster.nodes.filter((node) => !primaries.includes(node)))
    await replica.kill()
    return () => replica.start()
  },
}

const FAILED_OVER: Fault<ClusterDeployment> = {
  description: 'an operator triggers a failover (CLUSTER FAILOVER)',
  async inject(deployment, random) {
    await retryAdminCommand(deployment, async () => {
      const primaries = await deployment.cluster.primaries()
      const replica = random.pick(deployment.cluster.nodes.filter((node) => !primaries.includes(node)))
      await replica.command('CLUSTER', 'FAILOVER')
    })
    return () => {}
  },
}

const RESHARDED: Fault<ClusterDeployment> = {
  description: 'the slot of a contended name is migrated to another primary',
  async inject(deployment, random) {
    const { cluster } = deployment
    const key = random.pick(['{ledger}', '{stock}', '{report}'])
    await retryAdminCommand(deployment, async () => {
      const from = await cluster.getOwner(key)
      const to = random.pick((await cluster.primaries()).filter((node) => node !== from))
      await cluster.migrateSlot(key, to)
    })
    return () => {}
  },
}

const BASE = {
  faults: [KILLED, STOPPED, REPLICA_KILLED, FAILED_OVER, RESHARDED],
  guarantees: ASYNCHRONOUS,
  ttlMs: 2_000,
  recoverMs: 5_000,
} as const

export const CLUSTER_BUILTIN: Topology<ClusterDeployment> = {
  name: 'a Cluster of three primaries and three replicas',
  start: () => deploy(({ seeds }) => ({ options: { nodes: seeds.map(({ port }) => port) } })),
  ...BASE,
}

export const CLUSTER_LAGGING: Topology<ClusterDeployment> = {
  ...CLUSTER_BUILTIN,
  name: 'a Cluster with lagging replicas',
  faults: [WRITES_LOST],
  ...LAGGING,
}

export const CLUSTER_NODE_REDIS: Topology<ClusterDeployment> = {
  name: 'a Cluster, through an external node-redis 6 client',
  start: () =>
    deploy(({ seeds }) => ({
      options: {},
      client: { module: 'redis-6', make: 'createCluster', args: [{ rootNodes: seeds.map((socket) => ({ socket })) }] },
    })),
  ...BASE,
}

export const CLUSTER_IOREDIS: Topology<ClusterDeployment> = {
  name: 'a Cluster, through an external ioredis 6 client',
  start: () => deploy(({ seeds }) => ({ options: {}, client: { module: 'ioredis-6', make: 'Cluster', args: [seeds] } })),
  ...BASE,
}
