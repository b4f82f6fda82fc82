import { describe, expect, type TestContext, test } from 'vitest'
import { poll } from '../../../../scripts/servers/poll.mjs'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import { cutOffReplica, expectNoPause, expectPause, FAILOVER, Fleet, requireRedis, SHORT_GRACE_MS } from '../../../support/grace.js'
import { startCluster } from '../../../support/servers/redis-cluster.mjs'

/** Each shard of a Cluster has a grace period of its own. */

/** Starts three primaries, of which the first has a replica. No node fails over by itself. */
async function startShards(context: TestContext) {
  const cluster = await startCluster({ replicas: 1, nodeTimeoutMs: 60_000, redis: requireRedis(context) })
  context.onTestFinished(() => cluster.stop())
  const [first, second, third, replica] = cluster.nodes as [RedisServer, RedisServer, RedisServer, RedisServer]

  const findNames = async (owner: RedisServer): Promise<[string, string]> => {
    const names: string[] = []
    for (let index = 0; names.length < 2; index += 1) {
      if ((await cluster.getOwner(`{lock${index}}`)) === owner) names.push(`lock${index}`)
    }
    return names as [string, string]
  }
  const waitForRecord = () => poll('the replica has the record', async () => (await replica.command('KEYS', '*:grace')).length > 0)
  const promote = async () => {
    await replica.command('CLUSTER', 'FAILOVER', 'TAKEOVER')
    await poll('the replica is promoted', async () => (await replica.command('ROLE'))[0] === 'master')
  }
  return { cluster, nodes: cluster.seeds, first, second, third, replica, findNames, waitForRecord, promote }
}

describe.concurrent('a failover', () => {
  test('leaves a lock one holder', async (context) => {
    const { nodes, first, replica, findNames, waitForRecord, promote } = await startShards(context)
    await new Fleet(context, { nodes, graceMs: SHORT_GRACE_MS }).expectOneHolder({
      names: await findNames(first),
      prepare: () => waitForRecord().then(() => cutOffReplica(replica)),
      cause: () => first.kill().then(promote),
      reason: FAILOVER,
    })
  })

  test('pauses only its shard, and the others also grant locks while that is down', async (context) => {
    const { nodes, first, second, third, findNames, waitForRecord, promote } = await startShards(context)
    const [[failing], [used], [unused]] = [await findNames(first), await findNames(second), await findNames(third)]
    const fleet = new Fleet(context, { nodes })
    const locksmith = await fleet.connect({}, failing)
    await expectNoPause(locksmith, used)
    await waitForRecord()

    await first.kill()
    for (const name of [used, unused]) await expectNoPause(locksmith, name)
    await expectNoPause(fleet.create(), used)

    await promote()
    for (const member of [locksmith, fleet.create()]) {
      await expectPause(member, FAILOVER, failing)
      for (const name of [used, unused]) await expectNoPause(member, name)
    }
  })
})

describe.concurrent('there is no grace period', () => {
  test("after resharding, also of a record's slot and back", async (context) => {
    const { cluster, nodes, first, second, third, findNames } = await startShards(context)
    const fleet = new Fleet(context, { nodes })
    const [names, [onSecond], [onThird]] = [await findNames(first), await findNames(second), await findNames(third)]
    const locksmith = fleet.create()
    const useAllShards = async () => {
      // A new locksmith must check each shard first.
      for (const member of [locksmith, fleet.create()]) {
        for (const name of [names[1], onSecond, onThird]) await expectNoPause(member, name)
      }
    }
    await useAllShards()
    const [record] = await first.command('KEYS', '*:grace')

    await fleet.expectLossless(async () => {
      for (const target of [second, third, first]) {
        await cluster.migrateSlot(record, target, { beforeKeys: useAllShards, afterKeys: useAllShards })
        await useAllShards()
        for (const name of names) await cluster.migrateSlot(`{${name}}`, target)
        await useAllShards()
      }
    }, names)
  })

  test('on an added shard', async (context) => {
    const { cluster, nodes, first, replica: added, findNames } = await startShards(context)
    const names = await findNames(first)
    await new Fleet(context, { nodes }).expectLossless(async () => {
      await added.command('CLUSTER', 'RESET', 'SOFT')
      for (const { host, port } of nodes.slice(0, 3)) await added.command('CLUSTER', 'MEET', host, port)
      await poll('all nodes know the new primary', async () => {
        const views: string[] = await Promise.all(cluster.nodes.map((node) => node.command('CLUSTER', 'NODES')))
        return views.every((view) => view.match(/master /g)?.length === 4)
      })
      await cluster.waitUntilHealthy()
      for (const name of names) await cluster.migrateSlot(`{${name}}`, added)
    }, names)
    expect(await added.command('KEYS', '*:grace')).toHaveLength(1)
  })
})
