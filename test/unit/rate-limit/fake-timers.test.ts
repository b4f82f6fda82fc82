import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLocksmith, type LockWarning } from '../../../src/index.js'
import { createRateLimiter, type RateLimitCallOptions, type RateLimiter, type RateLimiterOptions } from '../../../src/rate-limit/index.js'
import { TestStore } from '../../../src/testing/index.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'

// The rate limiter on a TestStore with fake timers, as in a user's test.

const MINUTE_MS = 60_000
const openLocksmith = useLocksmiths()
let store: TestStore
let warnings: LockWarning[]
/** For each call that has started, its label and the number of its window. */
let started: string[]

beforeEach(() => {
  vi.useFakeTimers()
  ;[store, warnings, started] = [new TestStore(), [], []]
})
afterEach(() => void vi.useRealTimers())

function create(options: Partial<RateLimiterOptions>): RateLimiter {
  const locksmith = openLocksmith({ store, onWarning: (warning) => void warnings.push(warning) })
  return createRateLimiter(locksmith, 'api', { windowMs: MINUTE_MS, ...options })
}

/** Makes a call, and lets it reach its queue. */
async function call({ using }: RateLimiter, label: string, options: RateLimitCallOptions = {}): Promise<void> {
  void using(options, () => started.push(`${label} ${Math.floor(performance.now() / MINUTE_MS)}`)).catch(({ code }) =>
    started.push(`${label} ${code}`),
  )
  await vi.advanceTimersByTimeAsync(100)
}

test.each([{ maxCalls: 1 }, { maxCalls: 1, maxWeight: 100 }])(
  'with %j, calls start by priority and arrival, without a warning',
  async (limits) => {
    const [a, b] = [create(limits), create(limits)]
    for (const [limiter, label] of [
      [a, 'first'],
      [a, 'second'],
      [a, 'third'],
      [a, 'fourth'],
      [b, 'fifth'],
    ] as const)
      await call(limiter, label)
    await call(b, 'urgent', { priority: 1 })
    await vi.advanceTimersByTimeAsync(6 * MINUTE_MS)
    // With two limits, the call at the head of the queue already has some of its quota.
    const next = 'maxWeight' in limits ? ['second 1', 'urgent 2'] : ['urgent 1', 'second 2']
    expect(started).toEqual(['first 0', ...next, 'third 3', 'fourth 4', 'fifth 5'])
    expect(warnings).toEqual([])
  },
)

test('light calls do not starve a heavy one', async () => {
  const [a, b] = [create({ maxWeight: 10 }), create({ maxWeight: 10 })]
  await call(a, 'light')
  await call(b, 'heavy', { weight: 9.5 })
  await call(a, 'later')
  await call(a, 'free', { weight: 0 })
  await vi.advanceTimersByTimeAsync(3 * MINUTE_MS)
  expect(started).toEqual(['light 0', 'free 0', 'heavy 1', 'later 2'])
})

test('a slow call uses its quota once', async () => {
  const limiter = create({ maxCalls: 1 })
  void limiter.using(() => new Promise((resolve) => setTimeout(resolve, 3 * MINUTE_MS)))
  await call(limiter, 'next')
  await vi.advanceTimersByTimeAsync(3 * MINUTE_MS)
  expect(started).toEqual(['next 1'])
})

test('no call starts during an outage, and the waiting ones start after it', async () => {
  const limiter = create({ maxCalls: 2 })
  await store.disconnect()
  for (const label of ['a', 'b', 'c']) await call(limiter, label)
  await vi.advanceTimersByTimeAsync(2 * MINUTE_MS)
  await store.reconnect()
  await vi.advanceTimersByTimeAsync(2 * MINUTE_MS)
  expect(started).toEqual(['a 2', 'b 2', 'c 3'])
})

test('waitMs covers the slot and the quota together', async () => {
  const limiter = create({ maxCalls: 1, concurrency: 1 })
  void limiter.using(() => new Promise((resolve) => setTimeout(resolve, 30_000)))
  await call(limiter, 'late', { waitMs: 40_000 })
  await vi.advanceTimersByTimeAsync(40_000)
  expect(started).toEqual(['late LOCK_TIMEOUT'])
})

test('retryAfterMs is when the quota returns, also behind waiting calls', async () => {
  const limiter = create({ maxWeight: 3 })
  const getRetrySeconds = async (weight: number) => Math.round(Object(await limiter.tryUsing({ weight }, () => {})).retryAfterMs / 1_000)
  await call(limiter, 'first', { weight: 2 })
  await vi.advanceTimersByTimeAsync(19_900)
  await call(limiter, 'second')
  expect([await getRetrySeconds(2), await getRetrySeconds(3)]).toEqual([41, 61])
  await call(limiter, 'waiting', { weight: 3 })
  expect(await getRetrySeconds(1)).toBe(100)
})

test('a store that is slower than the margin still lets calls start', async () => {
  const { acquire, renew } = TestStore.prototype
  const late = <T>(reply: Promise<T>) => reply.then((value) => new Promise<T>((resolve) => setTimeout(resolve, 400, value)))
  store.acquire = (...args) => late(acquire.apply(store, args))
  store.renew = (...args) => late(renew.apply(store, args))
  const { using } = create({ windowMs: 2_000, maxCalls: 1 })
  const startsMs: number[] = []
  const loop = async () => {
    while (startsMs.length < 20) await using(() => startsMs.push(performance.now()))
  }
  await Promise.all([loop(), vi.advanceTimersByTimeAsync(80_000)])
  expect(Math.min(...startsMs.slice(1).map((atMs, i) => atMs - Number(startsMs[i])))).toBeGreaterThanOrEqual(2_000)
})

test('a call starts although taking its second quota takes longer than the window', async () => {
  const { acquire } = TestStore.prototype
  store.acquire = async (request) => {
    if (request.name === 'api:calls') await new Promise((resolve) => setTimeout(resolve, 3_000))
    return acquire.call(store, request)
  }
  await call(create({ windowMs: 2_000, maxCalls: 1, maxWeight: 1 }), 'slow')
  await vi.advanceTimersByTimeAsync(MINUTE_MS)
  expect(started).toEqual(['slow 0'])
})

test('a single attempt starts although extending one permit takes longer than the margin of the other', async () => {
  const { acquire, renew } = TestStore.prototype
  const late = <T>(reply: Promise<T>, ms: number) => reply.then((value) => new Promise<T>((resolve) => setTimeout(resolve, ms, value)))
  const startMs = performance.now()
  store.acquire = (...args) => late(acquire.apply(store, args), 6)
  // The store gets slower as fast as the margins grow.
  store.renew = (...args) => late(renew.apply(store, args), performance.now() - startMs)
  await call(create({ maxCalls: 1, maxWeight: 1 }), 'slow', { waitMs: 0 })
  await vi.advanceTimersByTimeAsync(1_000)
  expect(started).toEqual(['slow 0'])
})

test.each([
  [{ maxCalls: 1, windowMs: undefined }, 'windowMs'],
  [{ maxCalls: 1, windowMs: 60 }, 'windowMs'],
  [{}, 'maxCalls'],
  [{ maxCalls: '5' }, 'maxCalls'],
  [{ maxWeight: 0 }, 'maxWeight'],
  [{ maxCalls: 1, concurrency: 1.5 }, 'concurrency'],
  [{ maxCalls: 1, maxConcurrent: 1 }, 'maxConcurrent'],
])('rejects the options %j', (options, option) => {
  expect(() => create(options as object)).toThrow(expect.objectContaining({ code: 'LOCK_OPTION', option }))
})

test('accepts more calls than a database can have holders', async () => {
  const options = { windowMs: MINUTE_MS, maxCalls: 10_000 }
  await using sqlite = createLocksmith({ url: `file:${createTempDir()}` })
  await using redis = createLocksmith({ url: 'redis://localhost:1' })
  expect(createRateLimiter(sqlite, 'api', options)).toHaveProperty('using')
  expect(createRateLimiter(redis, 'api', options)).toHaveProperty('using')
})

test.each([
  [[{ weight: 11 }, () => {}], 'weight'],
  [[{ weight: Number.NaN }, () => {}], 'weight'],
  [[{ priority: 'high' }, () => {}], 'priority'],
  [[{ waitMs: '1s' }, () => {}], 'waitMs'],
  [[{ actualWeight: 5 }, () => {}], 'actualWeight'],
  [[{ signal: true }, () => {}], 'signal'],
  [[{ ttlMs: 1 }, () => {}], 'ttlMs'],
  [[Promise.resolve()], 'fn'],
  [[() => {}, { weight: 1 }], 'options'],
])('rejects the arguments %j of a call, which uses no quota', async (args, option) => {
  const limiter = create({ maxCalls: 1, maxWeight: 10 })
  for (const method of [limiter.using, limiter.tryUsing])
    expect(await getRejection(method(...(args as [() => void])))).toMatchObject({ code: 'LOCK_OPTION', option })
  expect(await limiter.tryUsing({ weight: 10 }, () => {})).toMatchObject({ ran: true })
})
