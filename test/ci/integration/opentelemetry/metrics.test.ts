import { channel } from 'node:diagnostics_channel'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Locksmith } from '../../../../src/index.js'
import { StoreFailure } from '../../../../src/memory.js'
import { instrumentLocks } from '../../../../src/opentelemetry/index.js'
import { TestStore } from '../../../../src/testing/index.js'
import { startWaitsAtFirstAnswer } from '../../../support/faults/waits.js'
import { tempFolder } from '../../../support/file/sqlite.js'
import { errorOf, useLocksmiths, waitersOf } from '../../../support/locksmiths.js'
import { Metrics } from '../../../support/opentelemetry.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

const KIND = 'halocksmith_lock_name'
/** The kind of a lock, whose number is nobody's business. */
const nameOf = (name: string) => name.replace(/:.*/, ':*')

let metrics: Metrics
let stop: () => void
beforeEach(() => {
  metrics = new Metrics()
  stop = instrumentLocks({ nameOf, meterProvider: metrics.provider })
})
afterEach(() => stop())

const countOf = (metric: string, kind: string, labels = {}) => metrics.sum(`halocksmith_${metric}`, { [KIND]: kind, ...labels })

test('claims, grants and time waited, by the kind of lock', async () => {
  const [first, second] = [makeLocksmith(), makeLocksmith()]
  const lock = await first.acquire('invoice:1')
  const waiting = second.acquire('invoice:1')
  // The server may know of it before its process has heard that it waits.
  await until(async () => (await countOf('waiter_count', 'invoice:*')) === 1, { what: 'it waits' })
  expect(await countOf('holder_count', 'invoice:*')).toBe(1)
  expect(await countOf('hold_age', 'invoice:*')).toBeGreaterThan(0)
  await lock.release()
  await (await waiting).release()
  await second.using('invoice:2', () => {})
  expect(await countOf('grants_total', 'invoice:*')).toBe(3)
  expect(await countOf('wait_duration_count', 'invoice:*')).toBe(3)
  expect(await countOf('hold_duration_count', 'invoice:*')).toBe(3)
  for (const gauge of ['waiter_count', 'holder_count', 'hold_age']) expect(await countOf(gauge, 'invoice:*')).toBe(0)
  expect(await metrics.text()).not.toMatch(/invoice:\d/)
})

describe('claims that end without their lock:', () => {
  const errors = async () => {
    const found = (await metrics.samples()).filter(
      ({ metric, labels }) => metric === 'halocksmith_wait_duration_count' && labels.error_type,
    )
    return Object.fromEntries(found.map(({ labels, value }) => [labels.error_type, value]))
  }

  test('timeouts, aborts, a server that is away', async () => {
    await makeLocksmith().acquire('a')
    const locksmith = makeLocksmith()
    expect(await locksmith.tryAcquire('a')).toBeNull()
    startWaitsAtFirstAnswer()
    await errorOf(locksmith.acquire('a', { waitMs: 20 }))
    await errorOf(locksmith.acquire('a', { signal: AbortSignal.timeout(20) }))
    const store = new TestStore()
    await store.disconnect()
    await errorOf(makeLocksmith({ store }).acquire('a', { waitMs: 20 }))
    expect(await errors()).toEqual({ LOCK_TIMEOUT: 1, aborted: 1, LOCK_UNAVAILABLE: 1 })
    expect(await countOf('timeouts_total', 'a')).toBe(1)
    expect(await countOf('waiter_count', 'a')).toBe(0)
    // What was busy for a single attempt is no error.
    expect(await countOf('wait_duration_count', 'a')).toBe(5)
  })
})

test('locks that are lost, once each, whether or not they are released', async () => {
  const locksmith = makeLocksmith()
  const [first, second] = await Promise.all(['a:1', 'a:2'].map((name) => locksmith.acquire(name)))
  await locksmith.forceRelease('a:1')
  await until(() => first?.state === 'lost')
  await first?.release()
  await redis.flush()
  expect(await second?.release()).toMatchObject({ released: false })
  expect(await countOf('losses_total', 'a:*')).toBe(2)
  expect(await countOf('hold_duration_count', 'a:*', { error_type: 'LOCK_LOST' })).toBe(2)
  expect(await countOf('holder_count', 'a:*')).toBe(0)
})

test('a lock whose release is refused is held no more', async () => {
  const store = new TestStore()
  store.release = () => Promise.reject(new StoreFailure('refused', 'no rights'))
  const lock = await makeLocksmith({ store }).acquire('a')
  expect(await errorOf(lock.release())).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await countOf('holder_count', 'a')).toBe(0)
  expect(await countOf('hold_duration_count', 'a', { error_type: 'dropped' })).toBe(1)
})

test('renewals, and the time since the last', async () => {
  const locksmith = makeLocksmith()
  const lock = await locksmith.acquire('a', { ttlMs: 3_000 })
  await until(async () => (await metrics.sum('halocksmith_renewal_duration_count')) > 0)
  await until(async () => (await metrics.sum('halocksmith_renewal_age')) > 0)
  expect(await metrics.sum('halocksmith_renewal_age')).toBeLessThan(3)
  await lock.release()
  expect(await metrics.sum('halocksmith_renewal_age')).toBe(0)
})

test('the time since a renewal grows from the first one that fails', async () => {
  const store = new TestStore()
  const lock = await makeLocksmith({ store }).acquire('a', { ttlMs: 3_000 })
  expect(await metrics.sum('halocksmith_renewal_age')).toBe(0)
  await store.disconnect()
  await until(() => lock.state === 'unknown')
  // It is counted from the grant.
  expect(await metrics.sum('halocksmith_renewal_age')).toBeGreaterThan(0.5)
  await store.reconnect()
  await until(() => lock.state === 'held')
})

describe('a lock in a file', () => {
  test('is not renewed, so that no renewal is ever late', async () => {
    const url = `file:${tempFolder()}`
    const lock = await makeLocksmith({ url }).acquire('a')
    const waiting = makeLocksmith({ url }).acquire('a', { ttlMs: 1_500 })
    await until(async () => (await metrics.sum('halocksmith_waiter_count')) === 1)
    await lock.release()
    await waiting
    await until(async () => (await countOf('hold_age', 'a')) > 2)
    expect(await metrics.sum('halocksmith_renewal_duration_count')).toBe(0)
    expect(await metrics.sum('halocksmith_renewal_age')).toBe(0)
  })
})

/** What a service does in a day, in one process or several. */
async function useAll(locksmiths: readonly Locksmith[]): Promise<void> {
  const [first] = locksmiths as [Locksmith]
  await Promise.all(
    locksmiths.flatMap((locksmith, i) => [
      locksmith.once('once:1', { keepMs: 10_000 }, () => 'done'),
      locksmith.lead('leader', () => {}),
      locksmith.semaphore('seats', 2).using(() => {}),
      locksmith.readWriteLock('config').read.using(() => {}),
      locksmith.using([`a:${i}`, 'b'], () => {}),
      ...Array.from({ length: 20 }, () => locksmith.using('hot', () => {})),
      errorOf(locksmith.acquire('busy', { waitMs: 1_000 })),
    ]),
  )
  await first.tryUsing('hot', () => {})
}

test('nobody is counted as holding or waiting after any primitive has ended, or after close', async () => {
  await makeLocksmith({ ttlMs: 60_000 }).acquire('busy')
  const locksmiths = [makeLocksmith(), makeLocksmith(), makeLocksmith()]
  await useAll(locksmiths)
  const last = locksmiths.map((locksmith) => locksmith.acquire('closed').catch(() => undefined))
  await Promise.all([...last, ...locksmiths.map((locksmith) => locksmith.close())])
  const open = (await metrics.samples()).filter(({ metric, value }) => /_(holder|waiter)_count$/.test(metric) && value !== 0)
  expect(open).toMatchObject([{ metric: 'halocksmith_holder_count', labels: { [KIND]: 'busy' }, value: 1 }])
  expect(await countOf('grants_total', 'once:*')).toBe(1)
  expect(await countOf('wait_duration_count', 'once:*')).toBe(3)
  expect(await countOf('grants_total', 'seats')).toBe(3)
  expect(await countOf('grants_total', 'hot')).toBe(61)
  expect(await countOf('timeouts_total', 'busy')).toBe(3)
})

test('when it ends, nobody listens, and nothing is counted as held or waiting any more', async () => {
  const locksmith = makeLocksmith()
  const lock = await locksmith.acquire('a')
  const waiting = makeLocksmith().acquire('a')
  await waitersOf(locksmith, 'a')
  stop()
  stop()
  expect(await countOf('holder_count', 'a')).toBe(0)
  expect(await countOf('waiter_count', 'a')).toBe(0)
  for (const event of ['waiting', 'granted', 'ungranted', 'released', 'unknown', 'lost', 'renewed', 'dropped']) {
    expect(channel(`halocksmith:${event}`).hasSubscribers).toBe(false)
  }
  await lock.release()
  await (await waiting).release()
  expect(await countOf('grants_total', 'a')).toBe(1)
})

test('without a function for names there are none, and one that throws hides them too', async () => {
  const thrower = () => {
    throw new Error('no name')
  }
  const shown = [undefined, () => 5 as never, () => undefined, thrower].map((nameOf) => {
    const one = new Metrics()
    return { one, stop: instrumentLocks({ nameOf, meterProvider: one.provider }) }
  })
  await makeLocksmith().using('secret', () => {})
  for (const { one, stop } of shown) {
    stop()
    expect(await one.sum('halocksmith_grants_total')).toBe(1)
    expect(await one.text()).not.toMatch(/secret|halocksmith_lock_name/)
  }
})

test('claims are counted, not processes: also those that one process hands a lock to', async () => {
  const locksmith = makeLocksmith()
  const seen = new Set<number>()
  const lock = await locksmith.acquire('hot')
  const all = Array.from({ length: 30 }, async () => {
    const next = await locksmith.acquire('hot')
    seen.add(await countOf('waiter_count', 'hot'))
    expect(await countOf('holder_count', 'hot')).toBe(1)
    await next.release()
  })
  await until(async () => (await countOf('waiter_count', 'hot')) === 30)
  await lock.release()
  await Promise.all(all)
  expect([...seen]).toEqual(Array.from({ length: 30 }, (_, i) => 29 - i))
  expect(await countOf('grants_total', 'hot')).toBe(31)
})
