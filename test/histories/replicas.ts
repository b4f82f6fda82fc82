/** A primary with two replicas, failed over by sentinels, by an operator, or by the locksmiths. */

import type { RedisServer } from '../../scripts/servers/redis-server.mjs'
import type { ConnectionSpec } from '../support/processes/contender.js'
import { type ReplicaSet, speedUpSentinel, startReplicaSet } from '../support/servers/redis-replicas.mjs'
import type { Random } from '../support/util/random.mjs'
import { until } from '../support/util/until.js'
import { ASYNCHRONOUS, interruptReplication, LAG_MS, LAGGING } from './failover.js'
import type { Deployment, Fault, Topology } from './topology.js'

interface ReplicaDeployment extends Deployment {
  readonly set: ReplicaSet
}

async function deploy(
  sentinels: number,
  getSource: (set: ReplicaSet) => ConnectionSpec,
  args: readonly string[] = [],
): Promise<ReplicaDeployment> {
  const set = await startReplicaSet({ sentinels, args })
  return {
    set,
    source: getSource(set),
    async waitUntilStable() {
      try {
        await set.whenLinked()
        if (sentinels > 0) await set.whenMonitored()
      } catch (cause) {
        throw new Error(`${(cause as Error).message}; ${await describeRoles(set)}`, { cause })
      }
    },
    primaries: async () => [await set.primary()],
    async close() {
      for (const server of [...set.nodes, ...set.sentinels]) server.resume()
      await set.stop()
    },
  }
}

/** Retries, because a replica that does not respond quickly counts as down. After a machine stall, that can be all of them. */
const pickReplica = (set: ReplicaSet, random: Random): Promise<RedisServer> =>
  until(async () => random.pick(await set.replicas()), { description: 'a replica responds' })

/** Describes each server's ROLE reply, for error messages. */
async function describeRoles({ nodes }: ReplicaSet): Promise<string> {
  const roles = nodes.map(async (node) => `${node.port}: ${node.alive ? JSON.stringify(await node.command('ROLE')) : 'not running'}`)
  return (await Promise.all(roles)).join('; ')
}

/** Restarts a server as a replica, as a configuration file would. The restart loses REPLICAOF, so the server is briefly a primary. */
async function startAsReplica(server: RedisServer, set: ReplicaSet): Promise<void> {
  const primary = await set.whenPrimary()
  await server.start()
  await server.command('REPLICAOF', primary.host, primary.port)
}

/** Relies on automatic failover. */
const PRIMARY_KILLED: Fault<ReplicaDeployment> = {
  description: 'the primary is killed, and restarts after a replica has been promoted',
  async inject(deployment) {
    await deployment.waitUntilStable()
    const primary = await deployment.set.whenPrimary()
    await primary.kill()
    return async () => {
      await deployment.set.whenPromoted(primary)
      await primary.start()
    }
  },
}

const WRITES_LOST: Fault<ReplicaDeployment> = {
  description: 'the primary is killed while its replicas lag and two processes are stopped',
  async inject(deployment, _random, processes) {
    const { set } = deployment
    await deployment.waitUntilStable()
    const primary = await set.whenPrimary()
    const continueReplication = await interruptReplication(set.nodes.filter((node) => node !== primary))
    await processes.runFor(LAG_MS)

    const resume = await processes.stopHalf()
    await primary.kill()
    await continueReplication()
    return async () => {
      await set.whenPromoted(primary)
      await resume()
      await startAsReplica(primary, set)
      // The next failover finds locks only after this one's grace period.
      await processes.runFor(LAGGING.ttlMs / 2)
    }
  },
}

const PRIMARY_STOPPED: Fault<ReplicaDeployment> = {
  description: 'the primary is stopped, and resumes after a replica has been promoted',
  async inject(deployment) {
    await deployment.waitUntilStable()
    const primary = await deployment.set.whenPrimary()
    await primary.pause()
    return async () => {
      await deployment.set.whenPromoted(primary)
      primary.resume()
    }
  },
}

const REPLICA_KILLED: Fault<ReplicaDeployment> = {
  description: 'a replica is killed',
  async inject(deployment, random) {
    await deployment.waitUntilStable()
    const replica = await pickReplica(deployment.set, random)
    await replica.kill()
    return () => startAsReplica(replica, deployment.set)
  },
}

const FAILED_OVER: Fault<ReplicaDeployment> = {
  description: 'an operator triggers a Sentinel failover, and the former primary stays writable for a while',
  async inject(deployment) {
    await deployment.waitUntilStable()
    await deployment.set.failover()
    return () => {}
  },
}

const SENTINEL_KILLED: Fault<ReplicaDeployment> = {
  description: 'a sentinel is killed',
  async inject(deployment, random) {
    await deployment.waitUntilStable()
    const sentinel = random.pick(deployment.set.sentinels)
    await sentinel.kill()
    return async () => {
      await sentinel.start()
      await speedUpSentinel(sentinel)
    }
  },
}

const PROMOTED_MANUALLY: Fault<ReplicaDeployment> = {
  description: 'the primary is killed, and an operator promotes a replica',
  async inject(deployment, random) {
    await deployment.waitUntilStable()
    const primary = await deployment.set.whenPrimary()
    await primary.kill()
    const next = await pickReplica(deployment.set, random)
    await deployment.set.promote(next)
    return () => startAsReplica(primary, deployment.set)
  },
}

const TIMES = { ttlMs: 2_000, recoverMs: 5_000 } as const

export const WITH_SENTINELS: Topology<ReplicaDeployment> = {
  name: 'a primary with two replicas and three sentinels',
  start: () => deploy(3, ({ sentinelAddresses }) => ({ options: { sentinels: sentinelAddresses } })),
  faults: [PRIMARY_KILLED, PRIMARY_STOPPED, REPLICA_KILLED, FAILED_OVER, SENTINEL_KILLED],
  guarantees: ASYNCHRONOUS,
  ...TIMES,
}

export const SENTINELS_LAGGING: Topology<ReplicaDeployment> = {
  ...WITH_SENTINELS,
  name: 'a primary with two lagging replicas and three sentinels',
  faults: [WRITES_LOST],
  ...LAGGING,
}

/** The replica that acknowledged a grant may not be the one that is promoted, so this needs the grace period too. */
export const WITH_MIN_REPLICAS: Topology<ReplicaDeployment> = {
  ...WITH_SENTINELS,
  name: 'a primary with two replicas and three sentinels, with minReplicas: 1',
  start: () => deploy(3, ({ sentinelAddresses }) => ({ options: { sentinels: sentinelAddresses, minReplicas: 1 } })),
}

export const WITHOUT_SENTINELS: Topology<ReplicaDeployment> = {
  name: 'a primary with two replicas and no sentinels',
  start: () => deploy(0, ({ addresses }) => ({ options: { nodes: addresses } })),
  faults: [PROMOTED_MANUALLY, REPLICA_KILLED],
  guarantees: ASYNCHRONOUS,
  ...TIMES,
}

/** How long the primary must be unreachable before the locksmiths promote a replica. */
const FAILOVER_AFTER_MS = 1_000
/** No replica is promoted while it considers the primary alive. If the primary hangs, that lasts a minute by default. */
const SHORT_REPLICATION_TIMEOUT: readonly string[] = ['--repl-timeout', '3', '--repl-ping-replica-period', '1']

export const PROMOTED_BY_CLIENTS: Topology<ReplicaDeployment> = {
  name: 'a primary with two replicas, with failover by the locksmiths',
  start: () =>
    deploy(
      0,
      ({ addresses }) => ({ options: { nodes: addresses, failover: 'promote', failoverAfterMs: FAILOVER_AFTER_MS } }),
      SHORT_REPLICATION_TIMEOUT,
    ),
  faults: [PRIMARY_KILLED, PRIMARY_STOPPED, REPLICA_KILLED],
  guarantees: ASYNCHRONOUS,
  warnings: ['HALOCKSMITH_FAILOVER'],
  ...TIMES,
}
