import { AsyncLocalStorage } from 'node:async_hooks'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith, type LocksmithOptions } from '../../src/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { errorOf, useLocksmiths, waitersOf } from '../support/locksmiths.js'
import { LEASE_MS, outlastLease } from '../support/real-clocks.js'
import { isLastToken, useRedis } from '../support/servers/redis.js'
import { useReplicaSet } from '../support/servers/replicas.js'
import { activeResources, expectNoMoreResources } from '../support/util/leaks.js'
import { until } from '../support/util/until.js'

/** Callers of `once` that are not alike: some give up, some want the lock itself, some have options or a context of their own. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

afterEach(() => void vi.useRealTimers())

/** A section that runs until it is told to end, and resolves to its caller's name. */
function sections() {
  const ends: (() => void)[] = []
  const runs: string[] = []
  const by = (caller: string) => async () => {
    runs.push(caller)
    await new Promise<void>((resolve) => ends.push(resolve))
    return caller
  }
  const ran = (count: number) => until(() => runs.length === count, { what: `it ran ${count} times` })
  return { by, runs, ran, end: (which = 0) => ends.splice(which, 1)[0]?.() }
}

let count = 0
const fresh = () => `job${count++}`

const store = new TestStore()
const STORES: [string, (options?: LocksmithOptions) => Locksmith][] = [
  ['Redis', (options) => makeLocksmith(options)],
  ['memory', (options) => createLocksmith({ ...options, store })],
]

describe.each(STORES)('with locks in %s', (_, make) => {
  test.each([
    ['aborts', () => ({ signal: AbortSignal.timeout(50) })],
    ['waits no longer', () => ({ waitMs: 50 })],
  ])('the first of a process %s: those behind it have the result all the same', async (_what, options) => {
    const [one, another] = [make(), make()]
    const name = fresh()
    const { by, ran, runs, end } = sections()
    const first = one.once(name, by('one'))
    await ran(1)
    const impatient = errorOf(another.once(name, options(), by('impatient')))
    const patient = [
      another.once(name, by('x')),
      another.once(name, { ttlMs: 5_000 }, by('y')),
      another.once(name, { priority: 1 }, by('z')),
    ]
    await impatient
    await waitersOf(another, name, 3)
    end()
    expect(await Promise.all([first, ...patient])).toEqual(['one', 'one', 'one', 'one'])
    expect(runs).toEqual(['one'])
  })

  test('the same behind a claim of its process that wants the lock', async () => {
    const [one, another] = [make(), make()]
    const name = fresh()
    const { by, ran, runs, end } = sections()
    const first = one.once(name, by('one'))
    await ran(1)
    const lock = another.acquire(name)
    const controller = new AbortController()
    const impatient = errorOf(another.once(name, { signal: controller.signal }, by('impatient')))
    const patient = another.once(name, by('patient'))
    await waitersOf(one, name, 2)
    controller.abort()
    await impatient
    // Two of that process are known to the server again.
    await waitersOf(one, name, 2)
    end()
    expect(await Promise.all([first, patient])).toEqual(['one', 'one'])
    expect(runs).toEqual(['one'])
    await (await lock).release()
  })

  test('a lock is lost while others of its process wait behind one who wants the lock', async () => {
    const [one, another] = [make(), make()]
    const name = fresh()
    const { by, ran, runs, end } = sections()
    const first = one.once(name, by('lost'))
    await ran(1)
    const next = another.once(name, by('next'))
    await waitersOf(another, name, 1)
    const lock = one.acquire(name)
    const last = one.once(name, by('last'))
    await waitersOf(another, name, 3)
    await another.forceRelease(name)
    await ran(2)
    // The server has both of them.
    await waitersOf(another, name, 2)
    end()
    end()
    expect(await Promise.all([first, next, last])).toEqual(['lost', 'next', 'next'])
    expect(runs).toEqual(['lost', 'next'])
    await (await lock).release()
  })

  test('a lock that is released before its section ends: the next runs it at once, for all others', async () => {
    const [one, another] = [make(), make()]
    const name = fresh()
    const { by, ran, runs, end } = sections()
    let release = () => {}
    const first = one.once(name, async (lock) => {
      await new Promise<void>((resolve) => {
        release = resolve
      })
      await lock.release()
      return by('released')()
    })
    await until(async () => (await one.query({ name })).held.length === 1)
    const others = [...'abc'].map((caller) => one.once(name, by(caller)))
    others.push(another.once(name, by('another')))
    await waitersOf(one, name, 4)
    release()
    await ran(2)
    // The second has begun, and ends first.
    const [next = ''] = runs.filter((caller) => caller !== 'released')
    end(runs.indexOf(next))
    expect(await Promise.all(others)).toEqual([next, next, next, next])
    end()
    expect(await first).toBe('released')
    expect(runs).toHaveLength(2)
  })

  test('each process has one place in the queue, also where claims are never handed on', async () => {
    const [one, another] = [make({ handOverLimit: 0 }), make({ handOverLimit: 0 })]
    const name = fresh()
    const { by, ran, runs, end } = sections()
    const first = one.once(name, by('one'))
    await ran(1)
    const others = [one, another].flatMap((locksmith) => Array.from({ length: 20 }, () => locksmith.once(name, by('other'))))
    await waitersOf(make(), name, 2)
    end()
    expect(new Set(await Promise.all([first, ...others]))).toEqual(new Set(['one']))
    expect(runs).toEqual(['one'])
  })

  test('each caller goes on in its own context, and so does its section', async () => {
    const request = new AsyncLocalStorage<string>()
    const [one, another] = [make(), make()]
    const name = fresh()
    const seen: unknown[] = []
    const { by, ran, end } = sections()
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
    const first = call(one, 'a')
    await ran(1)
    const others = [call(one, 'b'), call(another, 'c'), call(another, 'd')]
    await waitersOf(one, name, 2)
    await one.forceRelease(name)
    await ran(2)
    end()
    end()
    await Promise.all([first, ...others])
    for (const line of seen) expect(line).toMatch(/^(.) .* as \1$/)
    expect(seen).toHaveLength(6)
  })

  test('metadata shows who runs it and who waits', async () => {
    const [one, another] = [make(), make()]
    const name = fresh()
    const { by, ran, end } = sections()
    const first = one.once(name, { metadata: { why: 'it is night' } }, by('one'))
    await ran(1)
    const second = another.once(name, { metadata: { why: 'me too' } }, by('another'))
    await waitersOf(one, name, 1)
    const { held, pending } = await one.query({ name })
    expect([...held, ...pending].map(({ metadata }) => metadata)).toEqual([{ why: 'it is night' }, { why: 'me too' }])
    end()
    expect(await Promise.all([first, second])).toEqual(['one', 'one'])
  })

  test('a section may take longer than its lease, and a test may stop the time', async () => {
    const [one, another] = [make(), make()]
    const name = fresh()
    const { by, ran, runs, end } = sections()
    const locks: HeldLock[] = []
    const first = one.once(name, { ttlMs: LEASE_MS }, (lock) => {
      locks.push(lock)
      return by('one')()
    })
    await ran(1)
    vi.useFakeTimers()
    const others = [one, another].map((locksmith) => locksmith.once(name, { ttlMs: LEASE_MS }, by('other')))
    vi.useRealTimers()
    await waitersOf(one, name, 2)
    await outlastLease(locks[0]!)
    end()
    expect(await Promise.all([first, ...others])).toEqual(['one', 'one', 'one'])
    expect(runs).toEqual(['one'])
  })
})

test('a cron job whose processes differ by 3 s runs once a minute, on a fake clock', async () => {
  const clock = new FakeClock()
  const own = new TestStore({ clock })
  const locksmiths = Array.from({ length: 5 }, () => createLocksmith({ store: own }))
  const ran: number[] = []
  for (let minute = 0; minute < 3; minute++) {
    for (const [i, locksmith] of locksmiths.entries()) {
      const { ran: itRan } = await locksmith.tryOnce('nightly', { keepMs: 10_000 }, () => clock.advance(100))
      if (itRan) ran.push(minute * 5 + i)
      await clock.advance(750)
    }
    await clock.advance(56_000)
  }
  expect(ran).toEqual([0, 5, 10])
})

test.each(['once', 'tryOnce'])('%s: a job runs once in each period, whatever it takes, and also if it is started early', async (method) => {
  const clock = new FakeClock()
  const own = new TestStore({ clock })
  const locksmiths = Array.from({ length: 3 }, () => createLocksmith({ store: own }))
  const runs: number[] = []
  const startMs = clock.now()
  // The next period's first instance is early by so much, and the job takes so long.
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

test('everyMs has a bound, and excludes keepMs', async () => {
  const locksmith = createLocksmith({ store: new TestStore() })
  for (const [options, option] of [
    [{ everyMs: 0 }, 'everyMs'],
    [{ everyMs: 1.5 }, 'everyMs'],
    [{ everyMs: 60_000, keepMs: 0 }, 'keepMs'],
  ] as const) {
    expect(await errorOf(locksmith.once('k', options, () => {}))).toMatchObject({ code: 'LOCK_OPTION', option })
  }
})

test('nothing is left behind: no timer, no listener, no key that stays', async () => {
  await makeLocksmith().using('warm-up', () => {})
  const before = activeResources()
  const [one, another] = [makeLocksmith(), makeLocksmith()]
  const controller = new AbortController()
  const { signal } = controller
  const add = vi.spyOn(signal, 'addEventListener')
  const remove = vi.spyOn(signal, 'removeEventListener')
  await one.once('alone', { signal }, () => 1)
  expect((await redis.leftovers()).filter((left) => !isLastToken(left))).toEqual([])
  const { by, ran, end } = sections()
  const first = one.once('k', { signal }, by('one'))
  await ran(1)
  const others = [one, another].flatMap((locksmith) =>
    Array.from({ length: 50 }, () => locksmith.once('k', { signal, waitMs: 60_000 }, by('x'))),
  )
  await waitersOf(makeLocksmith(), 'k', 2)
  end()
  await Promise.all([first, ...others])
  expect(remove.mock.calls.length).toBe(add.mock.calls.length)
  // Who waited and is late still hears of it, for as long as a waiter may be silent.
  for (const left of await redis.leftovers())
    expect(isLastToken(left) || (left.key.endsWith(':outcome') && left.ttlMs > 0 && left.ttlMs <= 10_000)).toBe(true)
  await Promise.all([one.close(), another.close()])
  await expectNoMoreResources(before)
})

describe('with minReplicas', () => {
  const servers = useReplicaSet({ replicas: 1 })

  test('it runs when a replica has the lock, and all have its result', async () => {
    const { port } = await servers.set.whenPrimary()
    const [one, another] = [0, 1].map(() => createLocksmith({ nodes: [port], minReplicas: 1 })) as [Locksmith, Locksmith]
    const { by, ran, runs, end } = sections()
    const first = one.once('k', by('one'))
    await ran(1)
    const others = [one, another, another].map((locksmith) => locksmith.once('k', by('other')))
    await waitersOf(one, 'k', 2)
    end()
    expect(await Promise.all([first, ...others])).toEqual(['one', 'one', 'one', 'one'])
    expect(runs).toEqual(['one'])
    await Promise.all([one.close(), another.close()])
  })
})
