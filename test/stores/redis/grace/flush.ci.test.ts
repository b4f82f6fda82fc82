import { describe, expect, type TestContext, test } from 'vitest'
import { BareRedis } from '../../../../scripts/servers/bare-redis.mjs'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import halocksmith, { type Locksmith, type LocksmithOptions } from '../../../../src/index.js'
import { configureLibrary, LIBRARIES, preloadLibraries } from '../../../support/clients/libraries.js'
import { Fleet, LONG_LEASE, SHORT_GRACE_MS, startOwnRedis } from '../../../support/grace.js'
import { getRejection } from '../../../support/locksmiths.js'
import { HANG_MS } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** Redis is flushed, or evicts a lock. A new grant waits only until the connected processes have verified their locks. */

preloadLibraries(LIBRARIES.filter(({ name }) => ['ioredis 6', 'redis 6'].includes(name)))

/** Half of the default `graceMs`, so a call that has waited for the whole period fails. */
const BRIEFLY = { waitMs: 15_000 }
const CHANNEL = '__halocksmith:grace:0'
const EVICTION_ARGS = ['--maxmemory', '64mb', '--maxmemory-policy', 'volatile-lru']

type Connect = (server: RedisServer, context: TestContext) => Promise<LocksmithOptions>

const withLibrary =
  (id: string, options: object = {}): Connect =>
  async ({ port }, context) => {
    const client = await configureLibrary(id, options).connect(port)
    context.onTestFinished(() => client.dispose())
    return { client: client.raw } as LocksmithOptions
  }

const CONNECTIONS: Record<string, Connect> = {
  'the built-in client': async ({ url }) => ({ url }),
  'another database': async ({ url }) => ({ url: `${url}/3` }),
  'the protocol setnx': async ({ url }) => ({ url, protocol: 'setnx' }),
  ioredis: withLibrary('ioredis 6'),
  'ioredis, another database and a keyPrefix': withLibrary('ioredis 6', { db: 3, keyPrefix: 'app:' }),
  'node-redis': withLibrary('redis 6'),
  'node-redis and another database': withLibrary('redis 6', { database: 3 }),
}

/** Loses a lock immediately after its grant, and asserts that its holder is told before the next one starts. */
async function expectToldFirst(holder: Locksmith, contender: Locksmith, lose: () => Promise<unknown>): Promise<void> {
  const lock = await holder.acquire('k', LONG_LEASE)
  await lose()
  expect(await contender.using('k', BRIEFLY, () => lock.signal.aborted)).toBe(true)
}

/** Lowers the limit until the server has evicted a key. */
async function evict(server: RedisServer, key: string): Promise<void> {
  await server.command('CONFIG', 'SET', 'maxmemory', 1)
  await until(async () => (await server.command('EXISTS', key)) === 0)
  await server.command('CONFIG', 'SET', 'maxmemory', '64mb')
}

describe.concurrent('after a flush', () => {
  test.for(Object.keys(CONNECTIONS))('a holder is told first, even of its first grant, with %s', async (kind, context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, {})
    const getOptions = () => (CONNECTIONS[kind] as Connect)(server, context)
    const flush = () => server.command('FLUSHALL')
    const contender = await fleet.connect(await getOptions())

    await expectToldFirst(fleet.create(await getOptions()), contender, flush)
    await expectToldFirst(contender, fleet.create(await getOptions()), flush)
  })

  test.for(['release', 'expiry'])('a holder of the v2 API, which reads no signal, is awaited until its %s', async (end, context) => {
    const server = await startOwnRedis(context)
    const contender = await new Fleet(context, { url: server.url }).connect()
    const lock = halocksmith({ url: server.url, timeout: end === 'release' ? 600 : 8 })
    context.onTestFinished(() => lock.close({ drainMs: 0 }))
    const release = await lock('k')
    await server.command('FLUSHALL')

    const error = await getRejection(contender.tryAcquire('k'))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('flushed') })
    if (end === 'release') await expect(release()).rejects.toMatchObject({ code: 'LOCK_LOST' })
    await contender.using('k', BRIEFLY, () => {})
  })

  test('a holder of the v2 API is also awaited if its process has found the loss before', async (context) => {
    const server = await startOwnRedis(context)
    const contender = await new Fleet(context, { url: server.url }).connect()
    const lock = halocksmith({ url: server.url })
    context.onTestFinished(() => lock.close({ drainMs: 0 }))
    const held = await lock.locksmith.acquire('k', { ...LONG_LEASE, autoExtend: false })
    await server.command('FLUSHALL')
    await expect(held.extend()).rejects.toMatchObject({ code: 'LOCK_LOST' })

    expect(await getRejection(contender.tryAcquire('k'))).toMatchObject({ message: expect.stringContaining('flushed') })
    await held.release()
    await contender.using('k', BRIEFLY, () => {})
  })

  test('nobody waits, however many locksmiths are connected', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url })
    for (let count = 0; count < 40; count++) {
      const locksmith = await fleet.connect()
      await server.command('FLUSHALL')
      await locksmith.using('k', BRIEFLY, () => {})
    }
  })

  test('a lock keeps one holder while that is stopped', async (context) => {
    const server = await startOwnRedis(context)
    await new Fleet(context, { url: server.url, graceMs: SHORT_GRACE_MS }).expectOneHolder({ cause: () => server.command('FLUSHALL') })
  })

  test('a new holder waits for as long as the previous one is blocked', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url })
    const [worker, contender] = [await fleet.spawn(), await fleet.connect()]
    const { handle } = await worker.acquire({ name: 'k', options: LONG_LEASE })
    await worker.process.pause()
    await server.command('FLUSHALL')

    const started = contender.using('k', { waitMs: 25_000 }, () => process.hrtime.bigint())
    await until(() => fleet.getWarnings('GRACE_PERIOD').length > 0)
    worker.process.resume()
    expect(await started).toBeGreaterThan((await worker.waitForLoss(handle)).atNs)
    expect(fleet.getWarnings('GRACE_PERIOD')).toEqual([expect.stringMatching(/Redis was flushed .* at the latest/)])
  })

  test('a query reports the wait only after two seconds, because a first run begins with a short one', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url })
    const [worker, contender] = [await fleet.spawn(), await fleet.connect()]
    await worker.acquire({ name: 'k', options: LONG_LEASE })
    await worker.process.pause()
    const startMs = Date.now()
    await server.command('FLUSHALL')

    const acquired = contender.acquire('k', { waitMs: 25_000 })
    const observer = fleet.create()
    await until(async () => (await observer.query()).gracePeriod?.cause === 'flush', { timeoutMs: HANG_MS })
    expect(Date.now() - startMs).toBeGreaterThanOrEqual(2_000)
    worker.process.resume()
    await acquired
    expect(await observer.query()).not.toHaveProperty('gracePeriod')
  })

  test('a subscriber of a pattern is not awaited', async (context) => {
    const server = await startOwnRedis(context)
    const subscriber = await BareRedis.connect({ port: server.port })
    context.onTestFinished(() => subscriber.close())
    await subscriber.command('PSUBSCRIBE', '*')
    const fleet = new Fleet(context, { url: server.url })
    await expectToldFirst(fleet.create(), await fleet.connect(), () => server.command('FLUSHALL'))
  })

  test('a process that ends before it answers is not awaited', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url })
    const [worker, contender] = [await fleet.spawn(), await fleet.connect()]
    await worker.acquire({ name: 'k', options: LONG_LEASE })
    await worker.process.pause()
    await server.command('FLUSHALL')

    const acquired = contender.acquire('k', BRIEFLY)
    await until(() => server.command('HEXISTS', '__halocksmith:{0}:grace', 'call'))
    expect(await server.command('PUBSUB', 'NUMSUB', CHANNEL)).toEqual([CHANNEL, 2])
    await worker.process.kill()
    expect((await acquired).state).toBe('held')
  })

  test('a stopped process of another database or prefix is not awaited', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url })
    for (const options of [{ url: `${server.url}/3` }, { prefix: 'other:' }]) {
      const worker = await fleet.spawn(options)
      await worker.acquire({ name: 'k' })
      await worker.process.pause()
    }
    await expectToldFirst(fleet.create(), await fleet.connect(), () => server.command('FLUSHDB'))
  })

  test('a test suite that flushes before each test never waits', async (context) => {
    const server = await startOwnRedis(context)
    const fleet = new Fleet(context, { url: server.url })
    const [first, second] = [await fleet.connect(), await fleet.connect()]
    for (let count = 0; count < 25; count += 1) {
      await expectToldFirst(first, second, () => server.command('FLUSHALL'))
      await expectToldFirst(second, first, () => server.command('FLUSHALL'))
    }
  })
})

describe.concurrent('after an eviction', () => {
  test('a holder is told first', async (context) => {
    const server = await startOwnRedis(context, EVICTION_ARGS)
    const fleet = new Fleet(context, { url: server.url })
    await expectToldFirst(fleet.create(), await fleet.connect(), () => evict(server, '__halocksmith:{k}'))
  })

  test('a holder is told first if the record has survived', async (context) => {
    const server = await startOwnRedis(context, EVICTION_ARGS)
    const fleet = new Fleet(context, { url: server.url })
    // The server chooses what it evicts, and the effect is the same.
    await expectToldFirst(fleet.create(), await fleet.connect(), () => server.command('DEL', '__halocksmith:{k}'))
  })

  test('a lock keeps one holder if its queue has survived, and the poll of a later waiter grants it to the first', async (context) => {
    const server = await startOwnRedis(context, EVICTION_ARGS)
    const fleet = new Fleet(context, { url: server.url, graceMs: SHORT_GRACE_MS })
    // A waiter with a short lease polls more often.
    const [holder, first, later] = [await fleet.spawn(), await fleet.connect(), await fleet.connect({ ttlMs: 500 })]
    const held = await holder.acquire({ name: 'k', options: { ttlMs: SHORT_GRACE_MS, autoExtend: false } })
    await holder.process.pause()
    const starts: Promise<bigint>[] = []
    for (const waiter of [first, later]) {
      let hasStarted = false
      starts.push(waiter.using('k', { waitMs: SHORT_GRACE_MS + HANG_MS }, () => process.hrtime.bigint()).finally(() => (hasStarted = true)))
      await until(async () => hasStarted || (await server.command('ZCARD', '__halocksmith:{k}:queue')) === starts.length)
    }

    await server.command('DEL', '__halocksmith:{k}')
    for (const startedAtNs of await Promise.all(starts)) expect(Number(startedAtNs - held.atNs) / 1e6).toBeGreaterThan(held.remainingMs)
  })

  test('a lock keeps one holder while that is stopped', async (context) => {
    const server = await startOwnRedis(context, EVICTION_ARGS)
    const cause = () => server.command('DEL', '__halocksmith:{told}', '__halocksmith:{stopped}')
    await new Fleet(context, { url: server.url, graceMs: SHORT_GRACE_MS }).expectOneHolder({ cause })
  })
})

// The handoffs keep the event loop busy, so this test is not concurrent.
test('a flush ends a chain of local handoffs, also of deferred ones, before another process starts', async (context) => {
  const server = await startOwnRedis(context)
  const fleet = new Fleet(context, { url: server.url })
  const [busy, contender] = [await fleet.connect({ handOverLimit: 1_000, handOverMs: 1_000 }), await fleet.connect()]
  let [sectionCount, overlapCount] = [0, 0]
  let isContenderInside = false
  let isDone = false
  const work = async () => {
    while (!isDone) {
      const section = busy.using('k', ({ signal }) => {
        sectionCount += 1
        if (isContenderInside && !signal.aborted) overlapCount += 1
      })
      await section.catch((error) => expect(error).toMatchObject({ code: 'LOCK_LOST' }))
    }
  }
  const workers = Array.from({ length: 100 }, work)

  for (let round = 0; round < 3; round += 1) {
    const before = sectionCount
    await until(() => sectionCount > before + 100)
    await server.command('FLUSHALL')
    await contender.using('k', BRIEFLY, async () => {
      isContenderInside = true
      await server.command('PING')
      isContenderInside = false
    })
  }
  isDone = true
  await Promise.all(workers)
  expect(overlapCount).toBe(0)
})
