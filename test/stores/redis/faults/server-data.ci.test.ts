import { expect, test } from 'vitest'
import {
  abortedBefore,
  CLIENT_KINDS,
  expectRejection,
  type FaultFixture,
  getServerExpiryMs,
  useFaultFixtures,
} from '../../../support/faults/fixture.js'
import { NO_HANDOFF } from '../../../support/mode.mjs'
import { settles } from '../../../support/util/settles.js'

/** S3, S7: lock data on the server is deleted, entirely or one key at a time as by eviction, or is replaced with foreign data. */

const openFixture = useFaultFixtures()

const DELETIONS: Record<string, (fixture: FaultFixture) => Promise<unknown>> = {
  FLUSHALL: ({ redis }) => redis.flush(),
  'DEL of the state': ({ redis, keys, name }) => redis.command('DEL', keys.stateKey(name)),
}

for (const [label, deleteData] of Object.entries(DELETIONS)) {
  test.concurrent.for(CLIENT_KINDS)(`${label}, %s: the next renewal reports the loss and recreates nothing`, async (via, context) => {
    const fixture = await openFixture(context, {})
    const locksmith = await fixture.createLocksmith({ via, ttlMs: 6_000 })
    const lock = await locksmith.acquire(fixture.name)
    const { signal } = lock
    await deleteData(fixture)
    await fixture.events.waitFor('lost')
    expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', key: fixture.name })
    expect(signal.reason.message).toContain('the store no longer has it')
    expect(await expectRejection(lock.extend())).toBe(signal.reason)
    expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
    expect(await fixture.redis.keys()).toEqual([])
    expect((await locksmith.acquire(fixture.name)).fencingToken).toBeGreaterThan(lock.fencingToken)
  })
}

test.concurrent('reports the loss on an extend() or release() before the next renewal', async (context) => {
  const fixture = await openFixture(context, {})
  const locksmith = await fixture.createLocksmith()
  const [extended, released] = [await locksmith.acquire('a'), await locksmith.acquire('b')]
  await fixture.redis.flush()
  const error = await expectRejection(extended.extend())
  expect(error).toMatchObject({ code: 'LOCK_LOST', key: 'a' })
  expect(extended.signal.reason).toBe(error)
  expect(await released.release()).toEqual({ released: false, reason: 'lost' })
  expect(released.signal.aborted).toBe(true)
  expect(await fixture.redis.keys()).toEqual([])
})

test.concurrent('loses a multi-name lock when one of its names is deleted', async (context) => {
  const fixture = await openFixture(context)
  const locksmith = await fixture.createLocksmith({ ttlMs: 3_000 })
  const names = [fixture.name, `second ${fixture.name}`]
  const lock = await locksmith.acquire(names)
  const { signal } = lock
  await fixture.redis.command('DEL', fixture.keys.stateKey(fixture.name))
  await fixture.events.waitFor('lost')
  expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', key: fixture.name })
  expect(lock.state).toBe('lost')
  expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
})

const KEYS = ['', ':queue', ':waiters']
for (const deleted of [[''], [':queue'], [':waiters'], [':queue', ':waiters'], KEYS]) {
  const label = deleted.map((suffix) => `<name>${suffix}`).join(' and ')
  test.concurrent(`${label} deleted with five waiters: all acquire the lock, and it works normally afterward`, async (context) => {
    const fixture = await openFixture(context)
    const [locksmith, other] = [await fixture.createLocksmith(NO_HANDOFF), await fixture.createLocksmith()]
    const held = await other.acquire(fixture.name)
    let activeHolders = 0
    const claims = Array.from({ length: 5 }, () =>
      locksmith.using(fixture.name, async ({ fencingToken }) => {
        expect(++activeHolders).toBe(1)
        await fixture.redis.command('PING')
        activeHolders--
        return fencingToken
      }),
    )
    await fixture.events.waitFor('waiting', 5)
    await fixture.redis.command('DEL', ...deleted.map((suffix) => fixture.keys.stateKey(fixture.name) + suffix))
    // The waiters poll every two seconds, and find that the lock is free or that they are no longer queued.
    await fixture.waitForWaiters(deleted.includes('') ? 0 : 5)
    expect(await held.release()).toEqual(deleted.includes('') ? { released: false, reason: 'lost' } : { released: true })
    const tokens = await Promise.all(claims)
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
    expect(await fixture.allKeys()).toEqual([fixture.keys.stateKey(fixture.name)])

    const first = await other.acquire(fixture.name)
    const second = locksmith.acquire(fixture.name, { waitMs: 4_000 })
    await fixture.events.waitFor('waiting', 6)
    await first.release()
    await (await second).release()
  })
}

const FOREIGN: Record<string, readonly string[]> = {
  string: ['SET', 'precious'],
  list: ['RPUSH', 'a', 'b'],
  set: ['SADD', 'a', 'b'],
  zset: ['ZADD', '1', 'a'],
  hash: ['HSET', 'a', 'b'],
  stream: ['XADD', '*', 'a', 'b'],
}

/** Writes a value of this type to the key. The returned function asserts that the value is unchanged, then deletes it. */
async function writeForeignData({ redis }: FaultFixture, type: string, key: string) {
  const [command, ...values] = FOREIGN[type] as [string, ...string[]]
  await redis.command(command, key, ...values)
  const before = await redis.command('DUMP', key)
  return async () => {
    expect([await redis.command('DUMP', key), await redis.command('PTTL', key)]).toEqual([before, -1])
    await redis.command('DEL', key)
  }
}

const conflict = (key: string, type: string) => ({
  code: 'LOCK_CONFLICT',
  message: expect.stringMatching(new RegExp(`${key.replace(/[{}]/g, '\\$&')}.*${type}`, 's')),
})

for (const type of Object.keys(FOREIGN).filter((candidate) => candidate !== 'hash')) {
  test.concurrent.for(type === 'string' ? CLIENT_KINDS : CLIENT_KINDS.slice(0, 1))(
    `a ${type} in the state key, %s: rejects with LOCK_CONFLICT immediately`,
    async (via, context) => {
      const fixture = await openFixture(context)
      const key = fixture.keys.stateKey(fixture.name)
      const expectUntouched = await writeForeignData(fixture, type, key)
      const locksmith = await fixture.createLocksmith({ via })
      const claims = [
        locksmith.acquire(fixture.name),
        locksmith.tryAcquire(fixture.name),
        locksmith.semaphore(fixture.name, 3).acquire(),
        locksmith.readWriteLock(fixture.name).read.acquire(),
      ]
      for (const error of await settles(Promise.all(claims.map(expectRejection)))) {
        expect(error).toMatchObject({ ...conflict(key, type), key: fixture.name })
      }
      await expectUntouched()
      expect(await fixture.allKeys()).toEqual([])
    },
  )
}

for (const [suffix, types] of [
  [':queue', ['string', 'list', 'set', 'hash', 'stream']],
  [':waiters', ['string', 'list', 'set', 'zset', 'stream']],
] as const) {
  for (const type of types) {
    test.concurrent(`a ${type} in <name>${suffix}: rejects waiters with LOCK_CONFLICT and does not affect the holder`, async (context) => {
      const fixture = await openFixture(context)
      const key = fixture.keys.stateKey(fixture.name) + suffix
      const expectUntouched = await writeForeignData(fixture, type, key)
      const locksmith = await fixture.createLocksmith()
      const lock = await locksmith.acquire(fixture.name)
      expect(await expectRejection(locksmith.acquire(fixture.name))).toMatchObject({ ...conflict(key, type), key: fixture.name })
      expect(await locksmith.tryAcquire(fixture.name)).toBeNull()
      await lock.extend()
      expect(await lock.release()).toEqual({ released: true })
      expect(await (await locksmith.acquire(fixture.name)).release()).toEqual({ released: true })
      await expectUntouched()
    })
  }
}

test.concurrent('foreign data written while a lock is held: the lock is lost at its deadline, and release() leaves the data intact', async (context) => {
  const fixture = await openFixture(context)
  const ttlMs = 3_000
  const locksmith = await fixture.createLocksmith({ ttlMs })
  const lock = await locksmith.acquire(fixture.name)
  const { signal } = lock
  const key = fixture.keys.stateKey(fixture.name)
  // SET replaces the key atomically. A renewal that found no key would report a loss instead.
  const expectUntouched = await writeForeignData(fixture, 'string', key)
  const { message } = await fixture.events.waitFor('unknown')
  expect(message.error).toMatchObject({ message: expect.stringContaining(key) })
  expect(await abortedBefore(signal, getServerExpiryMs(performance.now() + lock.remainingMs, ttlMs))).toMatchObject({ code: 'LOCK_LOST' })
  expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
  await locksmith.close()
  await expectUntouched()
})

test.concurrent('a foreign key does not stop query() from reporting other locks', async (context) => {
  const fixture = await openFixture(context)
  const expectUntouched = await writeForeignData(fixture, 'string', fixture.keys.stateKey('foreign'))
  const locksmith = await fixture.createLocksmith()
  const lock = await locksmith.acquire(fixture.name)
  expect((await locksmith.query()).held).toMatchObject([{ name: fixture.name, fencingToken: lock.fencingToken }])
  await expectUntouched()
})
