import { describe, expect, test } from 'vitest'
import halocksmith, { HALocksmith, type LockFunction, type Release } from '../../src/index.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../support/locksmiths.js'
import { useWorkers } from '../support/processes/processes.js'
import { useWaitsAfterReply } from '../support/real-clocks.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'
import { useLegacy } from '../support/v2/legacy.js'

/** The halocksmith 2 API: callbacks, durations in seconds, and exact error messages. */

const redis = useRedis()
const spawnWorker = useWorkers()
const makeLocksmith = useLocksmiths(redis)
const waitsMs = useWaitsAfterReply()
const createLock = useLegacy(redis)

/** Calls `lock` with a callback, and resolves to the callback's arguments. */
function call(lock: LockFunction, key?: string): Promise<{ error: any; release: Release; args: unknown[] }> {
  return new Promise((resolve) => {
    const callback = (...args: unknown[]) => resolve({ error: args[0], release: args[1] as Release, args })
    if (key === undefined) lock(callback)
    else lock(key, callback)
  })
}

/** Calls `release` with a callback, and resolves to the callback's arguments. */
const releaseWith = (release: Release): Promise<unknown[]> =>
  new Promise((resolve) => {
    void release((...args: unknown[]) => resolve(args)).catch(() => {})
  })

/** Waits for the signal to abort. A short lease may expire before the listener is added. */
const waitForLoss = async ({ signal }: Release) =>
  signal.aborted || new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }))

describe('a lock', () => {
  test('is passed to the callback as a release function', async () => {
    const lock = createLock()
    const { args, release } = await call(lock, 'k')
    expect(args).toEqual([null, expect.any(Function)])
    expect(release.length).toBe(1)
    expect(Number.isSafeInteger(release.fencingToken)).toBe(true)
    expect(release.signal.aborted).toBe(false)
    expect(await redis.keys()).toEqual(['__halocksmith:k', '__halocksmith:{k}'])
    expect(await releaseWith(release)).toEqual([null])
    await redis.expectOnlyTokens()
  })

  test('is requested by a call that returns undefined', () => {
    expect(createLock()('k', () => {})).toBeUndefined()
  })

  test('excludes other callers, and is granted to each of them after the release', async () => {
    const [a, b] = [createLock(), createLock()]
    const { release } = await call(a, 'k')
    const order: string[] = []
    const acquisitions = [b, a, createLock()].map(async (lock, i) => {
      const acquired = await call(lock, 'k')
      order.push(`${i}`)
      await acquired.release()
    })
    await waitForWaiters(makeLocksmith(), 'k', 3)
    expect(order).toEqual([])
    await release()
    await Promise.all(acquisitions)
    expect(order).toHaveLength(3)
  })

  test('uses the empty key if the key is omitted', async () => {
    const [a, b] = [createLock(), createLock({ retries: 0 })]
    const { release } = await call(a)
    expect((await call(b, '')).error.message).toBe('maximum retries hit while aquiring lock for: ')
    expect((await call(b)).error.message).toBe('maximum retries hit while aquiring lock for: ')
    await release()
    expect((await call(b)).error).toBeNull()
  })

  test('is shared with the locksmith API', async () => {
    const lock = createLock()
    const { release } = await call(lock, 'k')
    const { held } = await lock.locksmith.query({ name: 'k' })
    expect(held[0]?.fencingToken).toBe(release.fencingToken)
    expect(await makeLocksmith().tryAcquire('k')).toBeNull()
  })
})

describe('the promise', () => {
  test('resolves to the release function', async () => {
    const lock = createLock()
    const release = await lock('k')
    expect(release.length).toBe(1)
    await expect(release()).resolves.toBeUndefined()
    await (await lock()).call(undefined)
    await redis.expectOnlyTokens()
  })

  test('rejects with the halocksmith 2 message and an error code', async () => {
    const lock = createLock({ retries: 0 })
    await lock('k')
    expect(await getRejection(lock('k'))).toMatchObject({
      message: 'maximum retries hit while aquiring lock for: k',
      code: 'LOCK_TIMEOUT',
      key: 'k',
    })
  })

  test('resolves to a function that supports `await using`', async () => {
    const lock = createLock()
    const release = await lock('k')
    await release[Symbol.asyncDispose]()
    expect(await makeLocksmith().tryAcquire('k')).not.toBeNull()
  })
})

describe('timeout in seconds', () => {
  test.each([
    [undefined, 120],
    [20, 20],
    [7.5, 7.5],
    [100_000, 100_000],
  ])('timeout %d is a lease of %d s, which is not renewed', async (timeout, seconds) => {
    const lock = createLock(timeout === undefined ? {} : { timeout })
    await lock('k')
    const { held } = await lock.locksmith.query({ name: 'k' })
    expect(held[0]?.expiresInMs).toBeLessThanOrEqual(seconds * 1_000)
    expect(held[0]?.expiresInMs).toBeGreaterThan(seconds * 1_000 - 5_000)
  })

  test('an unreleased lock expires with its lease', async () => {
    const lock = createLock({ timeout: 0.3 })
    const release = await lock('k')
    const aborted = waitForLoss(release)
    const next = await makeLocksmith().acquire('k')
    await aborted
    expect(release.signal.reason).toMatchObject({ code: 'LOCK_LOST' })
    expect(next.fencingToken).toBeGreaterThan(release.fencingToken)
  })

  test('a lock that was waited for gets the full lease', async () => {
    const lock = createLock({ timeout: 100 })
    const first = await lock('k')
    const waiting = lock('k')
    await waitForWaiters(lock.locksmith, 'k')
    await first()
    await waiting
    // The grant lasts only for the claim window until it is confirmed.
    await until(async () => ((await lock.locksmith.query({ name: 'k' })).held[0]?.expiresInMs ?? 0) > 90_000)
  })
})

describe('waiting', () => {
  test('with 0 retries makes exactly one attempt', async () => {
    const [a, b] = [createLock(), createLock({ retries: 0 })]
    // A holder subscribes in the background unless it is already subscribed, as it is after `once`.
    await a.locksmith.once('warm-up', () => {})
    // The first request also checks the server.
    await b.locksmith.once('first request', () => {})
    await a('k')
    const { result, calls } = await redis.countCommands(() => call(b, 'k'))
    expect(result.args).toHaveLength(1)
    expect(result.error.message).toBe('maximum retries hit while aquiring lock for: k')
    expect(calls.evalsha).toBe(1)
    expect((await a.locksmith.query()).pending).toEqual([])
  })

  test.each([
    [{ retries: 3, retryTimeout: 200 }, 600],
    [{ retries: 1, retryTimeout: 500 }, 500],
    [{ retries: Number.POSITIVE_INFINITY, retryTimeout: 0 }, 0],
    [{ retries: 5, retryTimeout: 0 }, 0],
  ])('%j lasts %d ms', async (options, durationMs) => {
    const [a, b] = [createLock(), createLock(options)]
    await b('warm-up')
    await a('k')
    waitsMs.clear()
    const startMs = performance.now()
    const { error } = await call(b, 'k')
    expect(performance.now() - startMs).toBeGreaterThanOrEqual(durationMs - 1)
    expect([...waitsMs]).toEqual(durationMs === 0 ? [] : [durationMs])
    expect(error).toMatchObject({ message: 'maximum retries hit while aquiring lock for: k', code: 'LOCK_TIMEOUT' })
  })

  test('does not poll', async () => {
    const [a, b] = [createLock(), createLock({ retries: 60_000, retryTimeout: 1 })]
    await b('warm-up')
    const release = await a('k')
    const { calls } = await redis.countCommands(async () => {
      const waiting = call(b, 'k')
      await waitForWaiters(a.locksmith, 'k')
      await release()
      expect((await waiting).error).toBeNull()
    })
    // The acquire request, this test's queries, the release and the confirmation.
    expect(calls.evalsha).toBeLessThan(30)
  })
})

describe('release', () => {
  test('reports the halocksmith 2 error after the lease expired, and does not release the next holder', async () => {
    const [a, b] = [createLock({ timeout: 0.2 }), createLock()]
    const { release } = await call(a, 'k')
    const next = await b('k')
    const [error, ...rest] = (await releaseWith(release)) as [any]
    expect(rest).toEqual([])
    expect(error).toMatchObject({ message: 'you released your lock after expiration on key: k', code: 'LOCK_LOST', key: 'k' })
    expect(await makeLocksmith().tryAcquire('k')).toBeNull()
    expect(next.signal.aborted).toBe(false)
    expect(await releaseWith(next)).toEqual([null])
  })

  test('rejects with that error, but never causes an unhandled rejection', async () => {
    const lock = createLock({ timeout: 0.1 })
    const release = await lock('k')
    await waitForLoss(release)
    void release()
    expect(await getRejection(release())).toMatchObject({ message: 'you released your lock after expiration on key: k' })
  })

  test('is idempotent', async () => {
    const [a, b] = [createLock(), createLock()]
    const { release } = await call(a, 'k')
    const results = await Promise.all([releaseWith(release), releaseWith(release)])
    const next = await b('k')
    expect([...results, await releaseWith(release)]).toEqual([[null], [null], [null]])
    expect(await makeLocksmith().tryAcquire('k')).toBeNull()
    await next()
  })

  test('needs no callback', async () => {
    const lock = createLock()
    const { release } = await call(lock, 'k')
    void release()
    expect((await call(lock, 'k')).error).toBeNull()
  })
})

describe('a callback', () => {
  test('is called exactly once for each lock, and for each release', async () => {
    const lock = createLock()
    const counts = new Map<string, number>()
    const count = (event: string) => counts.set(event, (counts.get(event) ?? 0) + 1)
    await Promise.all(
      Array.from(
        { length: 30 },
        (_, i) =>
          new Promise<void>((resolve) => {
            lock(`k${i % 5}`, (error, release) => {
              count(`lock ${i} ${error}`)
              void release?.((releaseError) => {
                count(`release ${i} ${releaseError}`)
                resolve()
              })
            })
          }),
      ),
    )
    await lock.close()
    expect(counts.size).toBe(60)
    expect(new Set(counts.values())).toEqual(new Set([1]))
  })

  test('receives an error for an invalid key, and an invalid callback throws synchronously', async () => {
    const lock = createLock() as any
    for (const key of ['\ud800', `${'x'.repeat(600)}\ud800`]) expect((await call(lock, key)).error).toMatchObject({ code: 'LOCK_OPTION' })
    for (const callback of [5, 'x', {}, null]) expect(() => lock('k', callback)).toThrow('callback must be a function')
  })

  test('can be used with a non-string key, which is appended to the prefix as in halocksmith 2', async () => {
    const lock = createLock() as any
    const { release } = await call(lock, 5 as any)
    expect(await lock.locksmith.tryAcquire('5')).toBeNull()
    await release()
  })

  test('receives LOCK_CLOSED after the lock function is closed', async () => {
    const lock = createLock()
    const { release } = await call(lock, 'k')
    await lock.close()
    expect((await call(lock, 'k')).error).toMatchObject({ code: 'LOCK_CLOSED' })
    expect(await releaseWith(release)).toHaveLength(1)
  })

  test.each([
    ['throws with the lock', ['uncaughtException mine']],
    ['throws without the lock', ['uncaughtException mine']],
    ['throws at the release', ['uncaughtException mine']],
    ['throws at a late release', ['uncaughtException mine']],
    ['releases late without a callback', []],
    ['releases late with something that is no callback', []],
  ])('that %s: the process sees %j', async (scenario, expected) => {
    const worker = spawnWorker('callbacks.cjs', {}, { env: { REDIS_ADDRESS: `${redis.host}:${redis.port}`, SCENARIO: scenario } })
    expect((await worker.next('done')).seen).toEqual(expected)
    expect(await worker.exited).toEqual({ code: 0, signal: null })
  })
})

describe('HALocksmith', () => {
  test('provides the same API as a class', async () => {
    const smith = new HALocksmith({ nodes: [redis.port], retries: 0 })
    const { release } = await call(smith.lock, 'k')
    expect((await call(smith.lock, 'k')).error.message).toBe('maximum retries hit while aquiring lock for: k')
    expect(smith.locksmith).toBe(smith.lock.locksmith)
    expect(await releaseWith(release)).toEqual([null])
    await smith.close()
    expect(await getRejection(smith.lock('k'))).toMatchObject({ code: 'LOCK_CLOSED' })
  })
})

test('exports the factory as the default export', () => {
  expect(halocksmith.length).toBe(1)
})
