import { describe, expect, test } from 'vitest'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'

/** The default protocol reports a key written by halocksmith 2 as a conflict, and leaves the key untouched. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

describe.each(['a', '', '%', '{}', 'a b', '%7B', '\u{1F512}'])('the name %j', (name) => {
  test('conflicts with a string at its halocksmith 2 key, which is left untouched', async () => {
    const key = `__halocksmith:${name}`
    await redis.command('SET', key, '1700000000')
    const locksmith = makeLocksmith()
    for (const claim of [
      () => locksmith.acquire(name),
      () => locksmith.tryAcquire(name),
      () => locksmith.semaphore(name, 3).acquire(),
      () => locksmith.readWriteLock(name).read.acquire(),
      () => locksmith.once(name, () => 1),
      () => locksmith.tryOnce(name, () => 1),
      () => locksmith.locks.request(name, () => 1),
      () => locksmith.locks.request(name, { steal: true }, () => 1),
    ]) {
      const error = await getRejection(claim())
      expect(error).toMatchObject({ code: 'LOCK_CONFLICT', key: name })
      expect(error.message).toContain(`${key} holds a halocksmith 2 lock`)
      expect(error.message).toContain("protocol: 'setnx'")
    }
    expect(await redis.keys()).toEqual([key])
    expect(await redis.command('GET', key)).toBe('1700000000')
    await redis.command('DEL', key)
    await (await locksmith.acquire(name)).release()
  })
})

test('a conflict does not affect the other names in the batch', async () => {
  await redis.command('SET', '__halocksmith:b', '1700000000')
  const locksmith = makeLocksmith()
  const [a, b, c] = await Promise.allSettled(['a', 'b', 'c'].map((name) => locksmith.acquire(name)))
  expect([a?.status, b?.status, c?.status]).toEqual(['fulfilled', 'rejected', 'fulfilled'])
})

test('a key of another type is not a halocksmith 2 lock and causes no conflict', async () => {
  await redis.command('HSET', '__halocksmith:a', 'x', 'y')
  await (await makeLocksmith().acquire('a')).release()
})

test('skips the check for a name that was used in the last ten seconds', async () => {
  const locksmith = makeLocksmith()
  /** Resolves to the period of the grant. Periods are fixed steps of the server's clock, so one can begin between any two grants. */
  const cycle = () => locksmith.using('a', ({ fencingToken }) => Math.floor(fencingToken / 10_000_000))
  const firstPeriod = await cycle()
  const hot = await redis.countCommands(cycle)
  expect(hot.calls.getrange).toBe(hot.result === firstPeriod ? undefined : 1)
  await redis.command('HSET', '__halocksmith:{a}', 'token', `${Date.now() - 10_500}000`)
  const cold = await redis.countCommands(cycle)
  expect(cold.calls.getrange).toBe(1)
})

test('also checks a name whose holder crashed', async () => {
  const locksmith = makeLocksmith()
  await locksmith.acquire('a', { ttlMs: 100, autoExtend: false })
  await redis.command('HSET', '__halocksmith:{a}', 'token', `${Date.now() - 10_500}000`)
  await redis.command('SET', '__halocksmith:a', '1700000000')
  expect(await getRejection(makeLocksmith().acquire('a'))).toMatchObject({ code: 'LOCK_CONFLICT' })
})
