import { afterEach, describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../../src/index.js'
import { Keyspace } from '../../../../src/store/redis/protocol/keys.js'
import { getSessionId } from '../../../../src/util/claim-id.js'
import { REPRESENTATIVE_CLUSTER_LIBRARIES } from '../../../support/clients/libraries.js'
import { startWaitsAtFirstReply } from '../../../support/faults/waits.js'
import { getRejection } from '../../../support/locksmiths.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { isLastToken, type Leftover } from '../../../support/servers/redis.js'
import { retryHintFor } from '../../../support/store/session-listener.js'
import { settles } from '../../../support/util/settles.js'
import { eventually, until } from '../../../support/util/until.js'

/** Cluster faults on real servers: S2, S6, S13 and S15 in README.md. */

const cluster = useCluster()
const cleanups: (() => Promise<unknown>)[] = []

afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close()
})

/** A failover takes the node timeout, up to a second until the replica starts its election, and any delay from machine load. */
const FAILOVER_MS = 15_000

/** A free name leaves its last token behind and, for a while, the tombstones of canceled requests. */
const isExpectedLeftover = (leftover: Leftover): boolean =>
  isLastToken(leftover) || (leftover.type === 'hash' && leftover.ttlMs > 0 && leftover.fields.includes('gone'))

describe.each(REPRESENTATIVE_CLUSTER_LIBRARIES.filter(({ name }) => !name.includes(',')))('$name', (library) => {
  const connect = async (options: LocksmithOptions = {}): Promise<Locksmith> => {
    const { raw, dispose } = await library.connect(cluster.seeds)
    cleanups.push(dispose)
    const locksmith = createLocksmith({ ...options, client: raw as object })
    cleanups.push(() => locksmith.close())
    return locksmith
  }

  const waitForWaiters = (locksmith: Locksmith, name: string, count: number) =>
    until(async () => (await locksmith.query({ name })).pending.length === count, {
      description: `${count} waiters are queued for ${name}`,
    })

  /** Raises the node timeout for the rest of the test, so that a one-second stall on a busy machine causes no failover. */
  const disableFailover = async () => {
    const setNodeTimeout = (ms: number) =>
      Promise.all(cluster.servers.nodes.map((node) => node.command('CONFIG', 'SET', 'cluster-node-timeout', ms)))
    cleanups.push(() => setNodeTimeout(1_000))
    await setNodeTimeout(60_000)
  }

  /** Waits until all waiters of a name are notified by SPUBLISH. */
  const waitForShardedSubscriptions = async (name: string) => {
    const redis = cluster.on(await cluster.getOwner(name))
    await eventually(async () => {
      const waiters: string[] = await redis.command('HVALS', `__halocksmith:{${name}}:waiters`)
      for (const waiter of waiters) expect(waiter).toMatch(/ s\w+ /)
    })
  }

  test('keeps holders and waiters when a primary is killed and its replica is promoted', { timeout: 60_000 }, async () => {
    const [name = '', other = ''] = await cluster.getNamePerPrimary('killed')
    const [holder, waiter] = [await connect({ ttlMs: 40_000 }), await connect({ ttlMs: 40_000 })]
    const lock = await holder.acquire(name)
    const otherLock = await holder.acquire(other)
    const next = waiter.acquire(name)
    await waitForWaiters(waiter, name, 1)
    const victim = await cluster.getOwner(name)
    // A failover loses unreplicated writes. Fencing tokens cover that case.
    await cluster.on(victim).command('WAIT', 1, 2_000)
    await victim.kill()
    // Slots on the other primaries are served throughout.
    await otherLock.extend()
    await (await waiter.acquire(`{${other}}`)).release()
    await until(async () => (await cluster.getOwner(name).catch(() => victim)) !== victim, {
      description: 'a promotion',
      timeoutMs: FAILOVER_MS,
    })
    await eventually(() => lock.extend(), { timeoutMs: 8_000, description: 'the lock can be extended' })
    expect([lock.state, otherLock.state]).toEqual(['held', 'held'])
    await lock.release()
    const granted = await next
    expect(granted.fencingToken).toBeGreaterThan(lock.fencingToken)
    await granted.release()
    await otherLock.release()
    const later = await holder.acquire(name)
    expect(later.fencingToken).toBeGreaterThan(granted.fencingToken)
    await later.release()
    await cluster.expectEmpty('', isExpectedLeftover)
  })

  test('keeps the holder and the waiters when their slot migrates', async () => {
    await disableFailover()
    const name = 'moved'
    const [holder, waiter, late] = [await connect(), await connect(), await connect()]
    const lock = await holder.acquire(name)
    const next = waiter.acquire(name)
    await waitForWaiters(waiter, name, 1)
    const from = await cluster.getOwner(name)
    const to = (await cluster.servers.primaries()).find((node) => node !== from) as typeof from
    let last: ReturnType<Locksmith['acquire']> | undefined
    const log: string[] = []
    await cluster.servers.migrateSlot(`__halocksmith:{${name}}`, to, {
      // All keys of the name are still on the source node, so the migration has no visible effect yet.
      beforeKeys: async () => {
        await lock.extend()
        log.push('before')
      },
      // The keys are on the target node, which serves only requests redirected by ASK.
      afterKeys: async () => {
        await lock.extend()
        last = late.acquire(name)
        await waitForWaiters(late, name, 2)
        log.push('after')
      },
    })
    expect(log).toEqual(['before', 'after'])
    expect(await cluster.getOwner(name)).toBe(to)
    await lock.extend()
    await lock.release()
    const second = await next
    await second.release()
    const third = await (last as ReturnType<Locksmith['acquire']>)
    expect([second.fencingToken > lock.fencingToken, third.fencingToken > second.fencingToken]).toEqual([true, true])
    await third.release()
    await cluster.expectEmpty('', isExpectedLeftover)
  })

  test('keeps the position of a waiter that polls the target node of a migration while subscribed on the source node', async () => {
    await disableFailover()
    const name = 'followed'
    const [holder, waiter, late] = [await connect(), await connect(), await connect()]
    const lock = await holder.acquire(name)
    const next = waiter.acquire(name)
    await waitForWaiters(waiter, name, 1)
    await waitForShardedSubscriptions(name)
    const from = await cluster.getOwner(name)
    const to = (await cluster.servers.primaries()).find((node) => node !== from) as typeof from
    const waiters = `__halocksmith:{${name}}:waiters`
    const [id = ''] = (await cluster.on(from).command('HKEYS', waiters)) as string[]
    const readRecordOnTarget = async () => {
      const redis = cluster.on(to)
      const [, record] = await Promise.all([redis.command('ASKING'), redis.command('HGET', waiters, id)])
      return record as string
    }
    let last: ReturnType<Locksmith['acquire']> | undefined
    await cluster.servers.migrateSlot(`__halocksmith:{${name}}`, to, {
      afterKeys: async () => {
        const before = await readRecordOnTarget()
        const channel = new Keyspace('__halocksmith:').shardedInboxChannel(name, getSessionId(id))
        // The hint triggers a poll. The reply shows that the waiter is still subscribed on the source node.
        expect(await cluster.on(from).command('SPUBLISH', channel, retryHintFor(id))).toBe(1)
        await until(async () => (await readRecordOnTarget()) !== before, { description: 'the waiter has polled again' })
        last = late.acquire(name)
        await waitForWaiters(late, name, 2)
        await lock.release()
      },
    })
    const second = await next
    await second.release()
    const third = await (last as ReturnType<Locksmith['acquire']>)
    expect(third.fencingToken).toBeGreaterThan(second.fencingToken)
    await third.release()
  })

  test('acquires a free lock in a migrating slot once the migration completes', async () => {
    await disableFailover()
    const name = 'on-its-way'
    const locksmith = await connect()
    const from = await cluster.getOwner(name)
    const to = (await cluster.servers.primaries()).find((node) => node !== from) as typeof from
    let lock: ReturnType<Locksmith['acquire']> | undefined
    await cluster.servers.migrateSlot(`__halocksmith:{${name}}`, to, {
      afterKeys: async () => {
        lock = locksmith.acquire(name)
        // Wait until the request has been rejected once with TRYAGAIN.
        await until(async () => (await cluster.on(to).command('INFO', 'errorstats')).includes('errorstat_TRYAGAIN'))
      },
    })
    await (await (lock as ReturnType<Locksmith['acquire']>)).release()
    await cluster.expectEmpty('', isExpectedLeftover)
  })

  test('reports or waits out CLUSTERDOWN, and keeps held locks', async () => {
    startWaitsAtFirstReply()
    await disableFailover()
    const [name = ''] = await cluster.getNamePerPrimary('down')
    const locksmith = await connect({ ttlMs: 6_000 })
    const lock = await locksmith.acquire(name)
    const owner = await cluster.getOwner(name)
    const redis = cluster.on(owner)
    let sameNodeName = 'near'
    while ((await cluster.getOwner(sameNodeName)) !== owner) sameNodeName += '.'
    // A node serves no slots while any slot is unassigned.
    const slots: [number, number, [string, number]][] = await redis.command('CLUSTER', 'SLOTS')
    const slot = slots.find(([, , [, port]]) => port === owner.port)?.[0] as number
    await redis.command('CLUSTER', 'DELSLOTS', slot)
    const extended = getRejection(lock.extend())
    const pending = locksmith.acquire(sameNodeName, { waitMs: 15_000 })
    const error = await getRejection(locksmith.acquire(sameNodeName, { waitMs: 500 }))
    await redis.command('CLUSTER', 'ADDSLOTS', slot)
    for (const failure of [error, await extended]) {
      expect(failure).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('CLUSTERDOWN') })
    }
    await (await pending).release()
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
  })

  test('is unaffected by SCRIPT FLUSH on one node', async () => {
    await disableFailover()
    const names = await cluster.getNamePerPrimary('flushed')
    const locksmith = await connect()
    for (const name of names) await locksmith.using(name, () => {})
    await cluster.on(await cluster.getOwner(names[1] as string)).command('SCRIPT', 'FLUSH')
    for (const name of names) await locksmith.using(name, () => {})
  })

  test('serves names on other nodes while a primary hangs, and its own names after the promotion', { timeout: 60_000 }, async () => {
    const [name = '', ...others] = await cluster.getNamePerPrimary('hung')
    const locksmith = await connect()
    for (const lockName of [name, ...others]) await locksmith.using(lockName, () => {})
    const victim = await cluster.getOwner(name)
    await victim.pause()
    const stuck = locksmith.acquire(name)
    const acquiredNames: string[] = []
    for (let i = 0; i < 20; i++) {
      for (const lockName of others) await settles(locksmith.using(lockName, () => void acquiredNames.push(lockName)))
    }
    expect(acquiredNames).toHaveLength(40)
    const lock = await stuck
    expect(victim.alive && (await cluster.getOwner(name)) !== victim).toBe(true)
    await lock.release()
    victim.resume()
    await cluster.servers.waitUntilHealthy()
    await cluster.expectEmpty('', isExpectedLeftover)
  })

  test('skips a dead waiter immediately', async () => {
    await disableFailover()
    const name = 'gone'
    const [holder, next] = [await connect(), await connect()]
    const deadConnection = await library.connect(cluster.seeds)
    cleanups.push(deadConnection.dispose)
    await until(() => deadConnection.client.isUp)
    const deadWaiter = createLocksmith({ client: deadConnection.client })
    const lock = await holder.acquire(name)
    const abandoned = deadWaiter.acquire(name).catch(() => undefined)
    await waitForWaiters(holder, name, 1)
    const pending = next.acquire(name)
    await waitForWaiters(holder, name, 2)
    await waitForShardedSubscriptions(name)
    // Simulate a process exit: the connections close, but the queue slot remains.
    await deadConnection.client.close()
    await deadConnection.dispose()
    const redis = cluster.on(await cluster.getOwner(name))
    await until(async () => (await redis.command('PUBSUB', 'SHARDCHANNELS', '__halocksmith:{gone}*')).length === 1)
    await lock.release()
    const { held } = await holder.query({ name })
    expect(held).toHaveLength(1)
    const granted = await pending
    expect(held[0]?.fencingToken).toBe(granted.fencingToken)
    await granted.release()
    await deadWaiter.close()
    await abandoned
  })
})

test('follows a promotion after the only configured node is killed', { timeout: 60_000 }, async () => {
  const [name = '', other = ''] = await cluster.getNamePerPrimary('seed')
  const seed = await cluster.getOwner(name)
  const locksmith = createLocksmith({ nodes: [`${seed.host}:${seed.port}`] })
  cleanups.push(() => locksmith.close())
  await locksmith.using(other, () => {})
  await seed.kill()
  await until(async () => (await cluster.getOwner(name).catch(() => seed)) !== seed, {
    description: 'a promotion',
    timeoutMs: FAILOVER_MS,
  })
  const lock = await locksmith.acquire(name, { waitMs: FAILOVER_MS })
  expect(await lock.release()).toEqual({ released: true })
})
