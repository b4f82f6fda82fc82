import { describe, expect, test } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith } from '../../src/index.js'
import { TestStore } from '../../src/testing/index.js'
import { errorOf, free, useLocksmiths, waitersOf } from '../support/locksmiths.js'
import { useAnsweredWaits } from '../support/real-clocks.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** Claims inside a section that holds the same lock. Each locksmith is another process to the others. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
useAnsweredWaits()
const store = new TestStore()

const SERVERS: [string, () => Locksmith][] = [
  ['Redis', () => makeLocksmith()],
  ['memory', () => createLocksmith({ store })],
]
const AGAIN = { reentrant: true } as const
const BRIEFLY = { ...AGAIN, waitMs: 300 } as const

/** A promise that a test settles. */
function gate(): { opened: Promise<void>; open(): void } {
  let open = () => {}
  const opened = new Promise<void>((resolve) => {
    open = resolve
  })
  return { opened, open: () => open() }
}

const aborted = (signal: AbortSignal) =>
  new Promise<void>((resolve) => (signal.aborted ? resolve() : signal.addEventListener('abort', () => resolve(), { once: true })))

let count = 0
describe.each(SERVERS)('reentrant, with locks in %s', (_, make) => {
  const fresh = () => `name${count++}`

  test('sections within one another share a hold, which ends with the outermost', async () => {
    const [one, other, name] = [make(), make(), fresh()]
    const tokens: number[] = []
    const result = await one.using(name, AGAIN, async (outer) => {
      await one.using(name, AGAIN, async (inner) => {
        tokens.push(outer.fencingToken, inner.fencingToken)
        tokens.push(await one.mutex(name, AGAIN).using((innermost) => innermost.fencingToken))
        expect((await one.query({ name })).held).toHaveLength(1)
      })
      expect(outer.state).toBe('held')
      expect(await other.tryAcquire(name)).toBeNull()
      return 'result'
    })
    expect(result).toBe('result')
    expect(new Set(tokens).size).toBe(1)
    await free(one, name)
  })

  test('acquire, tryAcquire and tryUsing share it too; what they give is released once, by itself', async () => {
    const [one, name] = [make(), fresh()]
    await one.using(name, AGAIN, async (outer) => {
      const locks = [await one.acquire(name, AGAIN), (await one.tryAcquire(name, AGAIN)) as HeldLock]
      expect(await one.tryUsing(name, AGAIN, (lock) => lock.fencingToken)).toEqual({ ran: true, value: outer.fencingToken })
      for (const lock of locks) {
        expect(lock).toMatchObject({ name, names: [name], state: 'held', fencingToken: outer.fencingToken })
        expect(lock.remainingMs).toBeGreaterThan(0)
        await lock.extend(60_000)
        expect(await lock.release()).toEqual({ released: true })
        expect(await lock.release()).toEqual({ released: false, reason: 'already released' })
        expect([lock.state, lock.remainingMs]).toEqual(['released', 0])
        expect(() => lock.assertHeld()).toThrow('was released')
        expect(await errorOf(lock.extend())).toMatchObject({ code: 'LOCK_LOST' })
      }
      outer.assertHeld()
    })
    await free(one, name)
  })

  test('of several names those that are held are shared, and the rest is claimed, under one token', async () => {
    const [one, other] = [make(), make()]
    const [a, b, c] = [fresh(), fresh(), fresh()]
    let last = 0
    await one.using(b, AGAIN, async (outer) => {
      await one.using([a, b, c], AGAIN, async (inner) => {
        expect([...inner.names].sort()).toEqual([a, b, c].sort())
        last = inner.fencingToken
        // What the outer section writes after this one is not refused for this one's token.
        expect(outer.fencingToken).toBe(last)
        // Each of the names is known to those further inside.
        for (const names of [a, b, c, [c, a]]) {
          expect(await one.tryUsing(names, AGAIN, (lock) => lock.fencingToken)).toEqual({ ran: true, value: last })
        }
        for (const name of [a, b, c]) expect(await other.tryAcquire(name)).toBeNull()
      })
      await free(one, a)
      await free(one, c)
      expect(await other.tryAcquire(b)).toBeNull()
    })
    for (const name of [a, b, c]) {
      const next = await other.acquire(name)
      expect(next.fencingToken).toBeGreaterThan(last)
      await next.release()
    }
  })

  test('a name that another has is waited for, and nothing that is shared is given back', async () => {
    const [one, other] = [make(), make()]
    const [a, b] = [fresh(), fresh()]
    const taken = await other.acquire(b)
    await one.using(a, AGAIN, async (outer) => {
      expect(await one.tryAcquire([a, b], AGAIN)).toBeNull()
      expect(await errorOf(one.acquire([a, b], BRIEFLY))).toMatchObject({ code: 'LOCK_TIMEOUT' })
      expect(outer.state).toBe('held')
      const waiting = one.using([a, b], AGAIN, ({ names }) => names.length)
      await waitersOf(one, b)
      await taken.release()
      expect(await waiting).toBe(2)
      expect(outer.state).toBe('held')
    })
  })

  test('a hold that ends while other names are waited for is told, and these are given back', async () => {
    const [one, other] = [make(), make()]
    const [a, b] = [fresh(), fresh()]
    const taken = await other.acquire(b)
    let waiting: Promise<unknown> | undefined
    await one.using(a, AGAIN, async () => {
      waiting = errorOf(one.acquire([a, b], AGAIN))
      await waitersOf(one, b)
    })
    await taken.release()
    expect(await waiting).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: a })
    await free(one, b)
  })

  test('readers may nest in readers and writers; a writer in a reader is refused', async () => {
    const [one, name] = [make(), fresh()]
    const { read, write } = one.readWriteLock(name, AGAIN)
    await write.using((writer) =>
      read.using(async (reader) => {
        expect(reader.fencingToken).toBe(writer.fencingToken)
        expect(await write.using(() => 'written')).toBe('written')
        expect((await one.query({ name })).held).toMatchObject([{ mode: 'exclusive' }])
      }),
    )
    await read.using(async (reader) => {
      expect(await read.using((again) => again.fencingToken)).toBe(reader.fencingToken)
      expect(await errorOf(write.using(() => 'never'))).toMatchObject({ code: 'LOCK_OPTION', option: 'reentrant' })
      expect(await errorOf(one.tryAcquire(name, AGAIN))).toMatchObject({ code: 'LOCK_OPTION' })
    })
    await write.using(async (writer) => {
      await writer.downgrade()
      expect(await read.using((reader) => reader.fencingToken)).toBe(writer.fencingToken)
      expect(await errorOf(write.using(() => 'never'))).toMatchObject({ code: 'LOCK_OPTION' })
      const lock = await read.acquire()
      expect(await errorOf(lock.downgrade())).toMatchObject({ code: 'LOCK_OPTION' })
    })
    await free(one, name)
  })

  test('permits that a section has are shared; for more than that others are claimed', async () => {
    const [one, name] = [make(), fresh()]
    const semaphore = one.semaphore(name, 3, AGAIN)
    const used = async () => (await one.query({ name })).held.reduce((sum, { permits }) => sum + permits, 0)
    await semaphore.using({ permits: 2 }, async () => {
      expect(await semaphore.using(used)).toBe(2)
      expect(await semaphore.using({ permits: 2 }, used)).toBe(2)
      expect(await errorOf(semaphore.using({ permits: 3, waitMs: 300 }, used))).toMatchObject({ code: 'LOCK_TIMEOUT' })
      expect(await one.semaphore(name, 4, AGAIN).using(used), 'another limit is another claim').toBe(3)
    })
    await semaphore.using(async () => expect(await semaphore.using({ permits: 2 }, used)).toBe(3))
    await free(one, name)
  })

  test('an inner section that nobody awaited is told when the outermost ends, and claims anew', async () => {
    const [one, other, name] = [make(), make(), fresh()]
    const freed = gate()
    let dangling: Promise<unknown> | undefined
    let inner: HeldLock | undefined
    await one.using(name, AGAIN, async () => {
      const started = gate()
      dangling = one.using(name, AGAIN, async (lock) => {
        inner = lock
        // One further in is not held by this section, but by the outermost.
        const innermost = await one.acquire(name, AGAIN)
        started.open()
        await aborted(lock.signal)
        expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', message: expect.stringContaining('has ended') })
        await freed.opened
        expect([lock.state, innermost.state]).toEqual(['released', 'released'])
        expect(await innermost.release()).toEqual({ released: false, reason: 'already released' })
        return one.tryUsing(name, AGAIN, () => 'anew')
      })
      await started.opened
    })
    const next = await other.acquire(name)
    expect(() => inner?.assertHeld()).toThrow('was released')
    freed.open()
    expect(await dangling).toEqual({ ran: false })
    await next.release()
  })

  test('where all inner sections have ended, the outer one’s signal does not fire', async () => {
    const [one, name] = [make(), fresh()]
    const signal = await one.using(name, AGAIN, async (lock) => {
      await one.using(name, AGAIN, () => undefined)
      return lock.signal
    })
    expect(signal.aborted).toBe(false)
  })

  test('a lost lock is claimed anew inside its section, whose other names are still shared', async () => {
    const [one, other] = [make(), make()]
    const [a, b] = [fresh(), fresh()]
    await one.using([a, b], AGAIN, async (outer) => {
      const inner = await one.acquire(a, AGAIN)
      await other.forceRelease(a)
      await aborted(outer.signal)
      expect(inner.state).toBe('lost')
      expect(await inner.release()).toEqual({ released: false, reason: 'lost' })
      const next = await other.acquire(a)
      expect(await one.tryAcquire(a, AGAIN)).toBeNull()
      await next.release()
      const anew = await one.acquire(a, AGAIN)
      expect(anew.fencingToken).toBeGreaterThan(next.fencingToken)
      await anew.release()
      expect(await one.tryUsing(b, AGAIN, (lock) => lock.state)).toEqual({ ran: true, value: 'held' })
    })
    await free(one, b)
  })

  test('sections of once and lead share their hold too', async () => {
    const [one, name] = [make(), fresh()]
    const inside = async (outer: HeldLock) => {
      expect(await one.tryAcquire(name)).toBeNull()
      return one.using(name, BRIEFLY, (inner) => [outer.fencingToken, inner.fencingToken])
    }
    const pairs = [await one.once(name, AGAIN, inside)]
    const tried = await one.tryOnce(name, AGAIN, inside)
    if (tried.ran) pairs.push(tried.value)
    await one.lead(name, AGAIN, async (lock) => void pairs.push(await inside(lock)))
    expect(pairs).toHaveLength(3)
    for (const [outer, inner] of pairs) expect(inner).toBe(outer)
    await free(one, name)
  })

  test('once and lead are refused inside a section that holds their name, instead of waiting', async () => {
    const [one, name] = [make(), fresh()]
    const refused = { code: 'LOCK_OPTION', message: expect.stringContaining(`share "${name}", which a section around it holds`) }
    await one.using(name, AGAIN, async () => {
      const claims = [one.once(name, AGAIN, () => {}), one.tryOnce(name, AGAIN, () => {}), one.lead(name, AGAIN, () => {})]
      for (const error of await Promise.all(claims.map(errorOf))) expect(error).toMatchObject(refused)
      expect(await one.once(fresh(), AGAIN, () => 'another')).toBe('another')
    })
    await free(one, name)
  })

  test('locksmiths exclude each other, also within one another', async () => {
    const [one, other, name] = [make(), make(), fresh()]
    await one.using(name, AGAIN, async (outer) => {
      expect(await other.tryAcquire(name, AGAIN)).toBeNull()
      // Nor does a section of the other in between hide what this one holds.
      await other.using(fresh(), AGAIN, async () => {
        expect(await one.using(name, AGAIN, (lock) => lock.fencingToken)).toBe(outer.fencingToken)
      })
    })
  })

  test('both the section and the claim must say it; outside of sections it changes nothing', async () => {
    const [one, name] = [make(), fresh()]
    await one.using(name, AGAIN, async () => expect(await one.tryAcquire(name)).toBeNull())
    await one.using(name, async () => expect(await one.tryAcquire(name, AGAIN)).toBeNull())
    const lock = await one.acquire(name, AGAIN)
    expect(await one.tryAcquire(name, AGAIN)).toBeNull()
    await lock.release()
    const other = gate()
    const holding = one.using(name, AGAIN, () => other.opened)
    await until(async () => (await one.query({ name })).held.length === 1)
    expect(await one.tryAcquire(name, AGAIN)).toBeNull()
    other.open()
    await holding
  })
})
