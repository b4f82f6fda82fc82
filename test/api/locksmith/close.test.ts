import { describe, expect, inject, test } from 'vitest'
import { startRedis } from '../../../scripts/servers/redis-server.mjs'
import { createLocksmith } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { connectNodeRedis } from '../../support/clients/libraries.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

describeEachStore((store) => {
  const { create, redis } = store

  describe('close', () => {
    test('rejects waiters with LOCK_CLOSED and removes them from the queue', async () => {
      const [a, b] = [create(), create()]
      await a.acquire('k')
      const waiting = [getRejection(b.acquire('k')), getRejection(b.acquire(['j', 'k'])), getRejection(b.using('k', () => {}))]
      await waitForWaiters(b, 'k', 3)
      await b.close()
      for (const error of await Promise.all(waiting)) expect(error).toMatchObject({ code: 'LOCK_CLOSED', key: 'k' })
      const { held, pending } = await a.query()
      expect([held.map(({ name }) => name), pending]).toEqual([['k'], []])
    })

    test('releases held locks, so that the next waiter acquires immediately', async () => {
      const [a, b] = [create(), create()]
      const locks = [await a.acquire('k'), await a.semaphore('s', 2).acquire({ permits: 2 }), await a.acquire(['x', 'y'])]
      const next = b.acquire('k')
      await waitForWaiters(b, 'k')
      await a.close()
      expect(locks.map(({ state }) => state)).toEqual(['released', 'released', 'released'])
      await (await next).release()
      await store.expectNoLocks()
    })

    test('rejects later calls without sending a command', async () => {
      const locksmith = create()
      const lock = await locksmith.acquire('k')
      const serialized = lock.serialize()
      const mutex = locksmith.mutex('k')
      await locksmith.close()
      const { total } = await store.countRequests(async () => {
        const errors = [
          await getRejection(locksmith.acquire('k')),
          await getRejection(locksmith.acquire(['k', 'l'])),
          await getRejection(locksmith.tryAcquire('k')),
          await getRejection(locksmith.using('k', () => {})),
          await getRejection(mutex.acquire()),
          await getRejection(locksmith.semaphore('k', 2).tryAcquire()),
          await getRejection(locksmith.query()),
          await getRejection(locksmith.forceRelease('k')),
          await getRejection(locksmith.restore(serialized)),
        ]
        for (const error of errors) expect(error).toMatchObject({ code: 'LOCK_CLOSED' })
      })
      expect(total).toBe(0)
    })

    test('is idempotent, whether called concurrently or later', async () => {
      const locksmith = create()
      await locksmith.acquire('k')
      await Promise.all([locksmith.close(), locksmith.close()])
      await locksmith.close()
      await locksmith[Symbol.asyncDispose]()
      await store.expectNoLocks()
    })

    if (store.countConnections)
      test('opens no connection if the locksmith was never used', async () => {
        await create().close()
        await create({ nodes: ['127.0.0.1:1'] }).close()
        await until(async () => !(await store.countConnections?.()), { description: 'no connection is open' })
      })

    if (store.countConnections)
      test('closes the connections that it opened', async () => {
        const locksmith = create()
        await locksmith.acquire('k')
        expect(await store.countConnections?.()).toBeGreaterThan(0)
        await locksmith.close()
        await until(async () => !(await store.countConnections?.()), { description: 'all connections are closed' })
      })

    test('succeeds concurrently with a release', async () => {
      const locksmith = create()
      const lock = await locksmith.acquire('k')
      const [result] = await Promise.all([lock.release(), locksmith.close()])
      expect(result).toEqual({ released: true })
      await store.expectNoLocks()
    })

    // On MongoDB, each round starts a worker thread and loads the driver, which takes about a second.
    test('leaves no holder when it races with a grant', { timeout: 240_000 }, async () => {
      const other = create()
      await other.using('k', () => {})
      for (let round = 0; round < 40; round++) {
        const locksmith = create()
        await locksmith.using('warm-up', () => {})
        const acquiring = locksmith.acquire('k').catch((error) => error)
        for (let ticks = round % 10; ticks > 0; ticks--) await new Promise((resolve) => setImmediate(resolve))
        await locksmith.close()
        const result = await acquiring
        expect(result.code ?? result.state).toMatch(/^(LOCK_CLOSED|released)$/)
        expect(await other.query({ name: 'k' })).toEqual({ held: [], pending: [] })
      }
    })

    test('rejects pending calls while the locksmith is connecting', async () => {
      const locksmith = create()
      const acquiring = getRejection(locksmith.acquire('k'))
      await locksmith.close()
      expect(await acquiring).toMatchObject({ code: 'LOCK_CLOSED', key: 'k' })
      await until(async () => !(await store.countConnections?.()), { description: 'all connections are closed' })
    })
  })

  if (redis)
    describe('an external client', () => {
      test('stays unchanged and usable after close(), and the subscription is removed', async () => {
        const client = await connectNodeRedis('redis-6', { socket: { host: redis.host, port: redis.port } })
        // Count only the client's own events, not the library's symbol.
        const listeners = () =>
          client.eventNames().flatMap((name: unknown) => (typeof name === 'string' ? [name, client.listenerCount(name)] : []))
        const before = listeners()
        const locksmith = create({ client })
        const waiter = create({ client })
        const lock = await locksmith.acquire('k')
        const next = waiter.acquire('k')
        await waitForWaiters(locksmith, 'k')
        await until(async () => (await redis.command('PUBSUB', 'CHANNELS', '*inbox*')).length === 2, {
          description: 'both locksmiths have subscribed',
        })
        await lock.release()
        await (await next).release()
        await locksmith.close()
        await waiter.close()
        await until(async () => (await redis.command('PUBSUB', 'CHANNELS', '*')).length === 0, { description: 'no subscription is left' })
        await until(async () => (await redis.clientList()).length === 1, { description: 'only the external client is connected' })
        expect(client.isReady).toBe(true)
        expect(listeners()).toEqual(before)
        expect(await client.ping()).toBe('PONG')
        client.destroy()
      })

      test.each([
        ['redis-3', (module: any) => module.createClient(redis.port, redis.host)],
        ['redis-07', (module: any) => module.createClient(redis.port, redis.host)],
      ])('%s: completes a release that runs concurrently with close()', async (name, createClient) => {
        const { createRequire } = await import('node:module')
        const client = createClient(createRequire(import.meta.url)(name))
        client.on('error', () => {})
        await new Promise((resolve) => client.once('ready', resolve))
        const locksmith = create({ client })
        const lock = await locksmith.acquire('k')
        const [result] = await Promise.all([lock.release(), locksmith.close()])
        expect(result).toEqual({ released: true })
        await store.expectNoLocks()
        client.end(false)
      })
    })
})

test('does not close an external store', async () => {
  const store = new MemoryStore()
  const [a, b] = [createLocksmith({ store }), createLocksmith({ store })]
  await a.acquire('k')
  await a.close()
  expect((await b.acquire('k')).state).toBe('held')
  expect(await getRejection(a.forceRelease('k'))).toMatchObject({ code: 'LOCK_CLOSED' })
  expect((await b.query()).held).toHaveLength(1)
  await b.close()
  await store.close()
})

test('closes and rejects waiters while the server is unreachable', async ({ skip }) => {
  const redis = inject('redisProgram')
  if (redis.path === null) return skip(redis.reason)
  const server = await startRedis({ redis })
  const locksmith = createLocksmith({ url: server.url })
  await locksmith.acquire('k')
  const waiting = getRejection(locksmith.acquire('k'))
  await server.stop()
  await locksmith.close()
  expect(await waiting).toMatchObject({ code: 'LOCK_CLOSED' })
})
