import { describe, expect, test } from 'vitest'
import type { HeldLock, Locksmith } from '../../src/index.js'
import { eventsOf, free, useLocksmiths } from '../support/locksmiths.js'
import { LEASE_MS, outlastLease, RENEWAL_DUE_MS, skipAhead } from '../support/real-clocks.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** A lock that was passed on with `serialize()` belongs to whoever has the text. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

const WAYS: [string, (one: Locksmith) => Promise<string>][] = [
  [
    'close()',
    async (one) => {
      const text = (await one.acquire('job')).serialize()
      await one.close()
      return text
    },
  ],
  [
    'close() that lets running work finish',
    async (one) => {
      const text = (await one.acquire('job')).serialize()
      // Nothing is at work here under a lock that was passed on, so this does not wait.
      await one.close({ drainMs: 3_600_000 })
      return text
    },
  ],
  ['the end of using()', (one) => one.using('job', (lock) => lock.serialize())],
  ['the end of a function that throws', (one) => throwing((fail) => one.using('job', fail))],
  ['the end of tryUsing()', async (one) => (await one.tryUsing('job', (lock) => lock.serialize())).value as string],
  ['the end of using() with several names', (one) => one.using(['job', 'another'], (lock) => lock.serialize())],
  ['the end of using() with a permit', (one) => one.semaphore('job', 1).using((lock) => lock.serialize())],
  ['the end of using() with a writer', (one) => one.readWriteLock('job').write.using((lock) => lock.serialize())],
  [
    'the end of using() around a nested one',
    (one) => one.using('job', { reentrant: true }, () => one.using('job', { reentrant: true }, (lock) => lock.serialize())),
  ],
  [
    '`await using`',
    async (one) => {
      const lock = await one.acquire('job')
      const text = lock.serialize()
      await lock[Symbol.asyncDispose]()
      return text
    },
  ],
]

async function throwing(run: (fail: (lock: HeldLock) => never) => Promise<unknown>): Promise<string> {
  let text = ''
  const error = new Error('what came after it failed')
  const fail = (lock: HeldLock) => {
    text = lock.serialize()
    throw error
  }
  expect(await run(fail).catch((reason) => reason)).toBe(error)
  expect(error).not.toHaveProperty('releaseError')
  return text
}

test.each(WAYS)('%s leaves it to who restores it', async (_, passOn) => {
  const [one, worker, other] = [makeLocksmith(), makeLocksmith(), makeLocksmith()]
  const text = await passOn(one)
  expect(await other.tryAcquire('job')).toBeNull()
  const lock = await worker.restore(text)
  expect(lock.state).toBe('held')
  expect(await other.tryAcquire('job')).toBeNull()
  expect(await lock.release()).toEqual({ released: true })
  await free(other, 'job')
})

test.each([
  ['once', (one: Locksmith, fn: (lock: HeldLock) => void) => one.once('job', fn)],
  ['tryOnce', (one: Locksmith, fn: (lock: HeldLock) => void) => one.tryOnce('job', fn)],
  ['lead', (one: Locksmith, fn: (lock: HeldLock) => void) => one.lead('job', fn)],
])('%s releases it all the same: its end means that the work is done', async (_, run) => {
  const [one, other] = [makeLocksmith(), makeLocksmith()]
  await run(one, (lock) => void lock.serialize())
  expect(await other.tryAcquire('job')).not.toBeNull()
})

describe('from serialize() on', () => {
  test('a whole lease is left to restore it, also where the lock had to be waited for', async () => {
    const [one, other] = [makeLocksmith(), makeLocksmith()]
    const first = await other.acquire('job')
    const waiting = one.acquire('job', { ttlMs: 60_000 })
    await until(async () => (await other.query({ name: 'job' })).pending.length === 1)
    await first.release()
    ;(await waiting).serialize()
    // A lock that was waited for stands for five seconds until it is renewed.
    await until(async () => ((await other.query({ name: 'job' })).held[0]?.expiresInMs ?? 0) > 50_000)
  })

  test('its first process renews it no more, and is told when it can not count on it any longer', async () => {
    const one = makeLocksmith()
    const serverEnd = () => one.query({ name: 'job' }).then(() => redis.command('HGET', '__halocksmith:{job}', 'ends'))
    const dropped = await eventsOf('halocksmith:dropped', async () => {
      const lost = await eventsOf('halocksmith:lost', async () => {
        const lock = await one.acquire('job', { ttlMs: LEASE_MS })
        const aborted = new Promise((resolve) => lock.signal.addEventListener('abort', resolve))
        lock.serialize()
        const end = await serverEnd()
        expect(end).not.toBeNull()
        for (let passedMs = 0; passedMs <= LEASE_MS; passedMs += RENEWAL_DUE_MS) {
          await skipAhead(RENEWAL_DUE_MS)
          expect(await serverEnd()).toBe(end)
        }
        await aborted
        expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', message: expect.stringContaining('passed on by serialize()') })
        expect(() => lock.assertHeld()).toThrow('passed on by serialize()')
      })
      expect(lost).toEqual([])
    })
    expect(dropped).toMatchObject([{ name: 'job' }])
  })

  test('release() still frees it, also when its own lease would have ended long ago', async () => {
    const [one, worker, other] = [makeLocksmith(), makeLocksmith(), makeLocksmith()]
    const lock = await one.acquire('job', { ttlMs: LEASE_MS })
    const restored = await worker.restore(lock.serialize())
    await outlastLease(restored)
    expect(lock.state).toBe('lost')
    expect(await other.tryAcquire('job')).toBeNull()
    expect(await lock.release()).toEqual({ released: true })
    await until(() => restored.state === 'lost')
    expect(await other.tryAcquire('job')).not.toBeNull()
  })

  test('the same locksmith can restore it, and then releases it with all others', async () => {
    const [one, other] = [makeLocksmith(), makeLocksmith()]
    const lock = await one.acquire('job', { ttlMs: LEASE_MS })
    const restored = await one.restore(lock.serialize())
    await outlastLease(restored)
    expect(lock.state).toBe('lost')
    expect(restored.state).toBe('held')
    expect(await other.tryAcquire('job')).toBeNull()
    await one.close()
    expect(await other.tryAcquire('job')).not.toBeNull()
  })
})
