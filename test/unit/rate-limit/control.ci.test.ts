// Pauses, corrections, short windows and messages of a rate limiter, on a TestStore with a FakeClock.

import { beforeEach, describe, expect, test, vi } from 'vitest'
import type { Locksmith, LocksmithOptions, LockWarning } from '../../../src/index.js'
import { queryLimiter } from '../../../src/locks/limiter-summary.js'
import { createRateLimiter, type RateLimiterOptions } from '../../../src/rate-limit/index.js'
import { OptionFailure, StoreFailure } from '../../../src/store/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { collectEvents, getRejection, useLocksmiths } from '../../support/locksmiths.js'

const MINUTE_MS = 60_000
const openLocksmith = useLocksmiths()
let clock: FakeClock
let store: TestStore
let warnings: LockWarning[]

beforeEach(() => {
  clock = new FakeClock(0)
  ;[store, warnings] = [new TestStore({ clock }), []]
})

const open = (options?: LocksmithOptions) => openLocksmith({ store, onWarning: (warning) => void warnings.push(warning), ...options })
const create = (options: Partial<RateLimiterOptions>, locksmith = open()) =>
  createRateLimiter(locksmith, 'api', { windowMs: MINUTE_MS, ...options })
const now = () => clock.now()

/** Resolves like `promise`, after the clock has advanced. */
const advanceWith = async <T>(ms: number, promise: Promise<T>): Promise<T> => (await Promise.all([promise, clock.advance(ms)]))[0]

/** Delays the replies to a method of the store. */
function delayReplies(method: 'acquire' | 'renew' | 'release', delayMs: number): void {
  const original = store[method] as (...args: unknown[]) => Promise<unknown>
  const late = (reply: unknown) => new Promise((resolve) => clock.after(delayMs, () => resolve(reply)))
  Object.assign(store, { [method]: (...args: unknown[]) => original.apply(store, args).then(late) })
}

/** Makes the store grant and renew leases of only `ttlMs`, whatever was requested. */
function shortenLeases(ttlMs: number): void {
  const { acquire, renew } = store
  store.acquire = (request) => acquire.call(store, { ...request, ttlMs })
  store.renew = (name, id, _ttlMs, ...rest) => renew.call(store, name, id, ttlMs, ...rest)
}

/** Leaves the store with the members of a custom one. */
const removePools = () => Object.defineProperty(store, 'hasPools', { value: undefined })

describe.each(['pools', 'only replacePermits()', 'neither'])('on a store with %s', (kind) => {
  beforeEach(() => {
    if (kind !== 'pools') removePools()
    if (kind === 'neither') Object.assign(store, { replacePermits: undefined })
  })

  test('a pause delays all calls until it ends, and a longer one replaces it', async () => {
    const [locksmith, other] = [open(), create({ maxCalls: 3 })]
    const limiter = create({ maxCalls: 3 }, locksmith)
    for (const ms of [5_000, 10_000, 20_000]) await limiter.pause(ms)
    await clock.advance(0)
    expect((await locksmith.query()).held).toMatchObject([{ permits: 3, limit: 3 }])
    const startMs = await advanceWith(MINUTE_MS, other.using(now))
    expect(startMs).toBeGreaterThanOrEqual(20_000)
    expect(startMs).toBeLessThan(20_300)
  })

  test('a window can be a year, also if a slow reply makes the permit too short', async () => {
    const yearMs = 365 * 24 * 60 * MINUTE_MS
    const limiter = create({ windowMs: yearMs, maxCalls: 1 })
    delayReplies('acquire', 500)
    const startMs = await advanceWith(2_000, limiter.using(now))
    await clock.advance(startMs + yearMs - now() - 1)
    expect(await limiter.status()).toMatchObject({ calls: 1 })
    await clock.advance(MINUTE_MS)
    expect(await limiter.status()).toMatchObject({ calls: 0 })
  })

  test('a reduced permit ends with the window of its call, and an excess one window after the correction', async () => {
    const limiter = create({ maxWeight: 100 })
    const work = () => new Promise<void>((resolve) => void clock.after(30_000, resolve))
    const calls = [10, 70].map((actual) => limiter.using({ weight: 50, actualWeight: () => actual }, work))
    await advanceWith(30_000, Promise.all(calls))
    const weights: number[] = []
    for (const stepMs of [29_999, 2_000, 28_000, 2_000]) weights.push((await clock.advance(stepMs).then(limiter.status)).weight)
    expect(weights).toEqual([80, 20, 20, 0])
  })

  test('a large limit stays strict and nearly fully used, with a bounded number of holders', async () => {
    const [locksmiths, startsMs] = [[open(), open()], [] as number[]]
    const limiters = locksmiths.map((locksmith) => create({ maxCalls: 600 }, locksmith))
    let maxHolders = 0
    for (let step = 0; step < 3 * 60; step++) {
      for (const { using } of limiters) for (let i = 0; i < 6; i++) using(() => startsMs.push(now())).catch(() => {})
      await clock.advance(1_000)
      maxHolders = Math.max(maxHolders, (await store.query({})).held.length)
    }
    expect(Math.min(...startsMs.slice(600).map((atMs, index) => atMs - Number(startsMs[index])))).toBeGreaterThanOrEqual(MINUTE_MS)
    expect(startsMs.length).toBeGreaterThan(0.97 * 3 * 600)
    expect(maxHolders).toBeLessThanOrEqual({ pools: 103, neither: 600 }[kind] ?? 2 * 120 - 1)
  })

  test('a short window ends on time, not with the lease of its permit', async () => {
    const { using } = create({ windowMs: 50, maxCalls: 1 })
    expect(await advanceWith(1_000, Promise.all([using(now), using(now), using(now)]))).toEqual([0, 50.5, 101])
  })
})

test('in a short window, retryAfterMs is the time until the release', async () => {
  const { using, tryUsing } = create({ windowMs: 200, maxCalls: 1 })
  await advanceWith(50, using(now))
  expect(await tryUsing(now)).toEqual({ ran: false, retryAfterMs: 152 })
})

test.each(['lacks', 'rejects'])('a store that %s replacePermits() never counts the permits of other calls twice', async (kind) => {
  const reject = () => Promise.reject(new OptionFailure('replacePermits', 'api', 'is not supported'))
  Object.assign(store, { replacePermits: kind === 'lacks' ? undefined : reject })
  delayReplies('acquire', 2)
  const { tryUsing } = create({ maxCalls: 60 })
  const results: boolean[] = []
  const call = async () => {
    while (results.length < 61) results.push((await tryUsing(now)).ran)
  }
  await advanceWith(1_000, call())
  expect(results.indexOf(false)).toBe(60)
})

test('a store gets no argument of forceRelease() that it does not declare', async () => {
  const calls: unknown[] = []
  store.forceRelease = async (...args) => calls.push(args)
  await open().forceRelease('api:calls')
  expect(calls).toStrictEqual([['api:calls']])
})

test('a refund whose reply is lost is repeated, and counts once', async () => {
  const limiter = create({ maxWeight: 100 })
  await limiter.using({ weight: 50 }, now)
  const { poolPermits } = store
  let refundCount = 0
  store.poolPermits = async (request) => {
    await poolPermits.call(store, request)
    if (request.refund !== undefined && ++refundCount < 3) throw new StoreFailure('unreachable', 'the reply was lost')
  }
  await advanceWith(10_000, limiter.using({ weight: 50, actualWeight: () => 30 }, now))
  expect([refundCount, (await limiter.status()).weight]).toEqual([3, 80])
})

test.each([
  ['throws', () => JSON.parse('')],
  ['has used its weight', () => 50],
  ['has used more', () => 60],
])('a call that %s ends its receipt with a refund of nothing', async (_, run) => {
  const poolPermits = vi.spyOn(store, 'poolPermits')
  await advanceWith(0, Promise.allSettled([create({ maxWeight: 100 }).using({ weight: 50, actualWeight: (weight) => weight }, run)]))
  expect(poolPermits.mock.calls.flatMap(([{ receipt, refund }]) => (receipt ? [refund] : []))).toEqual([undefined, 0])
})

test.each([10, 100])('%i tenants leave no timer after their calls', async (count) => {
  const locksmith = open()
  for (let id = 0; id < count; id++) await createRateLimiter(locksmith, `tenant:${id}`, { windowMs: MINUTE_MS, maxCalls: 5 }).using(now)
  await clock.advance(1_000)
  // That of the lease manager stays armed.
  expect(clock.pending).toBeLessThanOrEqual(1)
})

test('without pools, merges permits as soon as that removes 16 holders', async () => {
  removePools()
  const { using } = create({ maxCalls: 100 })
  const countHolders = () => advanceWith(0, store.query({ name: 'api:calls' })).then(({ held }) => held.length)
  for (let i = 0; i < 16; i++) await advanceWith(0, using(now))
  expect(await countHolders()).toBe(16)
  await advanceWith(0, using(now))
  expect(await countHolders()).toBe(1)
})

test('the summary of a limiter is found by its name, and an ordinary lock with a similar name is not a limiter', async () => {
  const locksmith = open()
  await create({ maxCalls: 5, maxWeight: 10 }, locksmith).using({ weight: 3 }, now)
  await locksmith.acquire('phone:calls')
  expect(await queryLimiter(locksmith, 'api')).toMatchObject({ name: 'api', limiter: { calls: 1, weight: 3 } })
  expect(await queryLimiter(locksmith, 'phone')).toBeUndefined()
})

describe('pause()', () => {
  test('does nothing for zero or less', async () => {
    const limiter = create({ maxCalls: 1 })
    for (const ms of [0, -5, Number.NEGATIVE_INFINITY]) await limiter.pause(ms)
    expect(await limiter.tryUsing(now)).toMatchObject({ ran: true })
  })

  test.each([Number.NaN, Number.POSITIVE_INFINITY, '30', undefined, null])('rejects %s', async (ms) => {
    expect(await getRejection(create({ maxCalls: 1 }).pause(ms as number))).toMatchObject({ code: 'LOCK_OPTION', option: 'ms' })
  })

  test('takes effect after an outage, for the rest of its time', async () => {
    const limiter = create({ maxCalls: 5 })
    await advanceWith(1_000, limiter.using(now))
    await store.disconnect()
    const pausing = limiter.pause(30_000)
    await clock.advance(10_000)
    await store.reconnect()
    await pausing
    expect((await limiter.status()).retryAfterMs).toBe(20_000)
  })

  test.each([
    [{}, 30_000],
    [{ waitMs: 5_000 }, 5_000],
  ])('with the options %j, rejects after an outage of %i ms', async (options, expectedMs) => {
    const limiter = create({ maxCalls: 5 }, open(options))
    await store.disconnect()
    const rejecting = getRejection(limiter.pause(30_000)).then(({ code, message }) => [code, message, now()])
    const message = 'Failed to pause rate limiter "api": the test disconnected the store'
    expect(await advanceWith(MINUTE_MS, rejecting)).toEqual(['LOCK_UNAVAILABLE', message, expectedMs])
  })

  test('rejects if its permits have expired before the reply, on a store without replacePermits()', async () => {
    Object.assign(store, { replacePermits: undefined })
    shortenLeases(50)
    delayReplies('acquire', 100)
    const error = await advanceWith(1_000, getRejection(create({ maxCalls: 5 }).pause(30_000)))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('did not confirm the permits') })
  })

  test('rejects if the name is in use as a mutex', async () => {
    await open().acquire('api:calls')
    expect(await getRejection(create({ maxCalls: 1 }).pause(1_000))).toMatchObject({ code: 'LOCK_CONFLICT' })
  })
})

describe('actualWeight', () => {
  const fail = () => {
    throw new Error('no usage')
  }

  test.each([
    ['returns undefined', () => undefined, undefined],
    ['returns null', () => null, undefined],
    ['throws', fail, 'no usage'],
    ['returns NaN', () => Number.NaN, 'returned NaN'],
    ['returns a negative number', () => -1, 'returned -1'],
    ['returns a string', () => '5', 'a value of the type string'],
    ['is async', async () => fail(), 'a value of the type object'],
  ])('keeps the estimate and the result if it %s', async (_, actualWeight, warning) => {
    const limiter = create({ maxWeight: 100 })
    expect(await limiter.using({ weight: 7, actualWeight: actualWeight as () => number }, () => 'result')).toBe('result')
    expect((await limiter.status()).weight).toBe(7)
    expect(warnings).toEqual(warning === undefined ? [] : [{ code: 'CORRECTION', message: expect.stringContaining(warning) }])
  })

  test('sends no request if it equals the estimate', async () => {
    const replacePermits = vi.spyOn(store, 'replacePermits')
    await create({ maxWeight: 100 }).using({ weight: 7, actualWeight: () => 7 }, now)
    expect(replacePermits).not.toHaveBeenCalled()
  })

  test('is not called if the callback throws', async () => {
    const limiter = create({ maxWeight: 100 })
    await expect(limiter.using({ weight: 7, actualWeight: () => 0 }, fail)).rejects.toThrow('no usage')
    expect((await limiter.status()).weight).toBe(7)
  })

  test('does not delay the result in an outage, and repeats a reduction afterward', async () => {
    const limiter = create({ maxWeight: 100 })
    const result = await limiter.using({ weight: 50, actualWeight: () => 10 }, () => store.disconnect().then(() => 'result'))
    expect([result, warnings]).toMatchObject(['result', [{ code: 'CORRECTION' }]])
    await store.reconnect()
    await limiter.using({ weight: 50, actualWeight: () => 5 }, now)
    expect((await limiter.status()).weight).toBe(15)
  })

  test('counts a reduction once if its reply is lost', async () => {
    const limiter = create({ maxWeight: 100 })
    const { replacePermits } = store
    store.replacePermits = (request) =>
      replacePermits.call(store, request).then(() => Promise.reject(new StoreFailure('unreachable', 'lost')))
    await limiter.using({ weight: 50, actualWeight: () => 10 }, now)
    store.replacePermits = replacePermits
    await limiter.using({ weight: 50, actualWeight: () => 5 }, now)
    expect((await limiter.status()).weight).toBe(15)
  })
})

describe('with both limits', () => {
  const limits = { maxCalls: 1_000, maxWeight: 10 }

  test('a light call of a burst does not pass a heavy one that has to wait', async () => {
    const { using } = create(limits)
    const startsMs = await advanceWith(3 * MINUTE_MS, Promise.all([5, 9, 1].map((weight) => using({ weight }, now))))
    expect(startsMs.map((atMs) => Math.floor(atMs / MINUTE_MS))).toEqual([0, 1, 1])
  })

  test('a light call does not pass a heavy one whose request is in flight', async () => {
    const { using } = create(limits)
    await using({ weight: 5 }, now)
    delayReplies('acquire', 20)
    const calls = [using({ weight: 9 }, now), clock.advance(5).then(() => using({ weight: 1 }, now))]
    const startsMs = await advanceWith(3 * MINUTE_MS, Promise.all(calls))
    expect(startsMs.map((atMs) => Math.floor(atMs / MINUTE_MS))).toEqual([1, 1])
  })

  test('a burst starts with its first call, and then by priority', async () => {
    const { using } = create({ maxCalls: 2, maxWeight: 10 })
    const started: number[] = []
    await advanceWith(3 * MINUTE_MS, Promise.all([0, 1, 3, 2, 4].map((priority) => using({ priority }, () => started.push(priority)))))
    expect(started).toEqual([0, 4, 3, 2, 1])
  })

  test('a new call does not pass one that waits for its turn, even if both quotas have room', async () => {
    const turn = await open().acquire('api:queue')
    const started: string[] = []
    const calls = ['first', 'second'].map((label) => create(limits).using(() => started.push(label)))
    await clock.advance(100)
    expect(started).toEqual([])
    await turn.release()
    await advanceWith(100, Promise.all(calls))
    expect(started).toEqual(['first', 'second'])
  })

  test('a call that is aborted in a burst leaves no timer', async () => {
    const [locksmith, controller] = [open(), new AbortController()]
    const call = create({ maxCalls: 3, maxWeight: 10 }, locksmith).using({ waitMs: MINUTE_MS, signal: controller.signal }, now)
    controller.abort('canceled')
    await expect(call).rejects.toBe('canceled')
    await advanceWith(1_000, locksmith.close())
    expect(clock.pending).toBe(0)
  })

  test('a backlog uses the whole limit on a distant store', async () => {
    for (const method of ['acquire', 'renew', 'release'] as const) delayReplies(method, 20)
    const startsMs: number[] = []
    for (const { using } of [1, 2, 3].map(() => create({ windowMs: 6_000, maxCalls: 500, maxWeight: 1_000_000 })))
      for (let i = 0; i < 400; i++) using({ weight: 1 + (i % 7) }, () => startsMs.push(now())).catch(() => {})
    await clock.advance(11_000)
    expect(startsMs).toHaveLength(1_000)
    await clock.advance(5_000)
    expect(startsMs).toHaveLength(1_200)
  })
})

test('a single attempt starts although each reply takes 1.8 seconds', async () => {
  for (const method of ['acquire', 'renew'] as const) delayReplies(method, 1_800)
  expect(
    await advanceWith(
      MINUTE_MS,
      create({ maxCalls: 1, maxWeight: 1 }).tryUsing(() => 'result'),
    ),
  ).toEqual({ ran: true, value: 'result' })
})

test('on a distant store, later calls request a lease that needs no extension', async () => {
  delayReplies('acquire', 100)
  const { using } = create({ maxCalls: 100 })
  for (let i = 0; i < 10; i++) await advanceWith(1_000, using(now))
  const renew = vi.spyOn(store, 'renew')
  await advanceWith(1_000, using(now))
  expect(renew).not.toHaveBeenCalled()
})

test('a call starts although each reply takes longer than its first lease', async () => {
  for (const method of ['acquire', 'renew', 'release'] as const) delayReplies(method, 600)
  const calling = create({ windowMs: 20, maxCalls: 1 }).using(() => 'result')
  expect(await advanceWith(MINUTE_MS, calling)).toBe('result')
})

test('waiting calls of different weights each start when their quota returns', async () => {
  const { using } = create({ windowMs: 10_000, maxWeight: 9 })
  for (let i = 0; i < 3; i++) await advanceWith(300, using({ weight: 3 }, now))
  const startsMs = await advanceWith(15_000, Promise.all([3, 2, 3].map((weight) => using({ weight }, now))))
  expect(startsMs.map((atMs) => Math.floor(atMs / 100))).toEqual([101, 104, 107])
})

test('a burst of refusals by the concurrency limit reads the quota once', async () => {
  const limiter = create({ maxCalls: 5, concurrency: 1 })
  const query = vi.spyOn(store, 'query')
  const results = await limiter.using(() => Promise.all(Array.from({ length: 50 }, () => limiter.tryUsing(now))))
  expect(results).toEqual(new Array(50).fill({ ran: false, retryAfterMs: 1_000 }))
  expect(query.mock.calls.filter(([{ name }]) => name === 'api:calls')).toHaveLength(1)
})

test.each([{ maxCalls: 4 }, { maxWeight: 40 }, { maxCalls: 4, maxWeight: 1_000 }, { maxCalls: 100, maxWeight: 40 }])(
  'with %o, all estimates count the calls that wait for a slot',
  async (limits) => {
    const limiter = create({ ...limits, concurrency: 2 }, open({ waitMs: 10 * MINUTE_MS }))
    for (let i = 0; i < 21; i++) limiter.using({ weight: 10 }, now).catch(() => {})
    await clock.advance(3_000)
    const estimate = { retryAfterMs: expect.closeTo(5 * MINUTE_MS, -4) }
    expect(await limiter.status()).toMatchObject(estimate)
    expect(await limiter.tryUsing(now)).toMatchObject(estimate)
    expect((await queryLimiter(open(), 'api'))?.limiter).toMatchObject(estimate)
    expect((await getRejection(limiter.using({ waitMs: 0 }, now))).message).toMatch(/Waiting calls: 17. Retry in 29\d s/)
  },
)

test.each([
  { call: 'with a slot', concurrency: 1, isOfHolder: true },
  { call: 'without a slot', concurrency: undefined, isOfHolder: undefined },
])('a call $call requests its quota with isOfHolder: $isOfHolder', async ({ concurrency, isOfHolder }) => {
  const flags: unknown[] = []
  const { acquire } = store
  store.acquire = (request) => {
    if (request.name.endsWith(':calls')) flags.push(request.isOfHolder)
    return acquire.call(store, request)
  }
  await create({ maxCalls: 1, concurrency }).using(now)
  expect(flags).toEqual([isOfHolder])
})

test('the quota of a window of a minute is a conflict for a window of a second only within a call of the former', async () => {
  const locksmith = open()
  const [outer, inner] = [create({ maxCalls: 100 }, locksmith), create({ windowMs: 1_000, maxCalls: 1 }, locksmith)]
  await expect(outer.using(() => inner.tryUsing(now))).rejects.toMatchObject({ code: 'LOCK_CONFLICT' })
  expect(await inner.tryUsing(now)).toMatchObject({ ran: false })
})

test('a timeout names the concurrency limit if the quota has room, however many calls wait for a slot', async () => {
  const { using } = create({ maxCalls: 2, concurrency: 1 })
  const error = await using(() => {
    for (let i = 0; i < 5; i++) using(now).catch(() => {})
    return advanceWith(1_000, getRejection(using({ waitMs: 500 }, now)))
  })
  expect(error.message).toContain('its concurrency is 1')
})

test.each(['3', '1798761600', 'Fri, 01 Jan 2027 00:00:00 GMT'])('pause(%j) explains the units of headers', async (header) => {
  const error = await getRejection(create({ maxCalls: 1 }).pause(header as never))
  expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'ms', message: expect.stringMatching(/seconds of a Retry-After.*reset time/) })
  expect(error.message).not.toContain('Number(')
})

test('used quota is not verified after a reconnect, and close() leaves no timer', async () => {
  const locksmith = open()
  await advanceWith(1_000, create({ maxCalls: 5 }, locksmith).using(now))
  let renewalCount = 0
  store.renew = () => Promise.reject(new Error(`renewal ${++renewalCount}`))
  await store.disconnect()
  await store.reconnect()
  await locksmith.close()
  expect([renewalCount, clock.pending]).toEqual([0, 0])
})

test("the locksmith's waitMs covers all limits together, on the store's clock", async () => {
  const limiter = create({ maxCalls: 1, maxWeight: 5, concurrency: 1 }, open({ waitMs: 40_000 }))
  void limiter.using(() => new Promise<void>((resolve) => void clock.after(30_000, resolve)))
  expect(await advanceWith(MINUTE_MS, getRejection(limiter.using(now)).then(now))).toBe(40_000)
})

describe('messages', () => {
  const getMessage = async (calling: Promise<unknown>) => (await advanceWith(1_000, getRejection(calling))).message
  const PREFIX = 'Failed to start a call of rate limiter "api"'

  test('a timeout names the usage, and when to retry', async () => {
    const limiter = create({ maxCalls: 5, maxWeight: 10 })
    await limiter.using({ weight: 8 }, now)
    const error = await advanceWith(1_000, getRejection(limiter.using({ weight: 3, waitMs: 500 }, now)))
    const usage = '1 of 5 calls and a weight of 8 of 10 are used in the window of 60000 ms, and the call needs 3'
    expect(error).toMatchObject({ message: `${PREFIX} within 500 ms: ${usage}. Retry in 61 s, or increase waitMs`, key: 'api:weight' })
    expect(error.holders).toMatchObject([{ permits: 8 }])
  })

  test('a timeout names a pause, or the concurrency limit', async () => {
    const limiter = create({ maxCalls: 5, concurrency: 1 })
    const nested = () => limiter.using({ waitMs: 500 }, now)
    expect(await getMessage(limiter.using(nested))).toContain('its concurrency is 1, and no call has ended in time. Retry later')
    await limiter.pause(10_500)
    expect(await getMessage(nested())).toBe(`${PREFIX} within 500 ms: it is paused. Retry in 10 s, or increase waitMs`)
  })

  test('a short timeout behind short calls does not suggest that they hang', async () => {
    const { using } = create({ maxCalls: 100, concurrency: 1 })
    for (let i = 0; i < 15; i++) void using(() => new Promise<void>((resolve) => clock.after(50, resolve)))
    expect(await getMessage(using({ waitMs: 500 }, now))).toMatch(/other calls were ahead\. Retry later, or increase waitMs$/)
  })

  test('a timeout does not count the wait for quota as the time for which a call hangs', async () => {
    const { using, pause } = create({ maxCalls: 100, concurrency: 1 })
    await pause(20_000)
    void using(() => new Promise<void>((resolve) => clock.after(15_000, resolve)))
    await clock.advance(22_000)
    expect(await getMessage(using({ waitMs: 500 }, now))).toMatch(/no call has ended in time\. Retry later, or increase waitMs$/)
    await clock.advance(9_000)
    expect(await getMessage(using({ waitMs: 500 }, now))).toContain('A call that hangs')
    await clock.advance(5_000)
  })

  test('a timeout for a slot names the quota if the call that has the slot waits for it', async () => {
    const { using } = create({ maxWeight: 10, concurrency: 1 })
    await using({ weight: 8 }, now)
    void using({ weight: 5 }, now).catch(() => {})
    expect(await getMessage(using({ weight: 1, waitMs: 500 }, now))).toContain('a weight of 8 of 10')
  })

  test('a timeout does not blame calls that keep ending', async () => {
    const { using } = create({ maxCalls: 50, concurrency: 1 })
    for (let i = 0; i < 9; i++) void using(() => new Promise<void>((resolve) => clock.after(400, resolve)))
    const { message } = await advanceWith(5_000, getRejection(using({ waitMs: 3_000 }, now)))
    expect(message).toMatch(/its concurrency is 1, and other calls were ahead\. Retry later, or increase waitMs$/)
  })

  test('a timeout for a turn does not blame free quota', async () => {
    await using _turns = await open().acquire('api:queue')
    const { using } = create({ maxCalls: 5, maxWeight: 10 })
    expect(await getMessage(using({ waitMs: 500 }, now))).toContain('it has quota, but other calls were ahead')
  })

  test('a timeout for a slot has that of the lock as its cause', async () => {
    const { using } = create({ maxCalls: 5, concurrency: 1 })
    const error = await advanceWith(1_000, getRejection(using(() => using({ waitMs: 500 }, now))))
    expect(error.cause).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'api:concurrency' })
  })

  test('a call whose permit never covers the window does not start, and says why', async () => {
    shortenLeases(0.9 * MINUTE_MS)
    const error = await advanceWith(10_000, getRejection(create({ maxCalls: 5 }).tryUsing(now)))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('its quota could not be confirmed in time') })
  })

  test('an outage names the limiter', async () => {
    await store.disconnect()
    expect(await getMessage(create({ maxCalls: 5 }).tryUsing(now))).toBe(`${PREFIX}: the test disconnected the store`)
    await store.reconnect()
  })

  test("the error of a callback and the reason of a signal are unchanged, even if they are another lock's", async () => {
    const [locksmith, limiter] = [open(), create({ maxCalls: 1 })]
    await open().acquire('other')
    const error = await getRejection(locksmith.acquire('other', { waitMs: 0 }))
    expect(await getRejection(limiter.using(() => Promise.reject(error)))).toBe(error)
    expect(await getRejection(limiter.using({ signal: AbortSignal.abort(error) }, now))).toBe(error)
  })

  test('the warning about a lost slot recommends no option of a lock', async () => {
    await create({ maxCalls: 1, concurrency: 1 }).using(() => store.loseLock('api:concurrency'))
    expect(warnings).toEqual([
      { code: 'LOCK_LOST', message: expect.stringContaining('A call of rate limiter "api" continued without its slot') },
    ])
    expect(warnings[0]?.message).not.toContain('throwIfLost')
  })

  test('each call publishes how long it waited, and its outcome', async () => {
    const limiter = create({ windowMs: 500, maxCalls: 1 })
    const events = await collectEvents('halocksmith:rate-limit', async () => {
      const calls = [limiter.using(now), limiter.using(now), limiter.tryUsing(now), limiter.using({ waitMs: 300 }, now)]
      await advanceWith(1_000, Promise.allSettled(calls))
    })
    const outcomes = events.map(({ name, outcome, waitedMs }) => `${name} ${outcome} ${waitedMs}`)
    expect(outcomes.sort()).toEqual(['api refused 0', 'api started 0', 'api started 505', 'api timeout 300'])
  })
})

test.each([
  [{ windowMs: 19, maxCalls: 1 }, 'from 20'],
  [{ windowMs: 60, maxCalls: 1 }, 'Use 60_000 for a minute, or 61'],
  [{ windowMs: 50, maxCalls: 2 }, 'or from 20 with maxCalls: 1'],
  [{ maxCalls: 1, color: 'red' }, 'createRateLimiter()'],
  [{ minTime: 50 }, 'Use windowMs with maxCalls: 1'],
])('the error for %j says what is accepted', (options, advice) => {
  expect(() => create(options as object)).toThrow(advice)
})

test('refuses more calls than a custom store can hold', () => {
  Object.assign(removePools(), { maxClaims: 10_000 })
  expect(() => create({ maxCalls: 9_001 })).toThrow('maxCalls must be at most 9000')
  expect(() => create({ maxCalls: 9_000 })).not.toThrow()
})

test('refuses a wrapper of the locksmith that hides the members of a semaphore', () => {
  const locksmith = open()
  const semaphore = (name: string, limit: number) => Object.fromEntries(Object.entries(locksmith.semaphore(name, limit)))
  const wrapper = { semaphore, query: locksmith.query.bind(locksmith) } as unknown as Locksmith
  expect(() => create({ maxCalls: 1 }, wrapper)).toThrow(expect.objectContaining({ code: 'LOCK_OPTION', option: 'locksmith' }))
})
