import { AsyncLocalStorage } from 'node:async_hooks'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { LEASE_MS, outlastLease } from '../../support/real-clocks.js'
import { isLastToken } from '../../support/servers/redis.js'
import { useReplicaSet } from '../../support/servers/replicas.js'
import { describeEachStore } from '../../support/stores.js'
import { activeResources, expectNoMoreResources } from '../../support/util/leaks.js'
import { until } from '../../support/util/until.js'

/** `once` with mixed callers: some abort or time out, some acquire the lock itself, and some have their own options or async context. */

afterEach(() => void vi.useRealTimers())

/** Creates callbacks that run until the test calls `end()`, and resolve to their caller's name. */
function createCallbacks() {
  const ends: (() => void)[] = []
  const runs: string[] = []
  const by = (caller: string) => async () => {
    runs.push(caller)
    await new Promise<void>((resolve) => ends.push(resolve))
    return caller
  }
  const ran = (count: number) => until(() => runs.length === count, { description: `${count} runs have started` })
  return { by, runs, ran, end: (index = 0) => ends.splice(index, 1)[0]?.() }
}

let count = 0
const uniqueName = () => `job${count++}`

describeEachStore((store) => {
  const { create, redis } = store

  describe('once callers', () => {
    test.each([
      ['aborts', () => ({ signal: AbortSignal.timeout(50) })],
      ['times out', () => ({ waitMs: 50 })],
    ])('delivers the result to the remaining local callers when the first one %s', async (_what, options) => {
      const [locksmith, other] = [create(), create()]
      const name = uniqueName()
      const { by, ran, runs, end } = createCallbacks()
      const first = locksmith.once(name, by('one'))
      await ran(1)
      const abandoned = getRejection(other.once(name, options(), by('impatient')))
      const remaining = [other.once(name, by('x')), other.once(name, { ttlMs: 5_000 }, by('y')), other.once(name, { priority: 1 }, by('z'))]
      await abandoned
      await waitForWaiters(other, name, 3)
      end()
      expect(await Promise.all([first, ...remaining])).toEqual(['one', 'one', 'one', 'one'])
      expect(runs).toEqual(['one'])
    })

    test('delivers the result when a caller aborts behind a local acquire() call', async () => {
      const [locksmith, other] = [create(), create()]
      const name = uniqueName()
      const { by, ran, runs, end } = createCallbacks()
      const first = locksmith.once(name, by('one'))
      await ran(1)
      const lock = other.acquire(name)
      const controller = new AbortController()
      const abandoned = getRejection(other.once(name, { signal: controller.signal }, by('impatient')))
      const remaining = other.once(name, by('patient'))
      await waitForWaiters(locksmith, name, 2)
      controller.abort()
      await abandoned
      // The server again has two waiters from that process.
      await waitForWaiters(locksmith, name, 2)
      end()
      expect(await Promise.all([first, remaining])).toEqual(['one', 'one'])
      expect(runs).toEqual(['one'])
      await (await lock).release()
    })

    test("delivers the next run's result to callers queued behind a local acquire() call when the lock is lost", async () => {
      const [locksmith, other] = [create(), create()]
      const name = uniqueName()
      const { by, ran, runs, end } = createCallbacks()
      const first = locksmith.once(name, by('lost'))
      await ran(1)
      const next = other.once(name, by('next'))
      await waitForWaiters(other, name, 1)
      const lock = locksmith.acquire(name)
      const last = locksmith.once(name, by('last'))
      await waitForWaiters(other, name, 3)
      await other.forceRelease(name)
      await ran(2)
      // Both waiters are queued on the server.
      await waitForWaiters(other, name, 2)
      end()
      end()
      expect(await Promise.all([first, next, last])).toEqual(['lost', 'next', 'next'])
      expect(runs).toEqual(['lost', 'next'])
      await (await lock).release()
    })

    test("starts the next caller's run immediately if the lock is released early, and shares that run's result", async () => {
      const [locksmith, other] = [create(), create()]
      const name = uniqueName()
      const { by, ran, runs, end } = createCallbacks()
      let release = () => {}
      const mayRelease = new Promise<void>((resolve) => (release = resolve))
      const first = locksmith.once(name, async (lock) => {
        await mayRelease
        await lock.release()
        return by('released')()
      })
      await until(async () => (await locksmith.query({ name })).held.length === 1)
      const others = [...'abc'].map((caller) => locksmith.once(name, by(caller)))
      others.push(other.once(name, by('another')))
      await waitForWaiters(locksmith, name, 4)
      release()
      await ran(2)
      // The second run has started, and finishes first.
      const [next = ''] = runs.filter((caller) => caller !== 'released')
      end(runs.indexOf(next))
      expect(await Promise.all(others)).toEqual([next, next, next, next])
      end()
      expect(await first).toBe('released')
      expect(runs).toHaveLength(2)
    })

    test('uses one queue slot per process, even if handoff is disabled', async () => {
      const [locksmith, other] = [create({ handOverLimit: 0 }), create({ handOverLimit: 0 })]
      const name = uniqueName()
      const { by, ran, runs, end } = createCallbacks()
      const first = locksmith.once(name, by('one'))
      await ran(1)
      const others = [locksmith, other].flatMap((locksmith) => Array.from({ length: 20 }, () => locksmith.once(name, by('other'))))
      await waitForWaiters(create(), name, 2)
      end()
      expect(new Set(await Promise.all([first, ...others]))).toEqual(new Set(['one']))
      expect(runs).toEqual(['one'])
    })

    test("preserves each caller's async context, in the callback and after the call", async () => {
      const request = new AsyncLocalStorage<string>()
      const [locksmith, other] = [create(), create()]
      const name = uniqueName()
      const seen: unknown[] = []
      const { by, ran, end } = createCallbacks()
      const call = (locksmith: Locksmith, caller: string) =>
        request.run(caller, async () => {
          const run = by(caller)
          const result = locksmith.once(name, () => {
            seen.push(`${caller} runs as ${request.getStore()}`)
            return run()
          })
          await result.catch(() => {})
          seen.push(`${caller} goes on as ${request.getStore()}`)
        })
      const first = call(locksmith, 'a')
      await ran(1)
      const others = [call(locksmith, 'b'), call(other, 'c'), call(other, 'd')]
      await waitForWaiters(locksmith, name, 2)
      await locksmith.forceRelease(name)
      await ran(2)
      end()
      end()
      await Promise.all([first, ...others])
      for (const line of seen) expect(line).toMatch(/^(.) .* as \1$/)
      expect(seen).toHaveLength(6)
    })

    test('reports the metadata of the running caller and of waiters', async () => {
      const [locksmith, other] = [create(), create()]
      const name = uniqueName()
      const { by, ran, end } = createCallbacks()
      const first = locksmith.once(name, { metadata: { why: 'it is night' } }, by('one'))
      await ran(1)
      const second = other.once(name, { metadata: { why: 'me too' } }, by('another'))
      await waitForWaiters(locksmith, name, 1)
      const { held, pending } = await locksmith.query({ name })
      expect([...held, ...pending].map(({ metadata }) => metadata)).toEqual([{ why: 'it is night' }, { why: 'me too' }])
      end()
      expect(await Promise.all([first, second])).toEqual(['one', 'one'])
    })

    test('supports a callback that outlasts its lease, and callers that use fake timers', async () => {
      const [locksmith, other] = [create(), create()]
      const name = uniqueName()
      const { by, ran, runs, end } = createCallbacks()
      const locks: HeldLock[] = []
      const first = locksmith.once(name, { ttlMs: LEASE_MS }, (lock) => {
        locks.push(lock)
        return by('one')()
      })
      await ran(1)
      vi.useFakeTimers()
      const others = [locksmith, other].map((locksmith) => locksmith.once(name, { ttlMs: LEASE_MS }, by('other')))
      vi.useRealTimers()
      await waitForWaiters(locksmith, name, 2)
      await outlastLease(locks[0]!)
      end()
      expect(await Promise.all([first, ...others])).toEqual(['one', 'one', 'one'])
      expect(runs).toEqual(['one'])
    })
  })

  if (redis)
    test('leaves no timer, listener or permanent key behind', async () => {
      await create().using('warm-up', () => {})
      const before = activeResources()
      const [locksmith, other] = [create(), create()]
      const controller = new AbortController()
      const { signal } = controller
      const add = vi.spyOn(signal, 'addEventListener')
      const remove = vi.spyOn(signal, 'removeEventListener')
      await locksmith.once('alone', { signal }, () => 1)
      expect((await redis.leftovers()).filter((leftover) => !isLastToken(leftover))).toEqual([])
      const { by, ran, end } = createCallbacks()
      const first = locksmith.once('k', { signal }, by('one'))
      await ran(1)
      const others = [locksmith, other].flatMap((locksmith) =>
        Array.from({ length: 50 }, () => locksmith.once('k', { signal, waitMs: 60_000 }, by('x'))),
      )
      await waitForWaiters(create(), 'k', 2)
      end()
      await Promise.all([first, ...others])
      expect(remove.mock.calls.length).toBe(add.mock.calls.length)
      // The result stays for the waiter TTL, so that a late waiter still receives it.
      for (const leftover of await redis.leftovers())
        expect(isLastToken(leftover) || (leftover.key.endsWith(':outcome') && leftover.ttlMs > 0 && leftover.ttlMs <= 10_000)).toBe(true)
      await Promise.all([locksmith.close(), other.close()])
      await expectNoMoreResources(before)
    })

  if (redis)
    describe('with minReplicas', () => {
      const servers = useReplicaSet({ replicas: 1 })

      test('runs once a replica has the lock, and delivers the result to all callers', async () => {
        const { port } = await servers.set.whenPrimary()
        const [locksmith, other] = [0, 1].map(() => createLocksmith({ nodes: [port], minReplicas: 1 })) as [Locksmith, Locksmith]
        const { by, ran, runs, end } = createCallbacks()
        const first = locksmith.once('k', by('one'))
        await ran(1)
        const others = [locksmith, other, other].map((locksmith) => locksmith.once('k', by('other')))
        await waitForWaiters(locksmith, 'k', 2)
        end()
        expect(await Promise.all([first, ...others])).toEqual(['one', 'one', 'one', 'one'])
        expect(runs).toEqual(['one'])
        await Promise.all([locksmith.close(), other.close()])
      })
    })
})

test('runs a cron job once a minute across processes that start up to 3 s apart, on a fake clock', async () => {
  const clock = new FakeClock()
  const clockedStore = new TestStore({ clock })
  const locksmiths = Array.from({ length: 5 }, () => createLocksmith({ store: clockedStore }))
  const ran: number[] = []
  for (let minute = 0; minute < 3; minute++) {
    for (const [i, locksmith] of locksmiths.entries()) {
      const { ran: didRun } = await locksmith.tryOnce('nightly', { keepMs: 10_000 }, () => clock.advance(100))
      if (didRun) ran.push(minute * 5 + i)
      await clock.advance(750)
    }
    await clock.advance(56_000)
  }
  expect(ran).toEqual([0, 5, 10])
})

test.each(['once', 'tryOnce'])('%s: runs a job once per period, regardless of its duration or an early start', async (method) => {
  const clock = new FakeClock()
  const clockedStore = new TestStore({ clock })
  const locksmiths = Array.from({ length: 3 }, () => createLocksmith({ store: clockedStore }))
  const runs: number[] = []
  const startMs = clock.now()
  // Each row: how early the period's first instance starts, and how long the job takes.
  for (const [period, [earlyMs, workMs]] of [
    [0, 50_000],
    [5_000, 10],
    [0, 53_000],
    [1, 30_000],
    [5_900, 1],
  ].entries()) {
    await clock.advance(startMs + (period + 1) * 60_000 - earlyMs! - clock.now())
    const job = async () => {
      runs.push(period)
      await clock.advance(workMs!)
    }
    for (const locksmith of locksmiths) {
      if (method === 'once') await locksmith.once('nightly', { everyMs: 60_000 }, job)
      else await locksmith.tryOnce('nightly', { everyMs: 60_000 }, job)
      if (workMs! < 50_000) await clock.advance(100)
    }
  }
  expect(runs).toEqual([0, 1, 2, 3, 4])
})

test.each([55_000, 61_000, 150_000])('everyMs runs a job once after an outage of %i ms, and again at the next tick', async (outageMs) => {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const job = vi.fn()
  const tick = () => createLocksmith({ store }).once('digest', { everyMs: 60_000 }, job)
  const nextTickMs = clock.now() + (outageMs < 120_000 ? 120_000 : 180_000)
  await store.disconnect()
  const delayed = tick()
  await clock.advance(outageMs)
  await store.reconnect()
  await clock.advance(2_000)
  await delayed
  // The request of an instance that reconnects later.
  await tick()
  expect(job).toHaveBeenCalledTimes(1)
  await clock.advance(nextTickMs - clock.now())
  await tick()
  expect(job).toHaveBeenCalledTimes(2)
})

test('rejects an invalid everyMs, and everyMs combined with keepMs', async () => {
  const locksmith = createLocksmith({ store: new TestStore() })
  for (const [options, option] of [
    [{ everyMs: 0 }, 'everyMs'],
    [{ everyMs: Number.NaN }, 'everyMs'],
    [{ everyMs: 60_000, keepMs: 0 }, 'keepMs'],
  ] as const) {
    expect(await getRejection(locksmith.once('k', options, () => {}))).toMatchObject({ code: 'LOCK_OPTION', option })
  }
})
