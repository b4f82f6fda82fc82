import { afterEach, describe, expect, onTestFinished, test } from 'vitest'
import { type HeldLock, type Locksmith, onLockEvent } from '../../../src/index.js'
import { collectEvents, getRejection, waitUntilFree } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** `using` rejects with the callback's error, whatever happens to the lock meanwhile. Only a loss replaces the callback's result. */

const NAME = 'k'
const THROWN: [string, () => unknown][] = [
  ['an Error', () => new Error('mine')],
  ['an Error that resembles a lock error', () => Object.assign(new Error('mine'), { code: 'LOCK_LOST', releaseError: 'theirs' })],
  ['a string', () => 'text'],
  ['a frozen object', () => Object.freeze({ frozen: true })],
  ['undefined', () => undefined],
  ['null', () => null],
]

describeEachStore((store) => {
  const { create, redis } = store

  /** Events that can affect the lock during the callback, with the error code that the release then reports. */
  const INCIDENTS: Record<string, { happen: (lock: HeldLock, other: Locksmith) => unknown; code?: string; ttlMs?: number }> = {
    nothing: { happen: () => {} },
    'released inside': { happen: (lock) => lock.release() },
    'force-released': { happen: (_lock, other) => other.forceRelease(NAME), code: 'LOCK_LOST' },
    'key deleted': { happen: () => store.loseLocks(), code: 'LOCK_LOST' },
    'lease expired': {
      happen: (lock) => until(() => lock.state === 'lost'),
      code: 'LOCK_LOST',
      ttlMs: 150,
    },
    ...(redis && {
      'server killed': { happen: () => redis.server.kill(), code: 'LOCK_LOST', ttlMs: 300 },
      // Revoke the ACL permissions that a release needs.
      'release rejected': { happen: () => redis.command('ACL', 'SETUSER', 'default', '-evalsha', '-eval'), code: 'LOCK_UNAVAILABLE' },
    }),
  }

  afterEach(async () => {
    if (redis === undefined) return
    if (!redis.server.alive) await redis.server.start()
    await redis.command('ACL', 'SETUSER', 'default', '+@all')
  })

  describe.each(Object.keys(INCIDENTS))('%s', (incident) => {
    const { happen, code, ttlMs = 30_000 } = INCIDENTS[incident]!
    const options = { ttlMs, autoExtend: false }

    test.each(THROWN)('rethrows %s', async (_, createThrown) => {
      const [locksmith, other] = [create(), create()]
      await other.using('warm-up', () => {})
      const thrown = createThrown()
      const before = thrown instanceof Error ? Object.keys(thrown) : []
      const settled = await locksmith
        .using(NAME, options, async (lock) => {
          await happen(lock, other)
          throw thrown
        })
        .then(
          (value) => ({ value }),
          (error) => ({ error }),
        )
      expect(settled).toHaveProperty('error')
      expect((settled as { error: unknown }).error).toBe(thrown)
      if (!(thrown instanceof Error)) return
      expect(thrown.message).toBe('mine')
      // The added `releaseError` property is not enumerable.
      expect(Object.keys(thrown)).toEqual(before)
      const { releaseError } = thrown as { releaseError?: unknown }
      if (code === undefined) expect(releaseError).toBe((createThrown() as { releaseError?: unknown }).releaseError)
      else expect(releaseError).toMatchObject({ code, key: NAME })
    })

    test('by default, rejects exactly if the lock was lost during the callback', async () => {
      const [locksmith, other] = [create(), create()]
      await other.using('warm-up', () => {})
      let hasExpired = false
      const running = locksmith.using(NAME, options, async (lock) => {
        await happen(lock, other)
        hasExpired = lock.state === 'lost'
        return 'result'
      })
      const outcome = await running.catch((error) => error.code)
      // The release to a killed server gets no reply. The result then stands, unless the lease had expired before.
      const isLost = incident === 'server killed' ? hasExpired : code === 'LOCK_LOST'
      expect(outcome).toBe(isLost ? 'LOCK_LOST' : 'result')
    })

    test('with throwIfLost: false, resolves to the result, and publishes a release failure as a warning', async () => {
      const [locksmith, other] = [create(), create()]
      await other.using('warm-up', () => {})
      const result = { some: 'result' }
      const warnings = await collectEvents('halocksmith:warning', async () => {
        const settled = await locksmith.using(NAME, { ...options, throwIfLost: false }, async (lock) => {
          await happen(lock, other)
          return result
        })
        expect(settled).toBe(result)
      })
      expect(warnings.map((warning) => [warning.name, warning.code])).toEqual(code === undefined ? [] : [[NAME, code]])
    })
  })

  test.each<[string, (first: Locksmith, second: Locksmith) => Promise<HeldLock>]>([
    ['an acquired lock', (first) => first.acquire(NAME)],
    ['a restored lock', async (first, second) => second.restore((await first.acquire(NAME)).serialize())],
    ['the lock of an owner', (first) => first.acquire(NAME, { owner: 'run' })],
  ])('await using throws the loss of %s at the end of its block', async (_, obtain) => {
    const runBlock = async () => {
      await using lock = await obtain(create(), create())
      await create().forceRelease(NAME)
      await until(() => lock.state === 'lost')
    }
    expect(await getRejection(runBlock())).toMatchObject({ code: 'LOCK_LOST', key: NAME })
  })

  test('tryUsing skips its callback while the lock is busy, whatever the default of waitMs', async () => {
    const lock = await create().acquire(NAME)
    // A call that joins the queue gets the lock, so that the test does not hang.
    onTestFinished(onLockEvent('halocksmith:waiting', () => void lock.release()))
    for (const locksmith of [create(), create({ waitMs: 600_000 })]) {
      expect(await locksmith.tryUsing(NAME, () => 'ran')).toEqual({ ran: false })
      expect(await locksmith.mutex(NAME, { waitMs: 600_000 }).tryUsing(() => 'ran')).toEqual({ ran: false })
    }
    await lock.release()
    expect(await create().tryUsing(NAME, () => 'ran')).toEqual({ ran: true, value: 'ran' })
  })

  describe('using', () => {
    test('rejects options after the callback instead of ignoring them', async () => {
      const locksmith = create()
      const callWithOptionsLast = (using: (...args: any[]) => Promise<unknown>) => getRejection(using(() => 'ran', { waitMs: 5 }))
      const expectedError = { code: 'LOCK_OPTION', option: 'options', message: expect.stringContaining('must come before the callback') }
      expect(await callWithOptionsLast((...args) => locksmith.using(NAME, ...(args as [any, any])))).toMatchObject(expectedError)
      expect(await callWithOptionsLast(locksmith.mutex(NAME).using as any)).toMatchObject(expectedError)
    })

    test('holds the lock while the callback runs, whether it returns or throws', async () => {
      const [locksmith, other] = [create(), create()]
      const attempt = async () => {
        expect(await other.tryAcquire(NAME)).toBeNull()
      }
      await locksmith.using(NAME, attempt)
      await locksmith.using(NAME, { ttlMs: 5_000 }, attempt)
      await locksmith.mutex(NAME).using(attempt)
      const failAsync = async () => {
        await attempt()
        throw new Error('mine')
      }
      const failSync = () => {
        throw new Error('mine')
      }
      for (const failing of [failAsync, failSync])
        expect(await getRejection(locksmith.using(NAME, failing))).toMatchObject({ message: 'mine' })
      await waitUntilFree(other, NAME)
      await store.expectNoLocks()
    })

    test('accepts a synchronous callback', async () => {
      const locksmith = create()
      expect(await locksmith.using(NAME, () => 5)).toBe(5)
      expect(await locksmith.using(NAME, () => undefined)).toBeUndefined()
    })

    test('does not call the callback if the lock is not acquired', async () => {
      const [locksmith, other] = [create(), create()]
      await other.acquire(NAME)
      let calls = 0
      const count = () => {
        calls += 1
      }
      expect(await getRejection(locksmith.using(NAME, { waitMs: 0 }, count))).toMatchObject({ code: 'LOCK_TIMEOUT' })
      expect(await getRejection(locksmith.using(NAME, { signal: AbortSignal.abort('reason') }, count))).toBe('reason')
      expect(calls).toBe(0)
    })

    test('releases both locks when a nested callback for another name throws', async () => {
      const locksmith = create()
      const thrown = new Error('mine')
      const nested = locksmith.using('outer', () =>
        locksmith.using('inner', () => {
          throw thrown
        }),
      )
      expect(await getRejection(nested)).toBe(thrown)
      await store.expectNoLocks()
    })
  })
})
