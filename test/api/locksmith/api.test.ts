import { isDeepStrictEqual } from 'node:util'
import { describe, expect, test } from 'vitest'
import { LockTimeoutError } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { collectEvents, getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { NO_HANDOFF } from '../../support/mode.mjs'
import { useWaitsAfterReply } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** Acquiring, waiting and querying, with two locksmiths that simulate two processes. */

useWaitsAfterReply()

describeEachStore((store) => {
  const { create, redis } = store

  /**
   * Creates two connected locksmiths and loads the script on the server. Neither sends background requests: the first has already subscribed,
   * because `once` waits for the subscription, and the second has never held a lock.
   */
  async function createPair() {
    const pair = [create({ name: 'first' }), create({ name: 'second' })] as const
    await pair[0].once('warm-up', () => {})
    await pair[1].query()
    return pair
  }

  describe('a lock', () => {
    test('is granted exclusively, in request order, with increasing fencing tokens', async () => {
      const [a, b] = [create(NO_HANDOFF), create(NO_HANDOFF)]
      const first = await a.acquire('k')
      const order: string[] = []
      const acquireAndRelease = async (label: string, locksmith: typeof a) => {
        const lock = await locksmith.acquire('k')
        order.push(label)
        const { fencingToken } = lock
        await lock.release()
        return fencingToken
      }
      const tokens: Promise<number>[] = []
      for (const [i, locksmith] of [b, a, b].entries()) {
        tokens.push(acquireAndRelease(`${i}`, locksmith))
        await waitForWaiters(a, 'k', i + 1)
      }
      expect(order).toEqual([])
      await first.release()
      const allTokens = [first.fencingToken, ...(await Promise.all(tokens))]
      expect(order).toEqual(['0', '1', '2'])
      expect(allTokens).toEqual([...new Set(allTokens)].sort((x, y) => x - y))
      await store.expectNoLocks()
    })

    test('exposes its name, state, fencing token, remaining time and signal', async () => {
      const lock = await create().acquire('k', { ttlMs: 60_000 })
      expect(lock).toMatchObject({ name: 'k', names: ['k'], state: 'held' })
      expect(Number.isSafeInteger(lock.fencingToken)).toBe(true)
      expect(lock.remainingMs).toBeGreaterThan(50_000)
      if (store.scope === 'machine') expect(lock.remainingMs).toBe(Number.POSITIVE_INFINITY)
      else expect(lock.remainingMs).toBeLessThanOrEqual(60_000)
      expect(lock.signal.aborted).toBe(false)
      lock.assertHeld()
    })

    test('is released by Symbol.asyncDispose, as with `await using`', async () => {
      const locksmith = create()
      const lock = await locksmith.acquire('k')
      await lock[Symbol.asyncDispose]()
      expect(lock.state).toBe('released')
      expect(await locksmith.tryAcquire('k')).not.toBeNull()
    })
  })

  describe('a single attempt', () => {
    // A rejection names the current holder, which takes one more command.
    test.each([
      ['tryAcquire', 1],
      ['acquire', 2],
    ] as const)('%s on a busy lock sends %i command(s) and leaves no waiter', async (method, commands) => {
      const [a, b] = await createPair()
      await a.acquire('k')
      // The first request of a locksmith is sent together with a check of the server.
      await b.tryAcquire('k')
      const { total, result } = await store.countRequests(() =>
        method === 'tryAcquire' ? b.tryAcquire('k') : getRejection(b.acquire('k', { waitMs: 0 })),
      )
      expect(total).toBe(commands)
      if (redis) expect(await redis.command('PUBSUB', 'CHANNELS', '*inbox*')).toHaveLength(1)
      if (method === 'tryAcquire') expect(result).toBeNull()
      else
        expect(result).toMatchObject({
          code: 'LOCK_TIMEOUT',
          key: 'k',
          message: expect.stringContaining('Failed to acquire lock "k" within 0 ms'),
        })
      const { held, pending } = await b.query({ name: 'k' })
      expect([held.length, pending.length]).toEqual([1, 0])
    })

    test('on a free lock sends one command', async () => {
      const [a] = await createPair()
      const { total, result } = await store.countRequests(() => a.tryAcquire('k', { waitMs: 5_000 }))
      expect(total).toBe(1)
      expect(result?.state).toBe('held')
    })

    test('does not overtake a waiter', async () => {
      const [a, b] = await createPair()
      const lock = await a.acquire('k')
      const waiting = b.acquire('k')
      await waitForWaiters(a, 'k')
      expect(await a.tryAcquire('k')).toBeNull()
      await lock.release()
      await (await waiting).release()
      expect(await a.tryAcquire('k')).not.toBeNull()
    })
  })

  describe('waiting', () => {
    test('rejects with LOCK_TIMEOUT when waitMs elapses, and leaves the queue', async () => {
      const [a, b] = await createPair()
      await a.acquire('k')
      const startMs = performance.now()
      const error = await getRejection(b.acquire('k', { waitMs: 500 }))
      expect(error).toBeInstanceOf(LockTimeoutError)
      expect(error).toMatchObject({
        code: 'LOCK_TIMEOUT',
        key: 'k',
        message: expect.stringContaining('Failed to acquire lock "k" within 500 ms'),
      })
      expect(performance.now() - startMs).toBeGreaterThanOrEqual(499)
      await waitForWaiters(a, 'k', 0)
    })

    test('is unlimited by default, and takes waitMs from the locksmith, the mutex or the call', async () => {
      const store = new MemoryStore()
      await create({ store }).acquire('k')
      const waitedMs = async (acquiring: Promise<unknown>) => /within (\d+) ms/.exec((await getRejection(acquiring)).message)?.[1]
      const withTimeout = create({ store, waitMs: 40 })
      expect(await waitedMs(withTimeout.acquire('k'))).toBe('40')
      expect(await waitedMs(withTimeout.mutex('k', { waitMs: 20 }).acquire())).toBe('20')
      expect(await waitedMs(withTimeout.mutex('k', { waitMs: 20 }).acquire({ waitMs: 10 }))).toBe('10')
      const withoutTimeout = getRejection(create({ store }).acquire('k', { signal: AbortSignal.timeout(100) }))
      expect(await withoutTimeout).toMatchObject({ name: 'TimeoutError' })
    })

    test('publishes events on the diagnostics channels', async () => {
      const [a, b] = await createPair()
      const lock = await a.acquire('k')
      const waiting = await collectEvents('halocksmith:waiting', async () => {
        const acquiring = b.acquire('k')
        await waitForWaiters(a, 'k')
        const granted = await collectEvents('halocksmith:granted', async () => {
          await lock.release()
          await acquiring
        })
        const { fencingToken } = await acquiring
        expect(granted).toMatchObject([{ name: 'k', fencingToken }])
        expect(granted[0]?.waitedMs).toBeGreaterThan(0)
        const released = await collectEvents('halocksmith:released', async () => (await acquiring).release())
        expect(released).toMatchObject([{ name: 'k', fencingToken, released: true }])
      })
      expect(waiting).toMatchObject([{ name: 'k' }])
    })

    test('sends no requests while the lock does not change', async () => {
      const [a, b] = await createPair()
      const lock = await a.acquire('k')
      const requestedAtMs = performance.now()
      const waiting = b.acquire('k')
      await waitForWaiters(a, 'k')
      // Acquire and release another lock meanwhile. These four commands are not the waiter's.
      const { total } = await store.countRequests(async () => {
        for (let i = 0; i < 2; i++) await a.using('other', () => {})
      })
      // The waiter polls every two seconds, or every 250 ms on `records`, which matters only if the test took that long.
      const minPollIntervalMs = store.name === 'records' ? 200 : 1_500
      expect(total).toBeLessThanOrEqual(4 + Math.floor((performance.now() - requestedAtMs) / minPollIntervalMs))
      await lock.release()
      await waiting
    })
  })

  describe('query', () => {
    test('returns holders and waiters with all their details', async () => {
      const [a, b] = await createPair()
      const lock = await a.acquire('k', { ttlMs: 60_000, metadata: { job: 'import', html: '<b>' } })
      const waiting = b.acquire('k', { priority: -3, metadata: {} })
      await waitForWaiters(a, 'k')
      const { held, pending } = await b.query({ name: 'k' })
      expect(held).toEqual([
        {
          name: 'k',
          mode: 'exclusive',
          permits: 1,
          limit: 1,
          clientId: expect.stringMatching(/^[\w-]{16}$/),
          label: 'first',
          host: expect.any(String),
          pid: process.pid,
          metadata: { job: 'import', html: '<b>' },
          fencingToken: lock.fencingToken,
          heldMs: expect.any(Number),
          expiresInMs: expect.any(Number),
        },
      ])
      expect(held[0]?.expiresInMs).toBeGreaterThan(50_000)
      expect(held[0]?.heldMs).toBeLessThan(5_000)
      expect(pending).toMatchObject([{ name: 'k', mode: 'exclusive', label: 'second', position: 1, priority: -3, metadata: {} }])
      expect(pending[0]?.clientId).not.toBe(held[0]?.clientId)
      await lock.release()
      await waiting
    })

    test('reports one client id per locksmith, and does not reveal the secret session id', async () => {
      const [a, b] = await createPair()
      const locks = [await a.acquire('k1'), await a.semaphore('k2', 3).acquire({ permits: 2 })]
      const waiting = a.acquire('k1')
      await waitForWaiters(a, 'k1')
      const { held, pending } = await b.query()
      expect(new Set([...held, ...pending].map(({ clientId }) => clientId)).size).toBe(1)
      const session = JSON.parse(locks[0]!.serialize()).locks[0].id.split('.')[0]
      expect(session).toMatch(/^[\w-]{22}$/)
      expect(JSON.stringify({ held, pending })).not.toContain(session)
      for (const lock of locks) await lock.release()
      await waiting
    })

    test('returns all locks, or filters by name or prefix', async () => {
      const [a, b] = await createPair()
      for (const name of ['orders/1', 'orders/2', 'users/1']) await a.acquire(name)
      const names = async (filter?: object) => (await b.query(filter)).held.map(({ name }) => name).sort()
      expect(await names()).toEqual(['orders/1', 'orders/2', 'users/1'])
      expect(await names({ prefix: 'orders/' })).toEqual(['orders/1', 'orders/2'])
      expect(await names({ prefix: '' })).toHaveLength(3)
      expect(await names({ name: 'orders/1' })).toEqual(['orders/1'])
      expect(await names({ name: 'orders/1', prefix: 'users/' })).toEqual(['orders/1'])
      expect(await names({ name: 'orders' })).toEqual([])
      if (store.scope !== 'process') expect(await create({ prefix: 'elsewhere:' }).query()).toEqual({ held: [], pending: [] })
    })
  })

  if (store.scope !== 'process')
    describe('a prefix', () => {
      test('isolates applications, and starts every key and channel name', async () => {
        const [mine, theirs] = [create({ prefix: 'mine:' }), create({ prefix: 'theirs:' })]
        const [lock] = [await mine.acquire('k'), await theirs.acquire('k')]
        const waiting = mine.acquire('k')
        await waitForWaiters(mine, 'k')
        if (redis) {
          expect((await redis.keys()).every((key) => /^(mine|theirs):/.test(key))).toBe(true)
          const channels = async () => (await redis.command('PUBSUB', 'CHANNELS')).map((channel: string) => channel.split(':')[0]).sort()
          await until(async () => isDeepStrictEqual(await channels(), ['mine', 'mine', 'theirs', 'theirs']), {
            description: 'both locksmiths have subscribed',
          })
        }
        await lock.release()
        await waiting
      })
    })

  describe('restore() in another locksmith', () => {
    test('transfers the lock with its fencing token and lease', async () => {
      const [a, b] = await createPair()
      const lock = await a.acquire('k', { ttlMs: 5_000 })
      const restored = await b.restore(lock.serialize())
      expect(restored).toMatchObject({ name: 'k', state: 'held', fencingToken: lock.fencingToken })
      await restored.extend(60_000)
      expect(restored.remainingMs).toBeGreaterThan(50_000)
      await expect(restored.release()).resolves.toEqual({ released: true })
      await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
      expect(lock.signal.aborted).toBe(true)
    })

    test('transfers a lock on several names', async () => {
      const [a, b] = await createPair()
      const lock = await a.acquire(['x', 'y'])
      const restored = await b.restore(lock.serialize())
      expect(restored.names).toEqual(['x', 'y'])
      expect(restored.fencingToken).toBe(lock.fencingToken)
      await expect(restored.release()).resolves.toEqual({ released: true })
    })

    test('rejects with LOCK_LOST for a released lock, and creates no key', async () => {
      const [a, b] = await createPair()
      const lock = await a.acquire('k')
      const serialized = lock.serialize()
      await lock.release()
      expect(await getRejection(b.restore(serialized))).toMatchObject({ code: 'LOCK_LOST', key: 'k' })
      await store.expectNoLocks()
    })
  })
})
