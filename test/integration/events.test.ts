import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, test } from 'vitest'
import { type LockEvents, onLockEvent } from '../../src/index.js'
import { TestStore } from '../../src/testing/index.js'
import { errorOf, eventsOf, useLocksmiths, waitersOf } from '../support/locksmiths.js'
import { LEASE_MS, outlastLease, useAnsweredWaits } from '../support/real-clocks.js'
import { useRedis } from '../support/servers/redis.js'

// Whoever follows claims by their events hears the end of each.

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
useAnsweredWaits()

describe('a claim that ends without its lock says why:', () => {
  const ungranted = async (work: () => Promise<unknown>) => {
    const [message, ...more] = await eventsOf('halocksmith:ungranted', work)
    expect(more).toEqual([])
    expect(message).toMatchObject({ name: 'a', id: expect.stringMatching(/^[\w-]{16}\.\w+$/) })
    return message as LockEvents['halocksmith:ungranted']
  }

  test('the lock was busy', async () => {
    await makeLocksmith().acquire('a')
    const locksmith = makeLocksmith()
    const busy = await ungranted(() => locksmith.tryAcquire('a'))
    expect(busy).toMatchObject({ reason: 'busy', error: undefined })
    const timeout = await ungranted(() => errorOf(locksmith.acquire('a', { waitMs: 500 })))
    expect(timeout).toMatchObject({ reason: 'timeout', error: undefined })
    expect(timeout.waitedMs).toBeGreaterThanOrEqual(499)
  })

  test('its signal aborted, also for a reason that is one of our errors', async () => {
    await makeLocksmith().acquire('a')
    const store = new TestStore()
    const other = await makeLocksmith({ store }).acquire('other')
    const locksmith = makeLocksmith()
    const { signal } = other
    const { reason, error } = await ungranted(async () => {
      const waiting = errorOf(locksmith.acquire('a', { signal }))
      await waitersOf(locksmith, 'a')
      await store.loseLock('other')
      await waiting
    })
    expect([reason, error]).toEqual(['aborted', signal.reason])
  })

  test('the server or the locksmith refused', async () => {
    const store = new TestStore()
    await store.disconnect()
    const away = await ungranted(() => errorOf(makeLocksmith({ store }).acquire('a', { waitMs: 20 })))
    expect(away).toMatchObject({ reason: 'failed', error: { code: 'LOCK_UNAVAILABLE' } })
    await makeLocksmith().acquire('a')
    const locksmith = makeLocksmith()
    const closed = await ungranted(async () => {
      const waiting = errorOf(locksmith.acquire('a'))
      await waitersOf(locksmith, 'a')
      await Promise.all([waiting, locksmith.close()])
    })
    expect(closed).toMatchObject({ reason: 'failed', error: { code: 'LOCK_CLOSED' } })
  })

  test('`once` got the result of another run', async () => {
    const [first, second] = [makeLocksmith(), makeLocksmith()]
    await first.once('a', { keepMs: 10_000 }, () => 'done')
    const known = await ungranted(async () => expect(await second.once('a', { keepMs: 10_000 }, () => 'again')).toBe('done'))
    expect(known).toMatchObject({ reason: 'result', error: undefined })
  })
})

test('and it is told in the context of the acquire', async () => {
  const request = new AsyncLocalStorage<string>()
  await makeLocksmith().acquire('a')
  const locksmith = makeLocksmith()
  const heard: unknown[] = []
  const stop = onLockEvent('halocksmith:ungranted', () => heard.push(request.getStore()))
  await Promise.all(['one', 'two'].map((name) => request.run(name, () => errorOf(locksmith.acquire('a', { waitMs: 50 })))))
  stop()
  expect(heard.sort()).toEqual(['one', 'two'])
})

test('a lock that is renewed says how long that took; one of a fixed length is not renewed', async () => {
  const locksmith = makeLocksmith()
  const renewed = await eventsOf('halocksmith:renewed', async () => {
    const fixed = await locksmith.acquire('fixed', { ttlMs: LEASE_MS, autoExtend: false })
    const lock = await locksmith.acquire('a', { ttlMs: LEASE_MS })
    await outlastLease(lock)
    expect(fixed.state).toBe('lost')
    await lock.release()
  })
  expect(renewed.length).toBeGreaterThan(0)
  expect(new Set(renewed.map(({ name }) => name))).toEqual(new Set(['a']))
  for (const { tookMs } of renewed) expect(tookMs).toBeGreaterThan(0)
})
