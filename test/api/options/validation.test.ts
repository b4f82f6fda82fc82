import { describe, expect, test } from 'vitest'
import type { AcquireOptions, Locksmith } from '../../../src/index.js'
import { createLocksmith, isLockError, LockOptionError } from '../../../src/index.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'

/** Invalid arguments are rejected before any command is sent. The server must not even see a connection. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

const expectOptionError = (error: unknown, option: string): void => {
  expect(error).toBeInstanceOf(LockOptionError)
  expect(isLockError(error, 'LOCK_OPTION')).toBe(true)
  expect((error as LockOptionError).option).toBe(option)
}

/** Runs `work` with a new locksmith, and asserts that the server received no command or connection. */
async function expectNoCommands(work: (locksmith: Locksmith) => unknown): Promise<void> {
  const locksmith = makeLocksmith()
  const { total } = await redis.countCommands(() => work(locksmith))
  expect(total).toBe(0)
  expect(await redis.clientList()).toEqual([])
}

const INVALID_OPTIONS: [string, unknown][] = [
  ...[-1, Number.NaN, 1.5, '100', Number.POSITIVE_INFINITY, 2 ** 53, null].map((value): [string, unknown] => ['ttlMs', value]),
  ...[Number.NEGATIVE_INFINITY, Number.NaN, '100', 2 ** 53, null].map((value): [string, unknown] => ['waitMs', value]),
  ...[Number.NaN, 1.5, '1', 2 ** 53, null].map((value): [string, unknown] => ['priority', value]),
  ...[-1, Number.NaN, 1.5, '1', 0, null].map((value): [string, unknown] => ['maxHoldMs', value]),
  ...[Number.NaN, '1', Number.POSITIVE_INFINITY, null].map((value): [string, unknown] => ['minHoldMs', value]),
  ['permits', 2],
  ['autoExtend', 'yes'],
  ['signal', {}],
  ...[-1, Number.NaN, 1.5, '1', 101, null].map((value): [string, unknown] => ['minReplicas', value]),
  ['metadata', { a: 1 }],
  ['timeout', 100],
]

describe('invalid acquire options', () => {
  test.each(INVALID_OPTIONS)('%s: %j', async (option, value) => {
    const options = { [option]: value } as AcquireOptions
    await expectNoCommands(async (locksmith) => {
      const errors = [
        await getRejection(locksmith.acquire('a', options)),
        await getRejection(locksmith.acquire(['a', 'b'], options)),
        await getRejection(locksmith.tryAcquire('a', options)),
        await getRejection(locksmith.using('a', options, () => {})),
        await getRejection(locksmith.mutex('a', options).acquire()),
        await getRejection(locksmith.mutex('a').tryAcquire(options)),
        await getRejection(locksmith.readWriteLock('a', options).read.acquire()),
        await getRejection(locksmith.readWriteLock('a').write.using(options, () => {})),
      ]
      if (option !== 'permits') errors.push(await getRejection(locksmith.semaphore('a', 5).acquire(options)))
      for (const error of errors) expectOptionError(error, option === 'metadata' ? 'metadata.a' : option)
      for (const error of errors) if (typeof value === 'number') expect(error.message).toContain(`got ${value}`)
    })
  })

  test.each([
    [{ minHoldMs: 200, maxHoldMs: 100 }, 'minHoldMs'],
    [{ ttlMs: 10 }, 'ttlMs'],
  ])('out of range or inconsistent: %j', async (options, option) => {
    await expectNoCommands(async (locksmith) => expectOptionError(await getRejection(locksmith.acquire('a', options)), option))
  })
})

describe('invalid semaphore arguments', () => {
  test.each([0, -1, 1.5, '2', Number.NaN, Number.POSITIVE_INFINITY, 2 ** 31, null, undefined])('limit: %j', async (limit) => {
    await expectNoCommands((locksmith) => {
      expect(() => locksmith.semaphore('a', limit as number)).toThrow(LockOptionError)
    })
  })

  test.each([0, -1, 1.5, '2', Number.NaN, Number.POSITIVE_INFINITY, 4, null])('permits: %j of 3', async (permits) => {
    await expectNoCommands(async (locksmith) => {
      const semaphore = locksmith.semaphore('a', 3)
      const options = { permits: permits as number }
      expectOptionError(await getRejection(semaphore.acquire(options)), 'permits')
      expectOptionError(await getRejection(semaphore.tryAcquire(options)), 'permits')
      expectOptionError(await getRejection(semaphore.using(options, () => {})), 'permits')
    })
  })
})

describe('invalid names', () => {
  test.each([undefined, null, 5, Symbol('s'), {}, () => 'a', 'x'.repeat(513), '\ud800', 'a\udfff', 'ä'.repeat(257)])('%s', async (name) => {
    await expectNoCommands(async (locksmith) => {
      const invalidName = name as string
      expectOptionError(await getRejection(locksmith.acquire(invalidName)), 'name')
      expectOptionError(await getRejection(locksmith.acquire(['a', invalidName])), 'name')
      expectOptionError(await getRejection(locksmith.tryAcquire(invalidName)), 'name')
      expectOptionError(await getRejection(locksmith.using(invalidName, () => {})), 'name')
      expectOptionError(await getRejection(locksmith.forceRelease(invalidName)), 'name')
      expect(() => locksmith.mutex(invalidName)).toThrow(LockOptionError)
      expect(() => locksmith.semaphore(invalidName, 2)).toThrow(LockOptionError)
      expect(() => locksmith.readWriteLock(invalidName)).toThrow(LockOptionError)
      if (name !== undefined) {
        expectOptionError(await getRejection(locksmith.query({ name: invalidName })), 'name')
        expectOptionError(await getRejection(locksmith.query({ prefix: invalidName })), 'prefix')
      }
    })
  })

  test('an empty list', async () => {
    await expectNoCommands(async (locksmith) => expectOptionError(await getRejection(locksmith.acquire([])), 'names'))
  })
})

describe('other invalid arguments', () => {
  test('of using, query and restore', async () => {
    await expectNoCommands(async (locksmith) => {
      const untyped = locksmith as any
      expectOptionError(await getRejection(untyped.using('a')), 'fn')
      expectOptionError(await getRejection(untyped.using('a', {})), 'fn')
      expectOptionError(await getRejection(untyped.using('a', {}, 'fn')), 'fn')
      expectOptionError(await getRejection(untyped.mutex('a').using()), 'fn')
      expectOptionError(await getRejection(untyped.semaphore('a', 2).using({ permits: 1 })), 'fn')
      expectOptionError(await getRejection(untyped.query({ names: 'a' })), 'names')
      expectOptionError(await getRejection(untyped.query(null)), 'filter')
      expect((await getRejection(untyped.query({ names: 'a' }))).message).toContain('query()')
      expectOptionError(await getRejection(untyped.restore('x')), 'serialized')
      expectOptionError(await getRejection(untyped.restore(undefined)), 'serialized')
    })
  })

  test('of createLocksmith', () => {
    const invalidOptions = [
      { ttlMs: 5 },
      { waitMs: '5' },
      { retries: 3 },
      { nodes: [] },
      { url: 'x y' },
      { client: 5 },
      { prefix: '{}' },
      5,
      null,
    ]
    for (const options of invalidOptions) expect(() => createLocksmith(options as object)).toThrow(LockOptionError)
  })
})

describe('an options object', () => {
  test('can be frozen and reused, and is not modified', async () => {
    const options = Object.freeze({ ttlMs: 5_000, waitMs: 10_000, metadata: Object.freeze({ who: 'me' }) })
    const copy = structuredClone(options)
    const locksmith = makeLocksmith(Object.freeze({ prefix: 'p:', redis: Object.freeze({ name: 'app' }) }))
    for (const name of ['a', 'b']) {
      await locksmith.using(name, options, () => {})
      await locksmith.mutex(name, options).using(options, () => {})
      await locksmith.semaphore(name, 2, options).using(Object.freeze({ ...options, permits: 2 }), () => {})
      await (await locksmith.readWriteLock(name, options).read.acquire(options)).release()
    }
    expect(options).toEqual(copy)
  })
})

test('accepts the maximum ttlMs and waitMs', async () => {
  const yearMs = 365 * 24 * 3_600_000
  const lock = await makeLocksmith({ ttlMs: yearMs, waitMs: yearMs }).acquire('a', { maxHoldMs: yearMs })
  expect(lock.remainingMs).toBeGreaterThan(yearMs - 10_000)
  await expect(lock.release()).resolves.toEqual({ released: true })
  await redis.expectOnlyTokens()
})
