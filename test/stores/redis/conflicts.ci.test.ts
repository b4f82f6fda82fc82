import { describe, expect, test } from 'vitest'
import { getRejection, useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'

/** Another application's data at one of our keys is reported as LOCK_CONFLICT, with the key and its type, and is left untouched. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

const STATE = '__halocksmith:{k}'
const QUEUE = `${STATE}:queue`
const WAITERS = `${STATE}:waiters`

/** The commands that write and read each Redis type. */
const TYPES: Record<string, { write: (string | number)[]; read: (string | number)[] }> = {
  string: { write: ['SET', '$', 'theirs'], read: ['GET', '$'] },
  list: { write: ['RPUSH', '$', 'one', 'two'], read: ['LRANGE', '$', 0, -1] },
  set: { write: ['SADD', '$', 'one'], read: ['SMEMBERS', '$'] },
  zset: { write: ['ZADD', '$', 1, 'one'], read: ['ZRANGE', '$', 0, -1, 'WITHSCORES'] },
  hash: { write: ['HSET', '$', 'their field', 'their value'], read: ['HGETALL', '$'] },
  stream: { write: ['XADD', '$', '1-1', 'a', 'b'], read: ['XRANGE', '$', '-', '+'] },
}

/**
 * Replaces a key with data of the given type, atomically, because a waiter may write to the key at any time. Returns a function that
 * asserts that the data is unchanged.
 */
async function occupy(key: string, type: string): Promise<() => Promise<void>> {
  const { write, read } = TYPES[type]!
  const withKey = (args: (string | number)[]) => args.map((arg) => (arg === '$' ? key : arg))
  await redis.command('EVAL', `redis.call('DEL', KEYS[1]) return redis.call(unpack(ARGV))`, 1, key, ...withKey(write))
  const before = await redis.command(...withKey(read))
  return async () => {
    expect(await redis.command(...withKey(read))).toEqual(before)
    expect(await redis.command('PTTL', key)).toBe(-1)
    expect(await redis.command('TYPE', key)).toBe(type)
  }
}

describe.each(Object.keys(TYPES))('a %s at the state key', (type) => {
  test('makes every operation reject with LOCK_CONFLICT', async () => {
    const expectUntouched = await occupy(STATE, type)
    const locksmith = makeLocksmith()
    const errors = [
      await getRejection(locksmith.acquire('k')),
      await getRejection(locksmith.acquire('k', { waitMs: 5_000 })),
      await getRejection(locksmith.tryAcquire('k')),
      await getRejection(locksmith.using('k', () => {})),
      await getRejection(locksmith.acquire(['j', 'k'])),
      await getRejection(locksmith.semaphore('k', 2).acquire()),
      await getRejection(locksmith.readWriteLock('k').read.acquire()),
      await getRejection(locksmith.forceRelease('k')),
      await getRejection(locksmith.query({ name: 'k' })),
    ]
    for (const error of errors) {
      expect(error).toMatchObject({ code: 'LOCK_CONFLICT', key: 'k' })
      expect(error.message).toContain(STATE)
      expect(error.message).toContain(type)
    }
    await expectUntouched()
    expect(await redis.keys(`${STATE}*`)).toEqual([STATE])
  })
})

describe.each([
  [QUEUE, 'string'],
  [QUEUE, 'list'],
  [QUEUE, 'zset'],
  [WAITERS, 'hash'],
  [WAITERS, 'string'],
  [WAITERS, 'zset'],
])('%s occupied by a %s', (key, type) => {
  test('rejects a claim that would have to wait, and does not affect the holder', async () => {
    const expectUntouched = await occupy(key, type)
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    const lock = await a.acquire('k')
    const error = await getRejection(b.acquire('k', { waitMs: 5_000 }))
    expect(error).toMatchObject({ code: 'LOCK_CONFLICT', key: 'k' })
    expect(error.message).toContain(key)
    expect(error.message).toContain(type)
    expect(await getRejection(a.query({ name: 'k' }))).toMatchObject({ code: 'LOCK_CONFLICT', message: expect.stringContaining(key) })
    await lock.extend()
    expect(lock.state).toBe('held')
    await expect(lock.release()).resolves.toEqual({ released: true })
    await expectUntouched()
    // Uncontended locking keeps working.
    await a.using('k', () => {})
    await expectUntouched()
    await redis.expectEmpty(STATE, (leftover) => leftover.key === key || (leftover.key === STATE && leftover.fields.join() === 'token'))
  })

  test('rejects an existing waiter, and the holder can still release', async () => {
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    const lock = await a.acquire('k')
    const waiting = getRejection(b.acquire('k', { ttlMs: 400 }))
    await waitForWaiters(a, 'k')
    const expectUntouched = await occupy(key, type)
    await expect(lock.release()).resolves.toEqual({ released: true })
    // The waiter's next poll detects the conflict.
    expect(await waiting).toMatchObject({ code: 'LOCK_CONFLICT', key: 'k' })
    await expectUntouched()
  })
})

test.each([
  { token: '8f2c1e', user: 'ann' },
  { token: '8f2c1e' },
  { token: '12345' },
  { token: 'nan' },
  { token: '4111111111111111' },
  { token: '4111111111111111', mode: 'x' },
  { token: '4111111111111111', mode: 'x', ends: '5', limit: '3' },
  { ticket: '4111111111111111' },
  { ticket: '17', limit: '3' },
  { mode: 'dark', used: '1', ends: '9999999999999' },
  { token: '12345', ends: '9999999999999', span: '60000' },
  { 'user.name': 'xavier' },
  { gone: '1', 'user.name': 'carla' },
  { token: '5', 'user.name': 'xavier', colour: 'red' },
])('recognizes a foreign hash, even with field names like ours: %j', async (fields) => {
  await redis.command('HSET', STATE, ...Object.entries(fields).flat())
  for (const options of [{}, { protocol: 'setnx' as const }]) {
    const locksmith = makeLocksmith(options)
    const errors = [locksmith.acquire('k'), locksmith.forceRelease('k'), locksmith.query({ name: 'k' })].map(getRejection)
    for (const error of await Promise.all(errors)) {
      expect(error).toMatchObject({
        code: 'LOCK_CONFLICT',
        message: `${STATE} holds a hash not written by halocksmith. Use another prefix or lock name`,
      })
    }
  }
  expect(await redis.leftovers(STATE)).toMatchObject([{ key: STATE, ttlMs: -1, fields: Object.keys(fields) }])
})

test.each(['string', 'hash'])(
  'a %s at the result key: the caller that ran the callback gets the result, others get a conflict',
  async (type) => {
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    let expectUntouched = async () => {}
    const result = await a.once('k', { keepMs: 60_000 }, async () => {
      expectUntouched = await occupy(`${STATE}:outcome`, type)
      return 'result'
    })
    expect(result).toBe('result')
    expect((await b.query({ name: 'k' })).held).toEqual([])
    const error = await getRejection(b.once('k', () => 'again'))
    expect(error).toMatchObject({ code: 'LOCK_CONFLICT', message: expect.stringContaining(STATE) })
    await b.forget('k').catch(() => {})
    await expectUntouched()
    await redis.command('DEL', `${STATE}:outcome`)
    expect(await b.once('k', () => 'again')).toBe('again')
  },
)

test('foreign data under our prefix does not stop a query from listing the other locks', async () => {
  await redis.command('SET', STATE, 'theirs')
  await redis.command('RPUSH', '__halocksmith:{l}:queue', 'theirs')
  const locksmith = makeLocksmith()
  await locksmith.acquire('a')
  await locksmith.acquire('l')
  expect((await locksmith.query()).held.map(({ name }) => name)).toContain('a')
})
