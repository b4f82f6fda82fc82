import { afterEach, describe, expect, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../../src/index.js'
import { SAMPLE_SIZE } from '../../../../src/locksmith/diagnostics/graph-reader.js'
import { toLockNode, WaitForGraph } from '../../../../src/locksmith/diagnostics/wait-for-graph.js'
import type { LockStore } from '../../../../src/store/store.js'
import { FakeClock, TestStore } from '../../../../src/testing/index.js'
import { Random } from '../../../support/util/random.mjs'

/** Deadlock detection: one claim of a cycle is rejected and the others continue. Claims that merely wait are not affected. */

/** The wall clock follows the fake clock, because claims of different processes are ordered by wall time. */
const date = vi.hoisted(() => ({ now: (): number => 0 }))
vi.mock(import('../../../../src/util/time/native-timers.js'), async (original) => ({ ...(await original()), wallMs: () => date.now() }))

afterEach(() => vi.restoreAllMocks())

const createFixture = (count = 2) => {
  const clock = new FakeClock()
  date.now = () => clock.now()
  const store = new TestStore({ clock })
  return { clock, store, locksmiths: Array.from({ length: count }, () => createLocksmith({ store })) as [Locksmith, ...Locksmith[]] }
}

/** Resolves each promise to its result or its error code. */
const settleAll = (promises: readonly Promise<unknown>[]) =>
  Promise.all(promises.map((promise) => promise.catch((error) => error.code ?? error)))

const sleep = (clock: FakeClock, ms = 100) => new Promise<void>((resolve) => clock.after(ms, resolve))

/** Acquires `outer`, then acquires `inner` inside the callback after a delay. */
const acquireNested = (locksmith: Locksmith, clock: FakeClock, outer: string, inner: string, options = {}, afterMs = 100) =>
  locksmith.using(outer, async () => {
    await sleep(clock, afterMs)
    return locksmith.using(inner, options, () => `${outer}, ${inner}`)
  })

describe('a deadlock cycle is broken by rejecting one claim', () => {
  test('between two locksmiths, with the cycle in the error', async () => {
    const { clock, locksmiths } = createFixture()
    const [locksmithA, locksmithB] = locksmiths
    const errors: any[] = []
    const recordError = (promise: Promise<unknown>) => promise.catch((error) => void errors.push(error))
    const done = Promise.all([
      recordError(acquireNested(locksmithA, clock, 'a', 'b')),
      recordError(acquireNested(locksmithB as Locksmith, clock, 'b', 'a')),
    ])
    await clock.advance(10_000)
    expect((await done).filter((value) => value !== undefined)).toHaveLength(1)
    expect(errors).toHaveLength(1)
    const [{ code, key, cycle, message }] = errors
    const outer = key === 'a' ? 'b' : 'a'
    expect([code, cycle.map(({ name }: { name: string }) => name)]).toEqual(['LOCK_DEADLOCK', [key, outer]])
    expect(message).toMatch(
      `Failed to acquire lock "${key}": deadlock detected ("${key}" -> "${outer}" -> "${key}"), where "${key}" is held by this process and "${outer}" is held by`,
    )
  })

  test('within one locksmith', async () => {
    const { clock, locksmiths } = createFixture(1)
    const done = settleAll([acquireNested(locksmiths[0], clock, 'a', 'b'), acquireNested(locksmiths[0], clock, 'b', 'a')])
    await clock.advance(10_000)
    expect(await done).toContain('LOCK_DEADLOCK')
    expect(await done).toContainEqual(expect.stringContaining(', '))
  })

  // With these seeds, the older claim would confirm the cycle before the newer one does if it did not wait longer.
  const SEEDS = [281, 1172, 1179, 1368]
  test.each(SEEDS.flatMap((seed) => [1, 2].map((count) => [seed, count] as const)))(
    'which is the newest, regardless of poll timing (seed %i, %i locksmiths)',
    async (seed, count) => {
      const rng = new Random(seed)
      vi.spyOn(Math, 'random').mockImplementation(() => rng.next())
      const { clock, locksmiths } = createFixture(count)
      const afterMs = rng.intInRange([101, 3_000])
      const last = locksmiths.at(-1) as Locksmith
      const done = settleAll([acquireNested(locksmiths[0], clock, 'a', 'b'), acquireNested(last, clock, 'b', 'a', {}, afterMs)])
      await clock.advance(20_000)
      expect(await done).toEqual(['a, b', 'LOCK_DEADLOCK'])
    },
  )

  test('among five locksmiths, and the other four continue', async () => {
    const { clock, locksmiths } = createFixture(5)
    const done = settleAll(locksmiths.map((locksmith, i) => acquireNested(locksmith, clock, `${i}`, `${(i + 1) % 5}`)))
    await clock.advance(12_000)
    expect((await done).filter((outcome) => outcome === 'LOCK_DEADLOCK')).toHaveLength(1)
  })

  test('with a multi-name claim that is queued behind another local claim', async () => {
    const { clock, locksmiths } = createFixture()
    const [locksmithA, locksmithB] = locksmiths as unknown as [Locksmith, Locksmith]
    const first = acquireNested(locksmithA, clock, 'a', 'b')
    const second = locksmithB.using('b', async () => {
      const plain = locksmithB.using('c', () => 'c')
      await new Promise<void>((resolve) => clock.after(100, resolve))
      return [await plain, await locksmithB.using(['0', 'a'], () => 'both')]
    })
    await clock.advance(50)
    const before = locksmithB.using('a', () => 'before')
    const done = settleAll([first, second, before])
    await clock.advance(15_000)
    const outcomes = await done
    expect(outcomes.filter((outcome) => outcome === 'LOCK_DEADLOCK')).toHaveLength(1)
    expect(outcomes[2]).toBe('before')
  })

  test('with a semaphore whose permits are all held within the cycle', async () => {
    const { clock, locksmiths } = createFixture(3)
    const [locksmithA, locksmithB, locksmithC] = locksmiths as unknown as [Locksmith, Locksmith, Locksmith]
    const withPermit = (locksmith: Locksmith) =>
      locksmith.semaphore('s', 2).using(async () => {
        await sleep(clock)
        return locksmith.using('a', () => 'permit, a')
      })
    const inside = locksmithA.using('a', async () => {
      await sleep(clock)
      return locksmithA.semaphore('s', 2).using(() => 'a, permit')
    })
    const done = settleAll([inside, withPermit(locksmithB), withPermit(locksmithC)])
    await clock.advance(15_000)
    expect((await done).filter((outcome) => outcome === 'LOCK_DEADLOCK')).toHaveLength(1)
  })

  test('with readers and a writer', async () => {
    const { clock, locksmiths } = createFixture(3)
    const [locksmithA, locksmithB, locksmithC] = locksmiths as unknown as [Locksmith, Locksmith, Locksmith]
    const reading = (locksmith: Locksmith) =>
      locksmith.readWriteLock('data').read.using(async () => {
        await sleep(clock)
        return locksmith.using('a', () => 'read, a')
      })
    const writing = locksmithA.using('a', async () => {
      await sleep(clock)
      return locksmithA.readWriteLock('data').write.using(() => 'a, written')
    })
    const done = settleAll([writing, reading(locksmithB), reading(locksmithC)])
    await clock.advance(15_000)
    const outcomes = await done
    expect(outcomes).toContain('LOCK_DEADLOCK')
    expect(outcomes.filter((outcome) => outcome !== 'LOCK_DEADLOCK').length).toBeGreaterThan(0)
  })

  test('with two writers that each ask to read the lock of the other', async () => {
    const { clock, locksmiths } = createFixture()
    const outcomes: unknown[] = []
    for (const [i, locksmith] of locksmiths.entries()) {
      const [own, other] = [locksmith.readWriteLock(`${i}`), locksmith.readWriteLock(`${1 - i}`)]
      const writing = own.write.using(() => sleep(clock).then(() => other.read.using(() => 'read')))
      void settleAll([writing]).then(([outcome]) => outcomes.push(outcome))
    }
    await clock.advance(15_000)
    expect(outcomes.sort()).toEqual(['LOCK_DEADLOCK', 'read'])
  })

  test('which is one without a timeout, even if it is not the newest', async () => {
    const { clock, locksmiths } = createFixture()
    const [locksmithA, locksmithB] = locksmiths as unknown as [Locksmith, Locksmith]
    const withoutTimeout = acquireNested(locksmithA, clock, 'a', 'b')
    await clock.advance(50)
    const done = settleAll([withoutTimeout, acquireNested(locksmithB, clock, 'b', 'a', { waitMs: 60_000 })])
    await clock.advance(20_000)
    expect(await done).toEqual(['LOCK_DEADLOCK', 'b, a'])
  })
})

describe('a queue', () => {
  /** A reader of `config` waits for `cache`, whose holder asks to read `config` after 100 ms. A writer asks after `writerAfterMs`. */
  async function runWithWriter(count: number, writerAfterMs: number, otherReaderMs?: number): Promise<unknown[]> {
    const { clock, locksmiths } = createFixture(count)
    const [first, second, third] = [0, 1, 2].map((i) => locksmiths[i % count]) as [Locksmith, Locksmith, Locksmith]
    const done = settleAll([
      first.readWriteLock('config').read.using(async () => {
        await sleep(clock, otherReaderMs ?? 200)
        return otherReaderMs === undefined ? first.using('cache', () => 'done') : 'done'
      }),
      second.using('cache', () => sleep(clock).then(() => second.readWriteLock('config').read.using(() => 'done'))),
      sleep(clock, writerAfterMs).then(() => third.readWriteLock('config').write.using(() => 'done')),
    ])
    await clock.advance(12_000 + (otherReaderMs ?? 0))
    return done
  }

  test.each([1, 3])('is part of a cycle if a reader is behind a waiting writer (%i locksmiths)', async (count) => {
    expect(await runWithWriter(count, 50)).toEqual(['LOCK_DEADLOCK', 'done', 'done'])
  })

  test('is not part of a cycle if the writer ahead waits for a reader that is still working', async () => {
    expect(await runWithWriter(3, 50, 30_000)).toEqual(['done', 'done', 'done'])
  })

  test('is part of a cycle if a nested read lock is behind a writer that waits for the enclosing one', async () => {
    const { clock, locksmiths } = createFixture()
    const { read } = locksmiths[0].readWriteLock('config')
    const done = settleAll([
      read.using(() => sleep(clock).then(() => read.using(() => 'read'))),
      sleep(clock, 50).then(() => locksmiths[1]?.using('config', () => 'written')),
    ])
    await clock.advance(12_000)
    expect(await done).toEqual(['LOCK_DEADLOCK', 'written'])
  })

  test('does not delay detection, and its other waiters are not rejected', async () => {
    const { clock, store, locksmiths } = createFixture(22)
    // Waiters poll as rarely as they do far back in a queue of the SQLite store.
    const acquire: LockStore['acquire'] = store.acquire.bind(store)
    vi.spyOn(store, 'acquire').mockImplementation(async (request) => ({ ...(await acquire(request)), pollMultiplier: 10 }))
    const done = settleAll(
      locksmiths.map((locksmith, i) =>
        i < 2
          ? acquireNested(locksmith, clock, 'ab'.charAt(i), 'ba'.charAt(i), {}, 200 + i)
          : acquireNested(locksmith, clock, `own:${i}`, 'ab'.charAt(i % 2)),
      ),
    )
    await clock.advance(12_000)
    const outcomes = await done
    expect([outcomes.indexOf('LOCK_DEADLOCK'), outcomes.lastIndexOf('LOCK_DEADLOCK')]).toEqual([1, 1])
  })

  test('does not hide a cycle through only one of the enclosing locks of a claim without a queue slot', async () => {
    const { clock, locksmiths } = createFixture()
    const [busy, other] = locksmiths as unknown as [Locksmith, Locksmith]
    const outcomes: unknown[] = []
    void settleAll([acquireNested(other, clock, 'hot', 'outer', {}, 3_000)]).then(([outcome]) => outcomes.push(outcome))
    const ahead = Array.from({ length: SAMPLE_SIZE }, (_, i) => acquireNested(busy, clock, `own:${i}`, 'hot'))
    const done = settleAll([...ahead, busy.using('outer', () => acquireNested(busy, clock, 'inner', 'hot', {}, 200))])
    await clock.advance(0)
    await clock.advance(15_000)
    expect(outcomes).toEqual(['LOCK_DEADLOCK'])
    expect((await done).at(-1)).toBe('inner, hot')
  })

  test('with many queue slots stops listing the enclosing locks of its claims once their callbacks have ended', async () => {
    const { clock, store, locksmiths } = createFixture()
    const [busy, other] = locksmiths as unknown as [Locksmith, Locksmith]
    const countNested = async () => toLockNode(await store.query({ name: 'hot' })).waiters.filter(({ wait }) => wait !== undefined).length
    const held = await other.acquire('hot')
    const claims: Promise<void>[] = []
    await busy.using('own', async () => {
      for (let i = 0; i < SAMPLE_SIZE; i++) claims.push(busy.using('hot', () => {}))
      await clock.advance(3_000)
      expect(await countNested()).toBe(SAMPLE_SIZE)
    })
    await clock.advance(3_000)
    expect(await countNested()).toBe(0)
    await Promise.all([held.release(), clock.advance(3_000), ...claims])
  })

  test('of 300 nested claims shares its requests, and a cycle through one of the last is still found', async () => {
    const { clock, store, locksmiths } = createFixture()
    const [busy, other] = locksmiths as unknown as [Locksmith, Locksmith]
    const holder = settleAll([acquireNested(other, clock, 'hot', 'own:290', {}, 5_000)])
    const done = settleAll(Array.from({ length: 300 }, (_, i) => acquireNested(busy, clock, `own:${i}`, 'hot', { waitMs: 600_000 })))
    await clock.advance(500)
    const [query, acquire] = [vi.spyOn(store, 'query'), vi.spyOn(store, 'acquire')]
    await clock.advance(4_000)
    expect(query.mock.calls.length).toBeLessThanOrEqual(4 * 32)
    expect(acquire.mock.calls.length).toBeLessThanOrEqual(4 * 32)
    let outcome: unknown[] | undefined
    void Promise.all([holder, done]).then(([result]) => (outcome = result))
    while (outcome === undefined) await clock.advance(1_000)
    expect(outcome).toEqual(['LOCK_DEADLOCK'])
    expect((await done).filter((result) => !String(result).endsWith(', hot'))).toEqual([])
  })
})

test('a cycle of 40 locks is found', async () => {
  const { clock, locksmiths } = createFixture(4)
  const claims = Array.from({ length: 40 }, (_, i) => acquireNested(locksmiths[i % 4] as Locksmith, clock, `${i}`, `${(i + 1) % 40}`))
  const results = Promise.allSettled(claims)
  await clock.advance(12_000)
  const errors = (await results).filter((result) => result.status === 'rejected')
  expect(errors).toMatchObject([{ reason: { code: 'LOCK_DEADLOCK', cycle: { length: 40 } } }])
})

test('a cycle is found if its callback also waits for an unrelated lock', async () => {
  const { clock, locksmiths } = createFixture()
  const [first, second] = locksmiths as unknown as [Locksmith, Locksmith]
  const unrelated = await second.acquire('c')
  const both = first.using('a', () => sleep(clock).then(() => Promise.all(['b', 'c'].map((name) => first.using(name, () => name)))))
  const victim = settleAll([acquireNested(second, clock, 'b', 'a', {}, 200)])
  // The store may yield to the event loop first. Both callbacks must start before the clock moves, because their order selects the victim.
  await clock.advance(0)
  await clock.advance(12_000)
  expect(await victim).toEqual(['LOCK_DEADLOCK'])
  await unrelated.release()
  expect(await both).toEqual(['b', 'c'])
})

test('claims with waitMs time out normally and report the cycle', async () => {
  const { clock, locksmiths } = createFixture()
  const [locksmithA, locksmithB] = locksmiths as unknown as [Locksmith, Locksmith]
  const startMs = clock.now()
  const first = acquireNested(locksmithA, clock, 'a', 'b', { waitMs: 8_000 }).catch((error) => ({ error, atMs: clock.now() - startMs }))
  const second = acquireNested(locksmithB, clock, 'b', 'a', { waitMs: 20_000 })
  await clock.advance(30_000)
  const { error, atMs } = (await first) as { error: any; atMs: number }
  expect(error).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'b', holders: [{ name: 'b' }] })
  expect(error.message).toMatch(
    /^Failed to acquire lock "b" within 8000 ms: deadlock detected \("b" -> "a" -> "b"\), where "b" is held by .* and "a" is held by /,
  )
  expect(atMs).toBeGreaterThanOrEqual(8_100)
  expect(await second).toBe('b, a')
})

describe('no deadlock is reported', () => {
  test('with detectDeadlocks: false', async () => {
    const clock = new FakeClock()
    const store = new TestStore({ clock })
    const [locksmithA, locksmithB] = [1, 2].map(() => createLocksmith({ store, detectDeadlocks: false })) as [Locksmith, Locksmith]
    const done = settleAll([acquireNested(locksmithA, clock, 'a', 'b'), acquireNested(locksmithB, clock, 'b', 'a', { waitMs: 60_000 })])
    await clock.advance(70_000)
    expect(await done).toEqual(['a, b', 'LOCK_TIMEOUT'])
  })

  const createSlowCallback = (clock: FakeClock) => () => new Promise<string>((resolve) => clock.after(120_000, () => resolve('done')))

  test('between concurrent claims that are not nested', async () => {
    const { clock, locksmiths } = createFixture()
    const [locksmithA, locksmithB] = locksmiths as unknown as [Locksmith, Locksmith]
    const work = createSlowCallback(clock)
    const promises = [locksmithA.using('a', work), locksmithB.using('b', work)]
    await clock.advance(100)
    promises.push(
      locksmithA.using('b', () => 'done'),
      locksmithB.using('a', () => 'done'),
    )
    const done = settleAll(promises)
    await clock.advance(130_000)
    expect(await done).toEqual(Array(4).fill('done'))
  })

  test('for a wait chain without a cycle', async () => {
    const { clock, locksmiths } = createFixture(3)
    const [locksmithA, locksmithB, locksmithC] = locksmiths as unknown as [Locksmith, Locksmith, Locksmith]
    const done = settleAll([
      locksmithC.using('c', createSlowCallback(clock)),
      acquireNested(locksmithA, clock, 'a', 'b'),
      acquireNested(locksmithB, clock, 'b', 'c'),
    ])
    await clock.advance(130_000)
    expect(await done).toEqual(['done', 'a, b', 'b, c'])
  })

  test('if a permit outside the cycle may be released', async () => {
    const { clock, locksmiths } = createFixture(3)
    const [locksmithA, locksmithB, locksmithC] = locksmiths as unknown as [Locksmith, Locksmith, Locksmith]
    const permits = (locksmith: Locksmith) => locksmith.semaphore('s', 2)
    const wait = () => new Promise<void>((resolve) => clock.after(100, resolve))
    const promises = [
      permits(locksmithC).using(createSlowCallback(clock)),
      permits(locksmithB).using(async () => {
        await wait()
        return locksmithB.using('a', () => 'two')
      }),
      locksmithA.using('a', async () => {
        await wait()
        return permits(locksmithA).using(() => 'one')
      }),
    ]
    const done = settleAll(promises)
    await clock.advance(130_000)
    expect(await done).toEqual(['done', 'two', 'one'])
  })
})

describe('many tasks that each hold up to three locks for seconds', () => {
  const NAMES = ['a', 'b', 'c', 'd']

  const READ_WRITE = NAMES.map((name) => `read ${name}`)

  /** Runs tasks that nest their locks in the given `order`. In `shared`, `a` is a semaphore with limit 2, and `read a` a read-write lock. */
  async function runTasks(seed: number, order: (names: string[]) => string[], shared: readonly string[] = []): Promise<unknown[]> {
    const { clock, locksmiths } = createFixture(4)
    const rng = new Random(seed)
    const random = () => rng.next()
    const pause = () => new Promise<void>((resolve) => clock.after(random() * 15_000, resolve))
    const nest = async (locksmith: Locksmith, [name, ...others]: string[]): Promise<string> => {
      await pause()
      if (name === undefined) return 'done'
      const isReader = shared.includes(`read ${name}`) && random() < 0.7
      const unlimited = isReader ? locksmith.readWriteLock(name).read : locksmith.mutex(name)
      const lock = shared.includes(name) ? locksmith.semaphore(name, 2) : unlimited
      return lock.using(() => nest(locksmith, others))
    }
    const promises = Array.from({ length: 12 }, (_, i) => {
      const names = NAMES.filter(() => random() < 0.6).sort(() => random() - 0.5)
      return nest(locksmiths[i % 4] as Locksmith, order(names))
    })
    const done = settleAll(promises)
    await clock.advance(900_000)
    return done
  }

  test.each([1, 2, 3, 4, 5])('see no deadlock with a consistent lock order (seed %i)', async (seed) => {
    expect(new Set(await runTasks(seed, (names) => names.sort()))).toEqual(new Set(['done']))
  })

  test.each([1, 2, 3, 4, 5])('see no deadlock with a consistent lock order and semaphores (seed %i)', async (seed) => {
    expect(new Set(await runTasks(seed, (names) => names.sort(), ['b', 'd']))).toEqual(new Set(['done']))
  })

  test.each([1, 2, 3])('see no deadlock with a consistent lock order and read-write locks (seed %i)', async (seed) => {
    expect(new Set(await runTasks(seed, (names) => names.sort(), READ_WRITE))).toEqual(new Set(['done']))
  })

  test.each([
    ...[1, 3].map((seed) => [seed, READ_WRITE] as const),
    ...[1, 2, 3, 4, 5].map((seed) => [seed, []] as const),
    ...[1, 2, 3, 4, 5, 6, 7, 8].map((seed) => [seed, ['b', 'd']] as const),
  ])('all settle with a random lock order (seed %i, shared: %j)', async (seed, shared) => {
    const outcomes = await runTasks(seed, (names) => names, shared)
    expect(outcomes.every((outcome) => outcome === 'done' || outcome === 'LOCK_DEADLOCK')).toBe(true)
    expect(outcomes).toContain('done')
    expect(outcomes).toContain('LOCK_DEADLOCK')
  })
})

test('a nested claim that waits behind a local claim becomes visible to other processes', async () => {
  const { clock, store, locksmiths } = createFixture()
  const held = await (locksmiths[1] as Locksmith).acquire('b')
  const done = Promise.all([locksmiths[0].using('b', () => {}), acquireNested(locksmiths[0], clock, 'a', 'b')])
  await clock.advance(3_000)
  expect((await store.query({ name: 'b' })).pending).toHaveLength(2)
  await Promise.all([held.release(), done])
})

test('a claim that was in a cycle gives up its early queue slot at the next release once its enclosing callback has ended', async () => {
  const { clock, store, locksmiths } = createFixture(1)
  const [locksmith] = locksmiths
  /** For each slot in the queue of `b`, whether it lists enclosing locks. */
  const getNestedFlags = async () => toLockNode(await store.query({ name: 'b' })).waiters.map(({ wait }) => wait !== undefined)
  const claims: Promise<unknown>[] = []
  const outer = locksmith.using('a', async () => {
    await sleep(clock)
    claims.push(locksmith.using('b', { waitMs: 60_000 }, () => {}))
    await sleep(clock, 4_000)
  })
  const holder = locksmith.using('b', async () => {
    await locksmith.using('a', { waitMs: 60_000 }, () => {})
    await sleep(clock, 3_000)
  })
  // The leases differ, so each of these releases the lock in the store, and only the first has a queue slot.
  for (const ttlMs of [20_000, 21_000]) claims.push(locksmith.using('b', { ttlMs }, () => sleep(clock, 5_000)))
  await clock.advance(0)
  await clock.advance(4_000)
  expect(await getNestedFlags()).toEqual([false, true])

  await Promise.all([outer, holder, clock.advance(4_000)])
  expect(await getNestedFlags()).toEqual([false])
  await clock.advance(10_000)
  await Promise.all(claims)
})

test('a writer does not defer to a newer claim of another reader, whose rejection would not end its deadlock', async () => {
  const { clock, store, locksmiths } = createFixture(3)
  const [writer, first, second] = locksmiths as unknown as [Locksmith, Locksmith, Locksmith]
  const read = (locksmith: Locksmith, afterMs: number) =>
    locksmith.readWriteLock('b').read.using(() => sleep(clock, afterMs).then(() => locksmith.using('a', () => {})))
  const done = settleAll([read(first, 100), acquireNested(writer, clock, 'a', 'b', {}, 200), read(second, 300)])
  await clock.advance(3_000)
  const [a, b] = [await store.query({ name: 'a' }), await store.query({ name: 'b' })]
  expect(new WaitForGraph([a, b].map(toLockNode)).findCycle(b.pending[0]?.id as string)).toMatchObject({ newerWaiters: 0 })
  await clock.advance(20_000)
  expect((await done)[1]).toBe('LOCK_DEADLOCK')
})
