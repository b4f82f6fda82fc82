import { getEventListeners } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { BuiltinClient } from '../../../src/store/redis/clients/builtin/client.js'
import { RedisStore } from '../../../src/store/redis/redis-store.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'
import { eventually, until } from '../../support/util/until.js'

/** Returns a seeded generator of pseudorandom numbers between 0 and 1. */
function createRandom(seed: number): () => number {
  let state = seed
  return () => {
    state = (state * 1_664_525 + 1_013_904_223) % 4_294_967_296
    return state / 4_294_967_296
  }
}

describeEachStore((store) => {
  const { create, redis } = store

  /** Aborting an acquire: before the call, while it waits, concurrently with the grant, and after the grant. */

  describe('aborted before the call', () => {
    test.each([undefined, 'text', new Error('mine')])('rejects with the reason %s, and sends no command', async (reason) => {
      const locksmith = create()
      const signal = AbortSignal.abort(reason)
      const { total } = await store.countRequests(async () => {
        const errors = [
          await getRejection(locksmith.acquire('k', { signal })),
          await getRejection(locksmith.acquire(['k', 'l'], { signal })),
          await getRejection(locksmith.tryAcquire('k', { signal })),
          await getRejection(locksmith.using('k', { signal }, () => {})),
          await getRejection(locksmith.semaphore('k', 2).acquire({ signal })),
        ]
        for (const error of errors) expect(error).toBe(signal.reason)
      })
      expect(total).toBe(0)
      expect((await store.countConnections?.()) ?? 0).toBe(0)
    })
  })

  describe('aborted while waiting', () => {
    test('rejects with the reason, and leaves the queue', async () => {
      const [a, b] = [create(), create()]
      const lock = await a.acquire('k')
      const controller = new AbortController()
      const aborted = b.acquire('k', { signal: controller.signal })
      await waitForWaiters(b, 'k', 1)
      const remaining = b.acquire('k')
      await waitForWaiters(b, 'k', 2)
      const reason = new Error('mine')
      controller.abort(reason)
      expect(await getRejection(aborted)).toBe(reason)
      await waitForWaiters(a, 'k', 1)
      await lock.release()
      await (await remaining).release()
      await store.expectNoLocks()
    })

    test('rejects with TimeoutError for AbortSignal.timeout()', async () => {
      const [a, b] = [create(), create()]
      await a.acquire('k')
      expect(await getRejection(b.acquire('k', { signal: AbortSignal.timeout(50) }))).toMatchObject({ name: 'TimeoutError' })
    })

    test('rejects all claims that share the signal, and removes its listener', async () => {
      const [a, b] = [create(), create()]
      await a.acquire('k')
      const controller = new AbortController()
      const { signal } = controller
      const added: unknown[] = []
      const { addEventListener } = signal
      signal.addEventListener = (...args: any[]) => {
        added.push(args[1])
        Reflect.apply(addEventListener, signal, args)
      }
      const all = Array.from({ length: 20 }, () => getRejection(b.acquire('k', { signal })))
      await b.acquire('free', { signal })
      await waitForWaiters(b, 'k', 20)
      controller.abort('reason')
      expect(new Set(await Promise.all(all))).toEqual(new Set(['reason']))
      // Node.js warns about more than ten listeners, so all waiters share one.
      expect(new Set(added).size).toBe(1)
      expect(getEventListeners(signal, 'abort')).toEqual([])
      await waitForWaiters(a, 'k', 0)
    })
  })

  describe('aborted after the grant', () => {
    test('has no effect on the lock', async () => {
      const locksmith = create()
      const controller = new AbortController()
      const lock = await locksmith.acquire('k', { signal: controller.signal })
      controller.abort()
      expect(lock.state).toBe('held')
      expect(lock.signal.aborted).toBe(false)
      await expect(lock.release()).resolves.toEqual({ released: true })
    })
  })

  /** Creates a locksmith whose grants never expire. On Redis its waiters never poll, so that only a notification advances the queue. */
  function createWithoutPolling(): Locksmith {
    const hourMs = 3_600_000
    if (redis === undefined) return create({ ttlMs: 3 * hourMs })
    const client = new BuiltinClient({ options: { socket: { host: redis.host, port: redis.port } }, label: redis.url })
    const store = new RedisStore({ client, prefix: 'p:', checkEveryMs: hourMs, claimWindowMs: 3 * hourMs, waiterLifeMs: 3 * hourMs })
    onTestFinished(() => store.close())
    return create({ store, ttlMs: 3 * hourMs })
  }

  describe('aborted concurrently with the grant', () => {
    test.each(['waiting', 'free'])('leaves no holder and does not block the queue (%s)', async (scenario) => {
      const [a, b, c] = [createWithoutPolling(), createWithoutPolling(), createWithoutPolling()]
      for (const locksmith of [a, b, c]) await locksmith.using('k', () => {})
      const random = createRandom(scenario === 'free' ? 7 : 42)
      const counts = { granted: 0, aborted: 0 }
      for (let round = 0; round < 120; round++) {
        const held = scenario === 'waiting' ? await a.acquire('k') : undefined
        const controller = new AbortController()
        const acquiring = b.acquire('k', { signal: controller.signal })
        if (held) await waitForWaiters(a, 'k')
        const releasing = held?.release()
        // Some rounds abort before any reply can have arrived, and some after all replies.
        const untilMs = random() < 0.3 ? 0 : performance.now() + random() * 1.5
        if (untilMs > 0) await until(() => performance.now() >= untilMs, { intervalMs: 0 }).catch(() => {})
        for (let ticks = Math.floor(random() * 4); ticks > 0; ticks--) await nextTurn()
        if (round === 0) await acquiring
        controller.abort('reason')
        const result = await acquiring.catch((error) => error)
        await releasing
        if (result === 'reason') {
          counts.aborted += 1
        } else {
          counts.granted += 1
          expect(result.state).toBe('held')
          await expect(result.release()).resolves.toEqual({ released: true })
        }
        await (await c.acquire('k')).release()
      }
      expect(counts.granted).toBeGreaterThan(0)
      expect(counts.aborted).toBeGreaterThan(0)
      // The last cancellation may still be in flight. An abandoned grant would last for the claim window of 5 s.
      await eventually(async () => expect(await a.query()).toEqual({ held: [], pending: [] }), { timeoutMs: 4_000 })
    })
  })
})
