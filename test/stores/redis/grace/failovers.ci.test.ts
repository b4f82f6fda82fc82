import { describe, type TestContext, test } from 'vitest'
import { poll } from '../../../../scripts/servers/poll.mjs'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import { cutOffReplica, expectNoPause, expectPause, FAILOVER, Fleet, requireRedis, SHORT_GRACE_MS } from '../../../support/grace.js'
import { startReplicaSet } from '../../../support/servers/redis-replicas.mjs'

/** A replica replaces its primary. */

async function startSet(context: TestContext, replicas: number, sentinels = 0) {
  // A sentinel must not begin a failover of its own when a busy machine stalls the primary.
  const set = await startReplicaSet({ replicas, sentinels, downAfterMs: 60_000, redis: requireRedis(context) })
  context.onTestFinished(() => set.stop())
  const [primary, replica] = set.nodes as [RedisServer, RedisServer]

  const failOver = async () => {
    await primary.kill()
    const [sentinel] = set.sentinels
    if (sentinel === undefined) return set.promote(replica)
    await poll('a failover begins', () => sentinel.command('SENTINEL', 'FAILOVER', set.name))
    await set.whenPromoted(primary)
  }
  return { set, primary, replica, failOver }
}

describe.concurrent('a lock keeps one holder', () => {
  test('when Sentinel promotes a replica that lacks it', async (context) => {
    const { set, replica, failOver } = await startSet(context, 1, 3)
    const fleet = new Fleet(context, { sentinels: set.sentinelAddresses, graceMs: SHORT_GRACE_MS })
    const prepare = () => set.whenLinked().then(() => cutOffReplica(replica))
    await fleet.expectOneHolder({ prepare, cause: failOver, reason: FAILOVER })
  })

  test('when an operator promotes one of the nodes', async (context) => {
    const { set, replica, failOver } = await startSet(context, 1)
    const fleet = new Fleet(context, { nodes: set.addresses, graceMs: SHORT_GRACE_MS })
    const prepare = () => set.whenLinked().then(() => cutOffReplica(replica))
    await fleet.expectOneHolder({ prepare, cause: failOver, reason: FAILOVER })
  })

  test("with failover: 'promote'", async (context) => {
    const { set, primary, replica } = await startSet(context, 2)
    const fleet = new Fleet(context, { nodes: set.addresses, failover: 'promote', failoverAfterMs: 2_000, graceMs: SHORT_GRACE_MS })
    await fleet.expectOneHolder({
      prepare: () => set.whenLinked().then(() => Promise.all([replica, set.nodes[2] as RedisServer].map(cutOffReplica))),
      cause: () => primary.kill(),
      reason: FAILOVER,
    })
  })
})

describe.concurrent('minReplicas', () => {
  test('avoids the grace period if it is the number of replicas', async (context) => {
    const { set, replica, failOver } = await startSet(context, 2)
    await new Fleet(context, { nodes: set.addresses, minReplicas: 2 }).expectLossless(async () => {
      await failOver()
      // The new primary needs two replicas again.
      const [former] = set.nodes as [RedisServer]
      await former.start()
      await former.command('REPLICAOF', replica.host, replica.port)
      await set.whenLinked()
    })
  })

  test('does not avoid it if the promoted replica may lack a write', async (context) => {
    const { set, replica, failOver } = await startSet(context, 2)
    await new Fleet(context, { nodes: set.addresses, minReplicas: 1, graceMs: SHORT_GRACE_MS }).expectOneHolder({
      prepare: () => set.whenLinked().then(() => cutOffReplica(replica)),
      cause: failOver,
      reason: FAILOVER,
    })
  })

  test('exempts only the requests that have it', async (context) => {
    const { set, primary, replica } = await startSet(context, 1)
    const fleet = new Fleet(context, { nodes: set.addresses })
    const [replicated, unreplicated] = [await fleet.connect({ minReplicas: 1 }), await fleet.connect()]
    await set.whenLinked()
    await primary.kill()
    await set.promote(replica)
    await expectPause(unreplicated, FAILOVER, 'unreplicated')

    await primary.start()
    await primary.command('REPLICAOF', replica.host, replica.port)
    await set.whenLinked()
    await expectNoPause(replicated)
  })
})
