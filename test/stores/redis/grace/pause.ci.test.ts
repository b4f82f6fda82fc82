import { describe, expect, type TestContext, test } from 'vitest'
import halocksmith, { createLocksmith, type LocksmithOptions } from '../../../../src/index.js'
import { MAX_WITHHELD_MS } from '../../../../src/lease/grace-gate.js'
import { createRateLimiter } from '../../../../src/rate-limit/index.js'
import { TestStore } from '../../../../src/testing/index.js'
import { expectPause, Fleet, LONG_LEASE, RESTART, startOwnRedis, tryWhenConnected } from '../../../support/grace.js'
import { getRejection, waitForWaiters } from '../../../support/locksmiths.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** What calls do during a grace period. The rules are the same for all stores. */

const EXPLANATION = /restarted or replaced.* The grace period ends in \d+ s, at \d{4}-\d\d-\d\dT[\d:.]+Z/

/** The grace period outlasts the test. It follows a restart that keeps all data, which the server cannot prove. */
async function setUp(context: TestContext, options?: LocksmithOptions) {
  const server = await startOwnRedis(context)
  const fleet = new Fleet(context, { url: server.url, graceMs: 600_000, ...options })
  const locksmith = await fleet.connect()
  const beginPause = async () => {
    await server.restart({ keepData: true })
    await expectPause(locksmith, RESTART)
  }
  return { server, fleet, locksmith, beginPause }
}

describe.concurrent('during a grace period', () => {
  test('waiting calls cause one warning GRACE_PERIOD and no UNREACHABLE, and are then granted', async (context) => {
    // Longer than an outage may last without a warning.
    const { server, locksmith: first } = await setUp(context, { graceMs: 8_000 })
    await server.restart({ keepData: true })
    await expectPause(first, RESTART)

    const fleet = new Fleet(context, { url: server.url, graceMs: 8_000 })
    const locksmith = fleet.create()
    await settles(Promise.all(['a', 'a', 'b', 'c'].map((name) => locksmith.using(name, () => {}))))
    expect(fleet.warnings).toEqual([{ code: 'GRACE_PERIOD', message: expect.stringMatching(EXPLANATION) }])
  })

  test('a timeout and tryAcquire() say why, and until when', async (context) => {
    const { fleet, locksmith, beginPause } = await setUp(context)
    await beginPause()
    for (const member of [locksmith, fleet.create()]) {
      for (const call of [() => member.tryAcquire('a'), () => member.acquire('b', { waitMs: 300 })]) {
        const error = await getRejection(call())
        expect(error.code).toBe('LOCK_UNAVAILABLE')
        expect(error.message).toMatch(EXPLANATION)
        const remainingMs = Date.parse(/at (\S+Z)/.exec(error.message)?.[1] as string) - Date.now()
        expect(remainingMs).toBeGreaterThan(540_000)
        expect(remainingMs).toBeLessThan(602_000)
      }
    }
  })

  test('restore() by owner finds a lock from before the loss, but not a grant that is withheld', async (context) => {
    const { fleet, locksmith, beginPause } = await setUp(context)
    await locksmith.acquire('old', { owner: 'flow', ...LONG_LEASE })
    const findHolder = async (name: string) => (await locksmith.query({ name })).held[0]
    // A younger lock could be a withheld grant.
    await until(async () => ((await findHolder('old'))?.heldMs ?? 0) > MAX_WITHHELD_MS)
    await beginPause()
    // The first request of a locksmith is sent before it knows of the pause.
    void fleet
      .create()
      .acquire('new', { owner: 'flow', ...LONG_LEASE })
      .catch(() => {})
    await until(() => findHolder('new'))

    const retry = fleet.create()
    const error = await getRejection(retry.restore({ name: 'new', owner: 'flow' }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(EXPLANATION) })
    expect((await retry.restore({ name: 'old', owner: 'flow' })).state).toBe('held')
  })

  test('renewals, releases, queries and cached results continue', async (context) => {
    const { fleet, locksmith, beginPause } = await setUp(context)
    const lock = await locksmith.acquire('k', { ttlMs: 60_000 })
    await locksmith.once('job', { keepMs: 600_000 }, () => 'cached')
    await beginPause()

    await lock.extend(LONG_LEASE.ttlMs)
    expect((await locksmith.query({ name: 'k' })).held[0]?.expiresInMs).toBeGreaterThan(60_000)
    expect(await lock.release()).toEqual({ released: true })
    for (const member of [locksmith, fleet.create()]) {
      expect(await settles(member.once('job', { keepMs: 600_000 }, () => 'computed again'))).toBe('cached')
    }
    await expect(locksmith.once('new job', { waitMs: 300 }, () => {})).rejects.toThrow(EXPLANATION)
  })

  test('a released lock passes neither to a local waiter nor to one in the queue', async (context) => {
    const { fleet, locksmith, beginPause } = await setUp(context, { handOverLimit: 16, handOverMs: 1_000 })
    const other = await fleet.connect()
    const locks = [await locksmith.acquire('local', LONG_LEASE), await locksmith.acquire('queued', LONG_LEASE)]
    const started: string[] = []
    const controller = new AbortController()
    const waiting = [
      locksmith.using('local', { ...LONG_LEASE, signal: controller.signal }, () => started.push('local')),
      other.using('queued', { signal: controller.signal }, () => started.push('queued')),
    ].map(getRejection)
    await waitForWaiters(locksmith, 'queued')
    await beginPause()
    await expectPause(other, RESTART)

    for (const lock of locks) expect(await lock.release()).toEqual({ released: true })
    await expect(locksmith.acquire('local', { waitMs: 2_500 })).rejects.toThrow(EXPLANATION)
    controller.abort()
    await Promise.all(waiting)
    expect(started).toEqual([])
  })

  test('a rate limiter without concurrency waits for one window', async (context) => {
    const { server, locksmith } = await setUp(context)
    const limiter = createRateLimiter(locksmith, 'api', { windowMs: 3_000, maxCalls: 1 })
    const firstAtMs = await limiter.using(() => performance.now())
    await server.restart()
    const secondAtMs = await settles(limiter.using(() => performance.now()))
    expect(secondAtMs - firstAtMs).toBeGreaterThanOrEqual(3_000)
    await expectPause(locksmith, RESTART)
  })

  test('a rate limiter with concurrency waits for its end', async (context) => {
    const { locksmith, beginPause } = await setUp(context)
    const limiter = createRateLimiter(locksmith, 'api', { windowMs: 100, maxCalls: 10, concurrency: 1 })
    await beginPause()
    await expect(limiter.using({ waitMs: 1_500 }, () => {})).rejects.toThrow(EXPLANATION)
  })

  test('an abort signal and close() end a waiting call, and leave no grant behind', async (context) => {
    const { fleet, locksmith: observer, beginPause } = await setUp(context)
    await beginPause()
    const locksmith = fleet.create()
    const controller = new AbortController()
    const aborted = getRejection(locksmith.acquire('a', { ...LONG_LEASE, signal: controller.signal }))
    const closed = getRejection(locksmith.acquire('b', LONG_LEASE))
    await until(() => fleet.getWarnings('GRACE_PERIOD').length === 2)

    const reason = new Error('no longer needed')
    controller.abort(reason)
    expect(await settles(aborted)).toBe(reason)
    await settles(locksmith.close())
    expect(await closed).toMatchObject({ code: 'LOCK_CLOSED' })
    expect(await observer.query()).toMatchObject({ held: [], pending: [] })
  })

  test('an idle process exits', async (context) => {
    const { fleet, beginPause } = await setUp(context)
    await beginPause()
    const worker = await fleet.spawn()
    await expect(worker.tryAcquire({ name: 'k' })).rejects.toThrow(EXPLANATION)
    worker.disconnect()
    expect(await settles(worker.process.exited)).toEqual({ code: 0, signal: null })
  })

  test('a locksmith with graceMs: 0 does not wait', async (context) => {
    const { fleet, beginPause } = await setUp(context)
    await beginPause()
    expect(await tryWhenConnected(fleet.create({ graceMs: 0 }), 'k')).toMatchObject({ state: 'held' })
  })
})

test.for([-1, 0.5, Number.NaN, Number.POSITIVE_INFINITY, 'soon', true])('graceMs: %s is refused', (value) => {
  const refusal = expect.objectContaining({ code: 'LOCK_OPTION', message: expect.stringContaining('graceMs') })
  const options = { store: new TestStore(), graceMs: value as number }
  expect(() => createLocksmith(options)).toThrow(refusal)
  expect(() => halocksmith(options)).toThrow(refusal)
})
