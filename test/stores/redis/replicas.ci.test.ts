import { createRequire } from 'node:module'
import { afterEach, describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { connectNodeRedis, type RawClient } from '../../support/clients/libraries.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { withModeOptions } from '../../support/mode.mjs'
import { stopPolling } from '../../support/processes/polling.js'
import { TestRedis } from '../../support/servers/redis.js'
import { useReplicaSet } from '../../support/servers/replicas.js'
import { until } from '../../support/util/until.js'

/** `minReplicas` on a primary with two replicas: a grant counts once enough replicas acknowledge it, and is released otherwise. */

const servers = useReplicaSet({ replicas: 2 })
const require = createRequire(import.meta.url)
const cleanups: (() => Promise<unknown>)[] = []

afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close()
})

/** Waits for the primary: a server that is slow to report its role is not recognized as one. */
const waitForPrimary = () => servers.set.whenPrimary()

async function open(options: LocksmithOptions = {}): Promise<Locksmith> {
  const source = options.client === undefined ? { nodes: [(await waitForPrimary()).port] } : {}
  const locksmith = createLocksmith(withModeOptions({ ...source, ...options }))
  cleanups.push(() => locksmith.close())
  return locksmith
}

/** Returns a test connection for inspecting the primary. */
async function inspectPrimary(): Promise<TestRedis> {
  const redis = new TestRedis()
  redis.server = await waitForPrimary()
  return redis
}

const CLIENTS: Record<string, (port: number) => Promise<[RawClient, () => unknown]>> = {
  'ioredis 6': (port) => ioredis('ioredis-6', port),
  'ioredis 5, auto-pipelining': (port) => ioredis('ioredis-5', port, { enableAutoPipelining: true }),
  iovalkey: (port) => ioredis('iovalkey', port),
  'redis 6': (port) => redisClient('redis-6', port),
  'redis 4': (port) => redisClient('redis-4', port),
  'redis 3': async (port) => {
    const client = require('redis-3').createClient(port, '127.0.0.1')
    return [client, () => client.end(false)]
  },
}

async function ioredis(module: string, port: number, options: object = {}): Promise<[RawClient, () => unknown]> {
  const client = new (require(module).Redis)({ port, host: '127.0.0.1', ...options })
  return [client, () => client.disconnect()]
}

async function redisClient(module: string, port: number): Promise<[RawClient, () => unknown]> {
  const client = await connectNodeRedis(module, { socket: { host: '127.0.0.1', port } })
  return [client, () => client.disconnect()]
}

/**
 * Returns the options that connect to the primary through the named client. A name that is not in `CLIENTS` selects the built-in client.
 */
async function optionsVia(via: string): Promise<LocksmithOptions> {
  const connect = CLIENTS[via]
  if (connect === undefined) return {}
  const [client, end] = await connect((await waitForPrimary()).port)
  cleanups.push(async () => end())
  return { client }
}

/**
 * Makes a locksmith subscribe, which `once()` does before its request. A subscription after the first grant would verify the locks that are
 * held at that moment, with a WAIT of its own.
 */
async function subscribe(locksmith: Locksmith): Promise<void> {
  await locksmith.once('warm-up', { minReplicas: 0 }, () => {})
}

async function pauseReplicas(count: number): Promise<void> {
  const primary = await waitForPrimary()
  const replicas = servers.set.nodes.filter((node) => node !== primary)
  await Promise.all(replicas.slice(0, count).map((replica) => replica.pause()))
}

async function resumeAll(): Promise<void> {
  for (const node of servers.set.nodes) node.resume()
}

describe.for(['the built-in client', ...Object.keys(CLIENTS)])('%s', (via) => {
  test('grants the lock when enough replicas acknowledge, even if the script is not cached yet', async () => {
    const locksmith = await open({ ...(await optionsVia(via)), minReplicas: 2 })
    const redis = await inspectPrimary()
    await subscribe(locksmith)
    await redis.command('SCRIPT', 'FLUSH')
    const { calls } = await redis.countCommands(async () => {
      const lock = await locksmith.acquire('a')
      expect(lock.state).toBe('held')
      await lock.extend()
      await lock.release()
    })
    expect(calls.wait).toBe(2)
    await redis.expectOnlyTokens()
  })

  test('releases the grant when too few replicas acknowledge, and reports how many did', async () => {
    const locksmith = await open(await optionsVia(via))
    await pauseReplicas(1)
    const error = await getRejection(locksmith.acquire('a', { minReplicas: 2, ttlMs: 3_000 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'a' })
    expect(error.message).toBe(
      'Failed to acquire lock "a": only 1 of the 2 replicas required by minReplicas acknowledged the lock within 500 ms, so it was released',
    )
    const lock = await locksmith.acquire('a', { minReplicas: 1 })
    await lock.release()
    await (await inspectPrimary()).expectOnlyTokens()
  })
})

test('waits for a primary that is temporarily a replica, as without minReplicas', async () => {
  const primary = await waitForPrimary()
  const [replica] = servers.set.nodes.filter((node) => node !== primary)
  const locksmith = await open({ minReplicas: 1 })
  await (await locksmith.acquire('a')).release()
  await primary.command('REPLICAOF', '127.0.0.1', replica!.port)
  const waiting = locksmith.acquire('a', { waitMs: 15_000 })
  const attempt = await getRejection(locksmith.tryAcquire('b'))
  expect(attempt).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('READONLY') })
  await primary.command('REPLICAOF', 'NO', 'ONE')
  await (await waiting).release()
})

describe('tryAcquire and multi-name locks', () => {
  test('tryAcquire rejects when too few replicas acknowledge, and leaves no state', async () => {
    const locksmith = await open({ minReplicas: 2 })
    await pauseReplicas(2)
    const error = await getRejection(locksmith.tryAcquire('a', { ttlMs: 400 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('only 0 of the 2 replicas') })
    expect(error.message).toContain('within 63 ms')
    await (await inspectPrimary()).expectOnlyTokens()
  })

  test('a failed multi-name acquire keeps none of its names', async () => {
    const locksmith = await open()
    const redis = await inspectPrimary()
    await pauseReplicas(1)
    const options = { minReplicas: 2, ttlMs: 1_000 }
    expect(await getRejection(locksmith.acquire(['a', 'b'], options))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    await redis.expectOnlyTokens()
  })

  test('tryAcquire returns null for a busy lock', async () => {
    const [holder, other] = [await open(), await open({ minReplicas: 2 })]
    const lock = await holder.acquire('a')
    expect(await other.tryAcquire('a')).toBeNull()
    await lock.release()
  })

  test('acquire works after the script cache was flushed', async () => {
    const locksmith = await open({ minReplicas: 2 })
    await (await locksmith.acquire('a')).release()
    await (await inspectPrimary()).command('SCRIPT', 'FLUSH')
    const lock = await locksmith.acquire('a')
    expect((await lock.release()).released).toBe(true)
  })
})

describe('a waiter', () => {
  test('acquires the lock only after the replicas acknowledge', async () => {
    // A poll would have a WAIT of its own.
    await stopPolling()
    const [holder, waiter] = [await open(), await open({ minReplicas: 2 })]
    const redis = await inspectPrimary()
    const lock = await holder.acquire('a')
    const waiting = waiter.acquire('a')
    await waitForWaiters(holder, 'a')
    // The request to join the queue has its own WAIT, which the server counts when it returns. This query follows it on that connection.
    await waiter.query({ name: 'a' })
    const { calls, result } = await redis.countCommands(async () => {
      await lock.release()
      return waiting
    })
    expect(calls.wait).toBe(1)
    expect(result.fencingToken).toBeGreaterThan(lock.fencingToken)
    // The full lease, not just the claim window.
    expect(result.remainingMs).toBeGreaterThan(20_000)
    await result.release()
  })

  test('fails when too few replicas acknowledge, and the next waiter acquires the lock', async () => {
    const [holder, first, second] = [await open(), await open({ minReplicas: 2 }), await open()]
    const lock = await holder.acquire('a')
    const rejected = getRejection(first.acquire('a'))
    await waitForWaiters(holder, 'a')
    const waiting = second.acquire('a')
    await waitForWaiters(holder, 'a', 2)
    await pauseReplicas(1)
    await lock.release()
    expect(await rejected).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('only 1 of the 2') })
    const next = await waiting
    await next.release()
    await (await inspectPrimary()).expectOnlyTokens()
  })

  test('shares neither its queue slot nor its grant with claims that have a different minReplicas', async () => {
    const locksmith = await open()
    const redis = await inspectPrimary()
    const lock = await locksmith.acquire('a', { minReplicas: 1 })
    const { calls } = await redis.countCommands(async () => {
      const claims = [1, 1, 2, 0].map((minReplicas) => locksmith.acquire('a', { minReplicas }).then((held) => held.release()))
      await lock.release()
      await Promise.all(claims)
    })
    // The lock is handed off to claims with the same minReplicas, and granted anew to the claims with 2 and 0.
    expect(calls.wait).toBeGreaterThanOrEqual(1)
    await redis.expectOnlyTokens()
  })
})

describe('a held lock', () => {
  test('is unknown while too few replicas acknowledge its renewal', async () => {
    const locksmith = await open({ minReplicas: 1 })
    const lock = await locksmith.acquire('a', { ttlMs: 5_000 })
    await pauseReplicas(2)
    await until(() => lock.state === 'unknown', { description: 'the lock is unknown' })
    const error = await getRejection(lock.extend())
    expect(error.message).toContain('only 0 of the 1 replicas required by minReplicas acknowledged the renewal')
    await resumeAll()
    await until(() => lock.state === 'held', { description: 'the lock is held again' })
    expect((await lock.release()).released).toBe(true)
  })

  test('is lost when its lease expires without an acknowledged renewal', async () => {
    const locksmith = await open({ minReplicas: 1 })
    const lock = await locksmith.acquire('a', { ttlMs: 2_000 })
    await pauseReplicas(2)
    await until(() => lock.signal.aborted, { description: 'the signal aborts' })
    expect(lock.state).toBe('lost')
    expect(lock.signal.reason.message).toContain('no renewal succeeded')
    expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
    await resumeAll()
    await (await inspectPrimary()).expectOnlyTokens()
  })

  test('keeps its minReplicas when it is serialized and restored', async () => {
    const [locksmith, other] = [await open(), await open()]
    await Promise.all([locksmith, other].map(subscribe))
    const serialized = (await locksmith.acquire('a', { minReplicas: 1 })).serialize()
    const { result, calls } = await (await inspectPrimary()).countCommands(() => other.restore(serialized))
    expect(calls.wait).toBe(1)
    await result.release()
  })
})

test('a promoted replica has the grant', async () => {
  const locksmith = await open({ minReplicas: 2 })
  const oldPrimary = await waitForPrimary()
  const [, next] = servers.set.nodes.filter((node) => node !== oldPrimary)
  const lock = await locksmith.acquire('a', { ttlMs: 20_000 })
  await oldPrimary.kill()
  await servers.set.promote(next as NonNullable<typeof next>)
  const other = await open()
  const { held } = await other.query({ name: 'a' })
  expect(held).toMatchObject([{ fencingToken: lock.fencingToken }])
  expect(await other.tryAcquire('a')).toBeNull()
  await other.forceRelease('a')
})

test('claims without minReplicas do not wait for replicas', async () => {
  const locksmith = await open()
  const redis = await inspectPrimary()
  await pauseReplicas(2)
  await redis.countCommands(() => locksmith.acquire('warm').then((lock) => lock.release()))
  const order: string[] = []
  const slow = getRejection(locksmith.acquire('a', { minReplicas: 1 })).then(() => order.push('with'))
  const quick = locksmith.acquire('b').then((lock) => {
    order.push('without')
    return lock.release()
  })
  await Promise.all([slow, quick])
  expect(order).toEqual(['without', 'with'])
  await redis.expectOnlyTokens()
})

test('with unreachable replicas, many claims all fail within one WAIT timeout', async () => {
  const locksmith = await open({ minReplicas: 1, batchLimit: 100 })
  await (await locksmith.acquire('warm')).release()
  await pauseReplicas(2)
  const errors = await Promise.all(Array.from({ length: 40 }, (_, i) => getRejection(locksmith.acquire(`a${i}`))))
  for (const error of errors) expect(error.message).toContain('only 0 of the 1')
  await (await inspectPrimary()).expectOnlyTokens()
})

test('a store without replicas rejects minReplicas', async () => {
  const locksmith = createLocksmith({ store: new MemoryStore(), minReplicas: 1 })
  const error = await getRejection(locksmith.acquire('a'))
  expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'minReplicas' })
  expect(error.message).toBe('minReplicas must be 0: only a Redis primary can wait for its replicas; got 1')
  await locksmith.close()
})
