import { channel } from 'node:diagnostics_channel'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Locksmith } from '../../src/index.js'
import { StoreFailure } from '../../src/memory.js'
import { instrumentLocks } from '../../src/opentelemetry/index.js'
import { TestStore } from '../../src/testing/index.js'
import { startWaitsAtFirstReply } from '../support/faults/waits.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../support/locksmiths.js'
import { Metrics } from '../support/opentelemetry.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

const KIND = 'halocksmith_lock_name'
/** Maps a lock name to its kind, hiding the id. */
const nameOf = (name: string) => name.replace(/:.*/, ':*')

let metrics: Metrics
let stop: () => void
beforeEach(() => {
  metrics = new Metrics()
  stop = instrumentLocks({ nameOf, meterProvider: metrics.provider })
})
afterEach(() => stop())

const sumMetric = (metric: string, kind: string, labels = {}) => metrics.sum(`halocksmith_${metric}`, { [KIND]: kind, ...labels })

test('records claims, grants and wait time by kind of lock', async () => {
  const [first, second] = [makeLocksmith(), makeLocksmith()]
  const lock = await first.acquire('invoice:1')
  const waiting = second.acquire('invoice:1')
  // The server may queue the claim before the waiting process receives the reply.
  await until(async () => (await sumMetric('waiter_count', 'invoice:*')) === 1, { description: 'the claim is waiting' })
  expect(await sumMetric('holder_count', 'invoice:*')).toBe(1)
  expect(await sumMetric('hold_age', 'invoice:*')).toBeGreaterThan(0)
  await lock.release()
  await (await waiting).release()
  await second.using('invoice:2', () => {})
  expect(await sumMetric('grants_total', 'invoice:*')).toBe(3)
  expect(await sumMetric('wait_duration_count', 'invoice:*')).toBe(3)
  expect(await sumMetric('hold_duration_count', 'invoice:*')).toBe(3)
  for (const gauge of ['waiter_count', 'holder_count', 'hold_age']) expect(await sumMetric(gauge, 'invoice:*')).toBe(0)
  expect(await metrics.text()).not.toMatch(/invoice:\d/)
})

describe('claims that end without a grant', () => {
  const countErrors = async () => {
    const samples = (await metrics.samples()).filter(
      ({ metric, labels }) => metric === 'halocksmith_wait_duration_count' && labels.error_type,
    )
    return Object.fromEntries(samples.map(({ labels, value }) => [labels.error_type, value]))
  }

  test('are labeled as timed out, aborted or unavailable', async () => {
    await makeLocksmith().acquire('a')
    const locksmith = makeLocksmith()
    expect(await locksmith.tryAcquire('a')).toBeNull()
    startWaitsAtFirstReply()
    await getRejection(locksmith.acquire('a', { waitMs: 20 }))
    await getRejection(locksmith.acquire('a', { signal: AbortSignal.timeout(20) }))
    const store = new TestStore()
    await store.disconnect()
    await getRejection(makeLocksmith({ store }).acquire('a', { waitMs: 20 }))
    expect(await countErrors()).toEqual({ LOCK_TIMEOUT: 1, aborted: 1, LOCK_UNAVAILABLE: 1 })
    expect(await sumMetric('timeouts_total', 'a')).toBe(1)
    expect(await sumMetric('waiter_count', 'a')).toBe(0)
    // A `tryAcquire` that finds the lock busy is not an error.
    expect(await sumMetric('wait_duration_count', 'a')).toBe(5)
  })
})

test('counts each lost lock once, whether or not it is released', async () => {
  const locksmith = makeLocksmith()
  const [first, second] = await Promise.all(['a:1', 'a:2'].map((name) => locksmith.acquire(name)))
  await locksmith.forceRelease('a:1')
  await until(() => first?.state === 'lost')
  await first?.release()
  await redis.flush()
  expect(await second?.release()).toMatchObject({ released: false })
  expect(await sumMetric('losses_total', 'a:*')).toBe(2)
  expect(await sumMetric('hold_duration_count', 'a:*', { error_type: 'LOCK_LOST' })).toBe(2)
  expect(await sumMetric('holder_count', 'a:*')).toBe(0)
})

test('stops counting a lock as held when the store rejects its release', async () => {
  const store = new TestStore()
  store.release = () => Promise.reject(new StoreFailure('refused', 'no rights'))
  const lock = await makeLocksmith({ store }).acquire('a')
  expect(await getRejection(lock.release())).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await sumMetric('holder_count', 'a')).toBe(0)
  expect(await sumMetric('hold_duration_count', 'a', { error_type: 'dropped' })).toBe(1)
})

test('records renewals and the time since the last renewal', async () => {
  const locksmith = makeLocksmith()
  const lock = await locksmith.acquire('a', { ttlMs: 3_000 })
  await until(async () => (await metrics.sum('halocksmith_renewal_duration_count')) > 0)
  await until(async () => (await metrics.sum('halocksmith_renewal_age')) > 0)
  expect(await metrics.sum('halocksmith_renewal_age')).toBeLessThan(3)
  await lock.release()
  expect(await metrics.sum('halocksmith_renewal_age')).toBe(0)
})

test('the renewal age grows once a renewal fails', async () => {
  const store = new TestStore()
  const lock = await makeLocksmith({ store }).acquire('a', { ttlMs: 3_000 })
  expect(await metrics.sum('halocksmith_renewal_age')).toBe(0)
  await store.disconnect()
  await until(() => lock.state === 'unknown')
  // The age is measured from the grant.
  expect(await metrics.sum('halocksmith_renewal_age')).toBeGreaterThan(0.5)
  await store.reconnect()
  await until(() => lock.state === 'held')
})

describe('a lock in the SQLite store', () => {
  test('is never renewed, so the renewal age stays 0', async () => {
    const url = `file:${createTempDir()}`
    const lock = await makeLocksmith({ url }).acquire('a')
    const waiting = makeLocksmith({ url }).acquire('a', { ttlMs: 1_500 })
    await until(async () => (await metrics.sum('halocksmith_waiter_count')) === 1)
    await lock.release()
    await waiting
    await until(async () => (await sumMetric('hold_age', 'a')) > 2)
    expect(await metrics.sum('halocksmith_renewal_duration_count')).toBe(0)
    expect(await metrics.sum('halocksmith_renewal_age')).toBe(0)
  })
})

/** Exercises every lock primitive on each locksmith. */
async function useEveryPrimitive(locksmiths: readonly Locksmith[]): Promise<void> {
  const [first] = locksmiths as [Locksmith]
  await Promise.all(
    locksmiths.flatMap((locksmith, i) => [
      locksmith.once('once:1', { keepMs: 10_000 }, () => 'done'),
      locksmith.lead('leader', () => {}),
      locksmith.semaphore('seats', 2).using(() => {}),
      locksmith.readWriteLock('config').read.using(() => {}),
      locksmith.using([`a:${i}`, 'b'], () => {}),
      ...Array.from({ length: 20 }, () => locksmith.using('hot', () => {})),
      getRejection(locksmith.acquire('busy', { waitMs: 1_000 })),
    ]),
  )
  await first.tryUsing('hot', () => {})
}

test('counts no holders or waiters after each primitive has finished, or after close()', async () => {
  await makeLocksmith({ ttlMs: 60_000 }).acquire('busy')
  const locksmiths = [makeLocksmith(), makeLocksmith(), makeLocksmith()]
  startWaitsAtFirstReply()
  await useEveryPrimitive(locksmiths)
  const last = locksmiths.map((locksmith) => locksmith.acquire('closed').catch(() => undefined))
  await Promise.all([...last, ...locksmiths.map((locksmith) => locksmith.close())])
  const nonZero = (await metrics.samples()).filter(({ metric, value }) => /_(holder|waiter)_count$/.test(metric) && value !== 0)
  expect(nonZero).toMatchObject([{ metric: 'halocksmith_holder_count', labels: { [KIND]: 'busy' }, value: 1 }])
  expect(await sumMetric('grants_total', 'once:*')).toBe(1)
  expect(await sumMetric('wait_duration_count', 'once:*')).toBe(3)
  expect(await sumMetric('grants_total', 'seats')).toBe(3)
  expect(await sumMetric('grants_total', 'hot')).toBe(61)
  expect(await sumMetric('timeouts_total', 'busy')).toBe(3)
})

test('stopping unsubscribes from all channels and resets the holder and waiter counts', async () => {
  const locksmith = makeLocksmith()
  const lock = await locksmith.acquire('a')
  const waiting = makeLocksmith().acquire('a')
  await waitForWaiters(locksmith, 'a')
  stop()
  stop()
  expect(await sumMetric('holder_count', 'a')).toBe(0)
  expect(await sumMetric('waiter_count', 'a')).toBe(0)
  for (const event of ['waiting', 'granted', 'ungranted', 'released', 'unknown', 'lost', 'renewed', 'dropped']) {
    expect(channel(`halocksmith:${event}`).hasSubscribers).toBe(false)
  }
  await lock.release()
  await (await waiting).release()
  expect(await sumMetric('grants_total', 'a')).toBe(1)
})

test('omits lock names without nameOf, or when nameOf throws or returns a non-string', async () => {
  const thrower = () => {
    throw new Error('no name')
  }
  const instrumented = [undefined, () => 5 as never, () => undefined, thrower].map((nameOf) => {
    const sink = new Metrics()
    return { sink, stop: instrumentLocks({ nameOf, meterProvider: sink.provider }) }
  })
  await makeLocksmith().using('secret', () => {})
  for (const { sink, stop } of instrumented) {
    stop()
    expect(await sink.sum('halocksmith_grants_total')).toBe(1)
    expect(await sink.text()).not.toMatch(/secret|halocksmith_lock_name/)
  }
})

test('counts claims rather than processes, including local handoffs', async () => {
  const locksmith = makeLocksmith()
  const waiterCounts = new Set<number>()
  const lock = await locksmith.acquire('hot')
  const waiters = Array.from({ length: 30 }, async () => {
    const next = await locksmith.acquire('hot')
    waiterCounts.add(await sumMetric('waiter_count', 'hot'))
    expect(await sumMetric('holder_count', 'hot')).toBe(1)
    await next.release()
  })
  await until(async () => (await sumMetric('waiter_count', 'hot')) === 30)
  await lock.release()
  await Promise.all(waiters)
  expect([...waiterCounts]).toEqual(Array.from({ length: 30 }, (_, i) => 29 - i))
  expect(await sumMetric('grants_total', 'hot')).toBe(31)
})
