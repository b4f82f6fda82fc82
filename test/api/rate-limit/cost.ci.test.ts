/** What a limiter costs at a size and at ten times that size. Counts do not depend on the machine's load. */

import { expect, test } from 'vitest'
import { createRateLimiter, type RateLimiterOptions } from '../../../src/rate-limit/index.js'
import { describeEachStore } from '../../support/stores.js'
import { eventually, until } from '../../support/util/until.js'

const DAY_MS = 86_400_000
const SIZES = [100, 1_000]
/** The calls of a test may fall into two hundredths of the window. */
const MAX_HOLDERS = 2

const repeat = <T>(count: number, run: (index: number) => Promise<T>) =>
  Promise.all(Array.from({ length: count }, (_, index) => run(index)))

describeEachStore((store) => {
  /** Returns a limiter that has made `count` calls, once the store has pooled their permits. */
  async function fill(count: number, limits: Partial<RateLimiterOptions>) {
    const locksmith = store.create()
    // A limiter for each call, as with a name per key.
    const create = () => createRateLimiter(locksmith, 'api', { windowMs: DAY_MS, ...limits })
    for (let done = 0; done < count; done += 50) await repeat(50, () => create().using(() => {}))
    await eventually(async () => expect((await locksmith.query({ name: 'api:calls' })).held.length).toBeLessThanOrEqual(MAX_HOLDERS))
    return { locksmith, limiter: create() }
  }

  test.each(SIZES)('after %i calls, the store has a few holders, and a call takes one request and one in the background', async (count) => {
    const { limiter } = await fill(count, { maxCalls: 2 * count })
    const { total } = await store.countRequests(async () => {
      for (let i = 0; i < 48; i++) await limiter.using(() => {})
    })
    // A call on SQLite, or one that is delayed, also renews its permit.
    expect(total).toBeLessThan(store.name === 'sqlite' ? 4 * 48 : 3 * 48)
    expect((await limiter.status()).calls).toBe(count + 48)
  })

  test.each([3, 30])('a fleet of ten whose locksmiths make %i corrected calls each has one share for each', async (count) => {
    const fleet = Array.from({ length: 10 }, (_, id) => store.create({ name: `web-${id}` }))
    for (const locksmith of fleet) {
      const { using } = createRateLimiter(locksmith, 'api', { windowMs: DAY_MS, maxWeight: 1_000_000 })
      await repeat(count, () => using({ weight: 100, actualWeight: () => 7 }, () => {}))
    }
    const { held } = await store.create().query({ name: 'api:weight' })
    expect(held.length).toBeLessThanOrEqual(11)
    expect(held.reduce((sum, { permits }) => sum + permits, 0)).toBe(70 * count)
  })

  // On MongoDB, each locksmith loads the driver in a new worker thread.
  test.each([4, 40])('%i short-lived locksmiths leave a few holders', { timeout: 180_000 }, async (count) => {
    for (let id = 0; id < count; id++) {
      await using locksmith = store.create()
      await createRateLimiter(locksmith, 'api', { windowMs: DAY_MS, maxCalls: 100 }).using(() => {})
    }
    const { held } = await store.create().query({ name: 'api:calls' })
    expect(held.length).toBeLessThanOrEqual(MAX_HOLDERS)
    expect(held.reduce((sum, { permits }) => sum + permits, 0)).toBe(count)
  })

  test.each(SIZES)('with a limit of %i calls, a burst of refusals shares one query of a few kilobytes', async (count) => {
    const { locksmith, limiter } = await fill(count, { maxCalls: count })
    const [query, sizes] = [locksmith.query.bind(locksmith), [] as number[]]
    locksmith.query = async (filter) => {
      const result = await query(filter)
      sizes.push(JSON.stringify(result).length)
      return result
    }
    const results = await repeat(50, () => limiter.tryUsing(() => {}))
    expect(results).toEqual(new Array(50).fill({ ran: false, retryAfterMs: expect.closeTo(DAY_MS, -6) }))
    // The replies of a store that yields to the event loop can arrive in several ticks.
    expect(sizes.length).toBeLessThan(10)
    expect(Math.max(...sizes)).toBeLessThan(6_000)
  })

  test.each(SIZES)('a burst of %i calls with different weights has many requests in flight', async (count) => {
    const limiter = createRateLimiter(store.create(), 'api', { windowMs: DAY_MS, maxWeight: 1_000 * count })
    await limiter.using({ weight: 0.5 }, () => {})
    const { total } = await store.countRequests(() => repeat(count, (index) => limiter.using({ weight: 1 + (index % 50) }, () => {})))
    // Only Redis has a count of round trips. The other stores count operations.
    expect(total).toBeLessThan(store.redis === undefined ? 5 * count : 10 + count / 4)
    expect((await limiter.status()).weight).toBe(1 + (count / 50) * 1_275)
  })

  if (store.name !== 'redis') return

  test.each([
    [200, 'has room'],
    [2_000, 'has room'],
    [2_000, 'is full'],
  ] as const)('while %i holders expire one by one, a semaphore that %s is rarely scanned', async (count, state) => {
    const locksmith = store.create()
    const semaphore = locksmith.semaphore('api', state === 'is full' ? count + 1 : 1_000_000)
    // The first holder sets the longest lease, which bounds the time between two scans.
    await semaphore.acquire({ owner: 'run', ttlMs: 60_000 })
    await repeat(count, (index) => semaphore.acquire({ owner: 'run', ttlMs: 2_000 + Math.floor((1_000 * index) / count) }))
    const countHolders = async () => (await locksmith.query({ name: 'api' })).held.length
    await until(async () => (await countHolders()) <= count)
    const startMs = performance.now()
    const { calls } = await store.redis!.countCommands(async () => {
      while (performance.now() - startMs < 500) await semaphore.tryAcquire({ owner: 'run', permits: state === 'is full' ? count + 1 : 1 })
    })
    // Without a limit, there is a scan for each request. With 1 ms per 10 holders, a full semaphore has at most one per 10 ms.
    expect(calls.hgetall ?? 0).toBeLessThanOrEqual(state === 'is full' ? 1 + (performance.now() - startMs) / 10 : 2)
  })
})
