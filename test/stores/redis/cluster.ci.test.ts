import { afterEach, describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { representsAdapter } from '../../support/clients/adapters.js'
import { REPRESENTATIVE_CLUSTER_LIBRARIES } from '../../support/clients/libraries.js'
import { getRejection } from '../../support/locksmiths.js'
import { useCluster } from '../../support/servers/cluster.js'
import { eventually, until } from '../../support/util/until.js'
import { startRequest } from '../../support/web-locks.js'

/** Locks on a Cluster, with each client: names in different slots, all primitives, notifications, and cleanup. */

// No node fails in these tests. The long timeout keeps a busy machine from triggering a failover.
const cluster = useCluster({ nodeTimeoutMs: 60_000 })
const cleanups: (() => Promise<unknown>)[] = []

afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close()
})

// clients/cluster-nodes.ci.test.ts covers the other versions and modes.
const LIBRARIES = REPRESENTATIVE_CLUSTER_LIBRARIES.filter((library) => library.clientId === undefined || representsAdapter(library))

describe.each(LIBRARIES)('$name', (library) => {
  const connectClient = async (): Promise<unknown> => {
    const { raw, dispose } = await library.connect(cluster.seeds)
    cleanups.push(dispose)
    return raw
  }
  const createClusterLocksmith = async (options: object = {}): Promise<Locksmith> => {
    const locksmith = createLocksmith({ client: await connectClient(), ...options })
    cleanups.push(() => locksmith.close())
    return locksmith
  }

  test('a rate limiter pools and refunds the permits of several locksmiths', async () => {
    // A new pool begins at each hundredth of the window, and would add shares if that happened during the test.
    const [name, limits] = [`api ${library.name}`, { windowMs: 360 * 86_400_000, maxCalls: 20, maxWeight: 1_000 }]
    const fleet = [await createClusterLocksmith(), await createClusterLocksmith()] as const
    const call = (locksmith: Locksmith) =>
      createRateLimiter(locksmith, name, limits).tryUsing({ weight: 100, actualWeight: () => 7 }, () => {})
    for (let round = 0; round < 11; round++) await Promise.all(fleet.map(call))
    expect(await createRateLimiter(fleet[0], name, limits).status()).toMatchObject({ calls: 20, weight: 140 })
    for (const kind of ['calls', 'weight']) expect(await fleet[0].forceRelease(`${name}:${kind}`)).toBeLessThanOrEqual(2)
  })

  test('Web Locks are granted in order, and a holder is notified when its lock is stolen', async () => {
    // The nodes of a new Cluster may reconnect and lose a notification. The first renewal then detects the loss, after a third of the
    // lease.
    const ttlMs = 15_000
    const [first, second] = [(await createClusterLocksmith({ ttlMs })).locks, (await createClusterLocksmith({ ttlMs })).locks]
    const notifiedAfterMs: number[] = []
    for (const name of await cluster.getNamePerPrimary()) {
      const victim = startRequest(first, name)
      await victim.granted
      const order: number[] = []
      const rest = [first, second, first].map(async (locks, n) => {
        await locks.request(name, () => void order.push(n))
      })
      expect((await second.query()).pending.filter((info) => info.name === name).length).toBeGreaterThanOrEqual(1)
      const thief = startRequest(second, name, { steal: true })
      await thief.granted
      const stolenAtMs = performance.now()
      expect(await victim.done.catch((error) => error)).toMatchObject({ name: 'AbortError' })
      notifiedAfterMs.push(performance.now() - stolenAtMs)
      expect(order).toEqual([])
      thief.end()
      await Promise.all(rest)
      expect(order.filter((n) => n !== 1)).toEqual([0, 2])
    }
    expect(Math.min(...notifiedAfterMs), 'the holder was notified before its first renewal').toBeLessThan(ttlMs / 4)
  })

  test('locks names in different slots exclusively, with increasing tokens', async () => {
    const names = await cluster.getNamePerPrimary()
    expect(names).toHaveLength(3)
    const locksmiths = [await createClusterLocksmith({ handOverLimit: 0 }), await createClusterLocksmith({ handOverLimit: 0 })]
    const heldNames = new Set<string>()
    const tokens = new Map<string, number>()
    let acquisitions = 0
    const runCallback = (locksmith: Locksmith, name: string): Promise<void> =>
      locksmith.using(name, async (lock) => {
        expect(heldNames.has(name)).toBe(false)
        heldNames.add(name)
        expect(lock.fencingToken).toBeGreaterThan(tokens.get(name) ?? 0)
        tokens.set(name, lock.fencingToken)
        acquisitions += 1
        await Promise.resolve()
        heldNames.delete(name)
      })
    const claims = Array.from({ length: 8 }, () => names.flatMap((name) => locksmiths.map((locksmith) => runCallback(locksmith, name))))
    await Promise.all(claims.flat())
    expect(acquisitions).toBe(48)
    for (const locksmith of locksmiths) await locksmith.close()
    await cluster.expectOnlyTokens()
  })

  test('supports every primitive, multi-name locks, tryAcquire and query', async () => {
    const locksmith = await createClusterLocksmith()
    const names = await cluster.getNamePerPrimary('many')
    const semaphore = locksmith.semaphore('permits', 2)
    const permits = [await semaphore.acquire(), await semaphore.acquire()]
    expect(await semaphore.tryAcquire()).toBeNull()
    const rw = locksmith.readWriteLock('rw')
    const reader = await rw.read.acquire()
    expect(await rw.write.tryAcquire()).toBeNull()
    const multiLock = await locksmith.acquire(names)
    expect(await locksmith.tryAcquire(names[1] as string)).toBeNull()
    const { held } = await locksmith.query()
    expect(new Set(held.map(({ name }) => name))).toEqual(new Set([...names, 'permits', 'rw']))
    for (const lock of [...permits, reader, multiLock]) await lock.release()
    expect(await locksmith.query()).toEqual({ held: [], pending: [] })
    await locksmith.close()
    await cluster.expectOnlyTokens()
  })

  test('minReplicas counts only the replica of the primary that has the lock', async () => {
    const locksmith = await createClusterLocksmith({ minReplicas: 1 })
    for (const name of await cluster.getNamePerPrimary('replicated')) {
      // On a busy machine, a running replica can be late too.
      await eventually(() => locksmith.using(name, () => {}), { timeoutMs: 20_000 })
      const [, , [[, port]]]: [string, number, [[string, string]]] = await (await cluster.getOwner(name)).command('ROLE')
      const replica = cluster.servers.nodes.find((node) => node.port === Number(port))!
      await replica.pause()
      const error = await getRejection(locksmith.acquire(name, { ttlMs: 3_000 }))
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('only 0 of the 1 replicas') })
      replica.resume()
    }
  })

  test('a long wait is woken by SPUBLISH, without polling', async () => {
    const [holder, waiter] = [await createClusterLocksmith(), await createClusterLocksmith()]
    const lock = await holder.acquire('long')
    const waiting = waiter.acquire('long')
    const redis = cluster.on(await cluster.getOwner('long'))
    await until(async () => (await redis.command('PUBSUB', 'SHARDCHANNELS', '__halocksmith:{long}:inbox:*')).length === 1, {
      description: 'the session has subscribed to the sharded channel',
    })
    // The waiter's record in the queue marks it for sharded notification.
    await eventually(async () => expect(String(await redis.command('HVALS', '__halocksmith:{long}:waiters'))).toMatch(/ s\w+ /))
    const { calls } = await cluster.countCommands(async () => {
      await lock.release()
      await (await waiting).release()
    })
    expect(calls.spublish).toBe(1)
    expect(calls.publish).toBeUndefined()
    expect((calls.evalsha ?? 0) + (calls.eval ?? 0)).toBeLessThanOrEqual(4)
  })

  test('close() closes all connections that the locksmith opened', async () => {
    const before = (await cluster.clientList()).length
    const locksmith = createLocksmith({ client: await connectClient() })
    const lock = await locksmith.acquire('left')
    const other = await createClusterLocksmith()
    const waiting = other.acquire('left', { waitMs: 5_000 })
    // A request fails immediately if the library is still connecting to its node.
    await eventually(async () => expect((await other.query({ name: 'left' })).pending).toHaveLength(1))
    await lock.release()
    await (await waiting).release()
    await other.close()
    await locksmith.close()
    for (const close of cleanups.splice(0)) await close()
    await until(async () => (await cluster.clientList()).length <= before, {
      description: 'the connection count is back to its previous value',
    })
  })
})
