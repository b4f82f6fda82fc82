import { afterEach, describe, expect, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { Random } from '../../support/util/random.mjs'

/** Claims that wait for each other in a circle: one is told, and the others go on. Whoever merely waits is left alone. */

/** The date goes with the clock: claims of several processes are compared by it. */
const date = vi.hoisted(() => ({ now: (): number => 0 }))
vi.mock(import('../../../src/util/node.js'), async (original) => ({ ...(await original()), wallMs: () => date.now() }))

afterEach(() => vi.restoreAllMocks())

const make = (count = 2) => {
  const clock = new FakeClock()
  date.now = () => clock.now()
  const store = new TestStore({ clock })
  return { clock, locksmiths: Array.from({ length: count }, () => createLocksmith({ store })) as [Locksmith, ...Locksmith[]] }
}

/** Several at once, each to its result or the code of its error. */
const outcomesOf = (all: readonly Promise<unknown>[]) => Promise.all(all.map((one) => one.catch((error) => error.code ?? error)))

const later = (clock: FakeClock, ms = 100) => new Promise<void>((resolve) => clock.after(ms, resolve))

/** Holds one lock, and takes the other inside it a little later. */
const both = (locksmith: Locksmith, clock: FakeClock, outer: string, inner: string, options = {}, afterMs = 100) =>
  locksmith.using(outer, async () => {
    await later(clock, afterMs)
    return locksmith.using(inner, options, () => `${outer}, ${inner}`)
  })

describe('a circle is broken for one of its claims', () => {
  test('of two locksmiths, which names it', async () => {
    const { clock, locksmiths } = make()
    const [one, other] = locksmiths
    const errors: any[] = []
    const note = (promise: Promise<unknown>) => promise.catch((error) => void errors.push(error))
    const done = Promise.all([note(both(one, clock, 'a', 'b')), note(both(other as Locksmith, clock, 'b', 'a'))])
    await clock.advance(10_000)
    expect((await done).filter((value) => value !== undefined)).toHaveLength(1)
    expect(errors).toHaveLength(1)
    const [{ code, key, circle, message }] = errors
    const outer = key === 'a' ? 'b' : 'a'
    expect([code, circle.map(({ name }: { name: string }) => name)]).toEqual(['LOCK_DEADLOCK', [key, outer]])
    expect(message).toMatch(`the lock "${key}" can't be had: "${key}" is held by this very process, which waits: "${outer}" is held by`)
  })

  test('of one locksmith', async () => {
    const { clock, locksmiths } = make(1)
    const done = outcomesOf([both(locksmiths[0], clock, 'a', 'b'), both(locksmiths[0], clock, 'b', 'a')])
    await clock.advance(10_000)
    expect(await done).toContain('LOCK_DEADLOCK')
    expect(await done).toContainEqual(expect.stringContaining(', '))
  })

  // With these seeds, the first one would be sure of the circle before the last one is, if it did not wait for longer.
  const SEEDS = [281, 1172, 1179, 1368]
  test.each(SEEDS.flatMap((seed) => [1, 2].map((count) => [seed, count] as const)))(
    'the one that came last, whenever they look (%i, %i locksmiths)',
    async (seed, count) => {
      const chance = new Random(seed)
      vi.spyOn(Math, 'random').mockImplementation(() => chance.next())
      const { clock, locksmiths } = make(count)
      const afterMs = chance.within([101, 3_000])
      const last = locksmiths.at(-1) as Locksmith
      const done = outcomesOf([both(locksmiths[0], clock, 'a', 'b'), both(last, clock, 'b', 'a', {}, afterMs)])
      await clock.advance(20_000)
      expect(await done).toEqual(['a, b', 'LOCK_DEADLOCK'])
    },
  )

  test('of five, and four go on', async () => {
    const { clock, locksmiths } = make(5)
    const done = outcomesOf(locksmiths.map((locksmith, i) => both(locksmith, clock, `${i}`, `${(i + 1) % 5}`)))
    await clock.advance(12_000)
    expect((await done).filter((outcome) => outcome === 'LOCK_DEADLOCK')).toHaveLength(1)
  })

  test('also where a claim of its process is before it, and several names are claimed at once', async () => {
    const { clock, locksmiths } = make()
    const [one, other] = locksmiths as unknown as [Locksmith, Locksmith]
    const first = both(one, clock, 'a', 'b')
    const second = other.using('b', async () => {
      const plain = other.using('c', () => 'c')
      await new Promise<void>((resolve) => clock.after(100, resolve))
      return [await plain, await other.using(['0', 'a'], () => 'both')]
    })
    await clock.advance(50)
    const before = other.using('a', () => 'before')
    const done = outcomesOf([first, second, before])
    await clock.advance(15_000)
    const outcomes = await done
    expect(outcomes.filter((outcome) => outcome === 'LOCK_DEADLOCK')).toHaveLength(1)
    expect(outcomes[2]).toBe('before')
  })

  test('of a semaphore too, if all its permits are in it', async () => {
    const { clock, locksmiths } = make(3)
    const [one, two, three] = locksmiths as unknown as [Locksmith, Locksmith, Locksmith]
    const withPermit = (locksmith: Locksmith) =>
      locksmith.semaphore('s', 2).using(async () => {
        await later(clock)
        return locksmith.using('a', () => 'permit, a')
      })
    const inside = one.using('a', async () => {
      await later(clock)
      return one.semaphore('s', 2).using(() => 'a, permit')
    })
    const done = outcomesOf([inside, withPermit(two), withPermit(three)])
    await clock.advance(15_000)
    expect((await done).filter((outcome) => outcome === 'LOCK_DEADLOCK')).toHaveLength(1)
  })

  test('of readers and a writer', async () => {
    const { clock, locksmiths } = make(3)
    const [one, two, three] = locksmiths as unknown as [Locksmith, Locksmith, Locksmith]
    const reading = (locksmith: Locksmith) =>
      locksmith.readWriteLock('data').read.using(async () => {
        await later(clock)
        return locksmith.using('a', () => 'read, a')
      })
    const writing = one.using('a', async () => {
      await later(clock)
      return one.readWriteLock('data').write.using(() => 'a, written')
    })
    const done = outcomesOf([writing, reading(two), reading(three)])
    await clock.advance(15_000)
    const outcomes = await done
    expect(outcomes).toContain('LOCK_DEADLOCK')
    expect(outcomes.filter((outcome) => outcome !== 'LOCK_DEADLOCK').length).toBeGreaterThan(0)
  })

  test('but for one that gives up by itself, whoever came last', async () => {
    const { clock, locksmiths } = make()
    const [one, other] = locksmiths as unknown as [Locksmith, Locksmith]
    const patient = both(one, clock, 'a', 'b')
    await clock.advance(50)
    const done = outcomesOf([patient, both(other, clock, 'b', 'a', { waitMs: 60_000 })])
    await clock.advance(20_000)
    expect(await done).toEqual(['LOCK_DEADLOCK', 'b, a'])
  })
})

test('claims that give up by themselves do so at their time, and name the circle', async () => {
  const { clock, locksmiths } = make()
  const [one, other] = locksmiths as unknown as [Locksmith, Locksmith]
  const startMs = clock.now()
  const first = both(one, clock, 'a', 'b', { waitMs: 8_000 }).catch((error) => ({ error, atMs: clock.now() - startMs }))
  const second = both(other, clock, 'b', 'a', { waitMs: 20_000 })
  await clock.advance(30_000)
  const { error, atMs } = (await first) as { error: any; atMs: number }
  expect(error).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'b', holders: [{ name: 'b' }] })
  expect(error.message).toMatch(
    /^the lock "b" was busy for 8000 ms: "b" is held by .*, which waits: "a" is held by .*, which waits for this one/,
  )
  expect(atMs).toBeGreaterThanOrEqual(8_100)
  expect(await second).toBe('b, a')
})

describe('no circle is found', () => {
  test('without `detectDeadlocks`', async () => {
    const clock = new FakeClock()
    const store = new TestStore({ clock })
    const [one, other] = [1, 2].map(() => createLocksmith({ store, detectDeadlocks: false })) as [Locksmith, Locksmith]
    const done = outcomesOf([both(one, clock, 'a', 'b'), both(other, clock, 'b', 'a', { waitMs: 60_000 })])
    await clock.advance(70_000)
    expect(await done).toEqual(['a, b', 'LOCK_TIMEOUT'])
  })

  const late = (clock: FakeClock) => () => new Promise<string>((resolve) => clock.after(120_000, () => resolve('done')))

  test('between requests beside each other', async () => {
    const { clock, locksmiths } = make()
    const [one, other] = locksmiths as unknown as [Locksmith, Locksmith]
    const work = late(clock)
    const all = [one.using('a', work), other.using('b', work)]
    await clock.advance(100)
    all.push(
      one.using('b', () => 'done'),
      other.using('a', () => 'done'),
    )
    const done = outcomesOf(all)
    await clock.advance(130_000)
    expect(await done).toEqual(Array(4).fill('done'))
  })

  test('where the one who is waited for waits for somebody else', async () => {
    const { clock, locksmiths } = make(3)
    const [one, two, three] = locksmiths as unknown as [Locksmith, Locksmith, Locksmith]
    const done = outcomesOf([three.using('c', late(clock)), both(one, clock, 'a', 'b'), both(two, clock, 'b', 'c')])
    await clock.advance(130_000)
    expect(await done).toEqual(['done', 'a, b', 'b, c'])
  })

  test('where a permit of somebody else may become free', async () => {
    const { clock, locksmiths } = make(3)
    const [one, two, three] = locksmiths as unknown as [Locksmith, Locksmith, Locksmith]
    const permits = (locksmith: Locksmith) => locksmith.semaphore('s', 2)
    const wait = () => new Promise<void>((resolve) => clock.after(100, resolve))
    const all = [
      permits(three).using(late(clock)),
      permits(two).using(async () => {
        await wait()
        return two.using('a', () => 'two')
      }),
      one.using('a', async () => {
        await wait()
        return permits(one).using(() => 'one')
      }),
    ]
    const done = outcomesOf(all)
    await clock.advance(130_000)
    expect(await done).toEqual(['done', 'two', 'one'])
  })
})

describe('many who hold up to three locks for seconds each', () => {
  const NAMES = ['a', 'b', 'c', 'd']

  /** What came of all of them; each takes its locks one inside the other, as `order` says. `shared`: of these, two may be held at a time. */
  async function crowd(seed: number, order: (names: string[]) => string[], shared: readonly string[] = []): Promise<unknown[]> {
    const { clock, locksmiths } = make(4)
    const chance = new Random(seed)
    const random = () => chance.next()
    const pause = () => new Promise<void>((resolve) => clock.after(random() * 15_000, resolve))
    const nest = async (locksmith: Locksmith, [name, ...others]: string[]): Promise<string> => {
      await pause()
      if (name === undefined) return 'done'
      const lock = shared.includes(name) ? locksmith.semaphore(name, 2) : locksmith.mutex(name)
      return lock.using(() => nest(locksmith, others))
    }
    const all = Array.from({ length: 12 }, (_, i) => {
      const names = NAMES.filter(() => random() < 0.6).sort(() => random() - 0.5)
      return nest(locksmiths[i % 4] as Locksmith, order(names))
    })
    const done = outcomesOf(all)
    await clock.advance(900_000)
    return done
  }

  test.each([1, 2, 3, 4, 5])('in one order, none is told of a circle (%i)', async (seed) => {
    expect(new Set(await crowd(seed, (names) => names.sort()))).toEqual(new Set(['done']))
  })

  test.each([1, 2, 3, 4, 5])('in one order, with semaphores, nor is anybody (%i)', async (seed) => {
    expect(new Set(await crowd(seed, (names) => names.sort(), ['b', 'd']))).toEqual(new Set(['done']))
  })

  test.each([
    ...[1, 2, 3, 4, 5].map((seed) => [seed, []] as const),
    ...[1, 2, 3, 4, 5, 6, 7, 8].map((seed) => [seed, ['b', 'd']] as const),
  ])('in any order, all come to an end (%i, semaphores: %j)', async (seed, shared) => {
    const outcomes = await crowd(seed, (names) => names, shared)
    expect(outcomes.every((outcome) => outcome === 'done' || outcome === 'LOCK_DEADLOCK')).toBe(true)
    expect(outcomes).toContain('done')
    expect(outcomes).toContain('LOCK_DEADLOCK')
  })
})
