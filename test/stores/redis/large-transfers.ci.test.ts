import { randomUUID } from 'node:crypto'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Locksmith, LocksmithOptions } from '../../../src/index.js'
import { ONE_PER_ADAPTER, representsAdapter } from '../../support/clients/adapters.js'
import { CLUSTER_LIBRARIES, type Library, SENTINEL_LIBRARIES } from '../../support/clients/libraries.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { useCluster } from '../../support/servers/cluster.js'
import { startProxy } from '../../support/servers/proxy.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { useRedis } from '../../support/servers/redis.js'
import { useReplicaSet } from '../../support/servers/replicas.js'

/** Bursts of large results and listings. The servers apply the default output limit for subscribers to all connections. */

interface Server {
  command(...args: string[]): Promise<unknown>
}

const create = useLocksmiths()
const METADATA = { note: 'm'.repeat(4_080) }
const KEEP = { keepMs: 600_000, waitMs: 20_000 }
/** For tests that count script calls: the periodic check for lost locks is one too. */
const NO_SERVER_CHECKS = { graceMs: 0 }

const range = (length: number): number[] => Array.from({ length }, (_, i) => i)
const getResult = (i: number): string => `${i}é`.padEnd(500_000, 'x')

async function limitBuffers(servers: readonly Server[]): Promise<void> {
  for (const server of servers) {
    await server.command('CONFIG', 'SET', 'client-output-buffer-limit', 'normal 32mb 0 0 pubsub 32mb 0 0')
    await server.command('CONFIG', 'SET', 'client-query-buffer-limit', '6mb')
  }
}

async function connect<Address>(library: Library<Address>, address: Address): Promise<LocksmithOptions> {
  const { raw, dispose } = await library.connect(address)
  onTestFinished(dispose)
  return { client: raw as object }
}

async function expectResultBurst(servers: readonly Server[], options: LocksmithOptions, count = 80): Promise<void> {
  await limitBuffers(servers)
  const locksmith = create({ ...options, prefix: `${randomUUID()}:` })
  const unrelated = await locksmith.acquire('unrelated')
  await Promise.all(range(count).map((i) => locksmith.once(`job:${i}`, KEEP, () => getResult(i))))

  const results = await Promise.all(range(count).map((i) => locksmith.once(`job:${i}`, KEEP, () => 'ran again')))
  expect(range(count).filter((i) => results[i] !== getResult(i))).toEqual([])
  expect(unrelated.signal.aborted).toBe(false)
}

/** Lists a lock with 25 readers and their metadata so often at once that the replies take 42 MB. */
async function expectListingBurst(servers: readonly Server[], locksmith: Locksmith): Promise<void> {
  await limitBuffers(servers)
  await Promise.all(range(25).map(() => locksmith.readWriteLock('pool').read.acquire({ metadata: METADATA })))

  const snapshots = await Promise.all(range(400).map(() => locksmith.query({ name: 'pool' })))
  expect(snapshots.map(({ held }) => held.length)).toEqual(range(400).map(() => 25))
}

/** Caches 80 results, which exceed the reply budget if they are read at once. */
async function cacheResults(locksmith: Locksmith, options = KEEP): Promise<() => Promise<string[]>> {
  await Promise.all(range(80).map((i) => locksmith.once(`job:${i}`, options, () => getResult(i))))
  return () => Promise.all(range(80).map((i) => locksmith.once(`job:${i}`, options, () => 'ran again')))
}

describe('a single server', () => {
  const redis = useRedis()

  test('a burst of results completes', () => expectResultBurst([redis], { url: redis.url }))

  test.each(ONE_PER_ADAPTER)('a burst of results completes with $name', async (library) => {
    await expectResultBurst([redis], await connect(library, redis.port))
  })

  test('a burst of listings completes', () => expectListingBurst([redis], create({ url: redis.url })))

  test('waiters receive large results that are not cached for others', async () => {
    await limitBuffers([redis])
    const [runner, waiter] = [create({ url: redis.url }), create({ url: redis.url })]
    const waits: Promise<string>[] = []
    const allWait = () => Promise.all(range(80).map((i) => waitForWaiters(runner, `job:${i}`)))
    let barrier: Promise<unknown> | undefined
    const run = async (i: number): Promise<string> => {
      waits[i] = waiter.once(`job:${i}`, () => 'ran again')
      barrier ??= allWait()
      await barrier
      return getResult(i)
    }
    await Promise.all(range(80).map((i) => runner.once(`job:${i}`, () => run(i))))

    const results = await Promise.all(waits)
    expect(range(80).filter((i) => results[i] !== getResult(i))).toEqual([])
    expect(await runner.query()).toEqual({ held: [], pending: [] })
  })

  test.each([
    { count: 100, length: 40_000 },
    { count: 50, length: 500_000 },
    { count: 1, length: 1_000_000 },
  ])('reading $count results of $length bytes takes one call', async ({ count, length }) => {
    const locksmith = create({ url: redis.url, ...NO_SERVER_CHECKS })
    const runAll = () => Promise.all(range(count).map((i) => locksmith.once(`job:${i}`, KEEP, () => 'x'.repeat(length))))
    await runAll()
    await redis.command('CONFIG', 'RESETSTAT')
    await runAll()
    expect(await redis.command('INFO', 'commandstats')).toContain('cmdstat_evalsha:calls=1,')
  })

  test('one large result among many small ones takes no second call', async () => {
    const locksmith = create({ url: redis.url, ...NO_SERVER_CHECKS })
    const runAll = () => Promise.all(range(100).map((i) => locksmith.once(`job:${i}`, KEEP, () => 'x'.repeat(i === 0 ? 1_000_000 : 1))))
    await runAll()
    await redis.command('CONFIG', 'RESETSTAT')
    await runAll()
    expect(await redis.command('INFO', 'commandstats')).toContain('cmdstat_evalsha:calls=1,')
  })

  test('forget() does not overtake an earlier once() whose result is withheld', async () => {
    const locksmith = create({ url: redis.url })
    const readAll = await cacheResults(locksmith)

    const [results] = await Promise.all([readAll(), ...range(80).map((i) => locksmith.forget(`job:${i}`))])
    expect(range(80).filter((i) => results[i] !== getResult(i))).toEqual([])
    expect(await locksmith.once('job:79', () => 'new')).toBe('new')
  })

  test('a withheld result stays on the server for longer, but not for new claims', async () => {
    const readAll = await cacheResults(create({ url: redis.url }), { ...KEEP, keepMs: 30_000 })
    const key = '__halocksmith:{job:79}:outcome'
    const until = await redis.command('HGET', key, 'until')

    await readAll()
    expect(Number(await redis.command('PTTL', key))).toBeGreaterThan(30_000)
    expect(await redis.command('HGET', key, 'until')).toBe(until)
  })

  test('a result that takes longer to transfer than a connection may be silent is stored and read', async () => {
    const proxy = await startProxy({ port: redis.port })
    proxy.throttle(700_000)
    const locksmith = create({ url: proxy.url })
    await locksmith.once('job', KEEP, () => 'x'.repeat(1_000_000))
    expect((await locksmith.once('job', KEEP, () => 'ran again')).length).toBe(1_000_000)
  })

  test('the listing of one lock that exceeds the output buffer fails with advice', async () => {
    await limitBuffers([redis])
    const locksmith = create({ url: redis.url })
    const lock = await locksmith.acquire('crowded')
    // Stands in for the records of 9,000 holders with the largest metadata.
    const fill = "local text = string.rep('m', 4096) for i = 1, 9000 do redis.call('HSET', KEYS[1], 'filler' .. i, text) end"
    await redis.command('EVAL', fill, '1', '__halocksmith:{crowded}')

    const error = await getRejection(locksmith.query())
    expect(error.message).toMatch(/\{crowded\} take 37 MB.*client-output-buffer-limit/)
    expect(lock.signal.aborted).toBe(false)
  })
})

describe('replicas', () => {
  const servers = useReplicaSet({ replicas: 1, sentinels: 3, shared: true })

  test('a burst of results completes with minReplicas', async () => {
    const nodes = servers.set.nodes.map(({ host, port }) => `${host}:${port}`)
    await expectResultBurst([await servers.set.primary()], { nodes, minReplicas: 1 })
  })

  test('a burst of results completes with Sentinel', async () => {
    await expectResultBurst([await servers.set.primary()], { sentinels: servers.set.sentinelAddresses })
  })

  test.each(SENTINEL_LIBRARIES.filter(representsAdapter))('a burst of results completes with Sentinel and $name', async (library) => {
    await expectResultBurst([await servers.set.primary()], await connect(library, servers.set))
  })
})

describe('a Cluster', () => {
  const cluster = useCluster({ shared: true })

  test('a burst of results completes', async () => expectResultBurst(await cluster.servers.primaries(), { nodes: cluster.seeds }, 240))

  test.each(CLUSTER_LIBRARIES.filter(representsAdapter))('a burst of results completes with $name', async (library) => {
    await expectResultBurst(await cluster.servers.primaries(), await connect(library, cluster.seeds), 60)
  })

  test('a burst of listings completes', async () => expectListingBurst(await cluster.servers.primaries(), create({ nodes: cluster.seeds })))
})

test('a quorum: a burst of listings completes', async ({ skip }) => {
  const quorum = await startQuorumServers(3, skip)
  await expectListingBurst(quorum.servers, quorum.createLocksmith())
})
