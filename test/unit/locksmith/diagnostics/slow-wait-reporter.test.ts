import { describe, expect, test, vi } from 'vitest'
import { createLocksmith, type HeldLock } from '../../../../src/index.js'
import { FakeClock, TestStore } from '../../../../src/testing/index.js'
import { sleep } from '../../../../src/util/async/timeout.js'
import { collectEvents, getRejection } from '../../../support/locksmiths.js'

/** Warnings about claims that wait for a long time. */

const createFixture = () => {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  return { clock, store, locksmith: createLocksmith({ store }), another: createLocksmith({ store }) }
}

function delayQueries(store: TestStore, clock: FakeClock) {
  const query = store.query.bind(store)
  return vi.spyOn(store, 'query').mockImplementation((filter) => sleep(clock, 500).then(() => query(filter)))
}

const releaseAll = (locks: readonly (HeldLock | Promise<HeldLock>)[]) => Promise.all(locks.map(async (lock) => (await lock).release()))

test('warns once per outage, after two seconds', async () => {
  const { clock, store, locksmith } = createFixture()
  const messages = await collectEvents('halocksmith:warning', async () => {
    for (const name of ['a', 'b']) {
      await store.disconnect()
      const claim = locksmith.acquire(name)
      await clock.advance(1_900)
      const other = locksmith.acquire(`${name}2`)
      await clock.advance(60_000)
      await store.reconnect()
      await releaseAll([claim, other])
      await clock.advance(5_000)
    }
  })
  const cause = 'The store is unreachable: the test disconnected the store. Still waiting:'
  expect(messages).toEqual([
    { name: 'a', code: 'UNREACHABLE', message: `${cause} a request for lock "a" and 1 more` },
    { name: 'b', code: 'UNREACHABLE', message: `${cause} a request for lock "b" and 1 more` },
  ])
})

test('does not warn about a short outage or a busy lock', async () => {
  const { clock, store, locksmith, another } = createFixture()
  const messages = await collectEvents('halocksmith:warning', async () => {
    await store.disconnect()
    const claim = locksmith.acquire('a')
    await clock.advance(1_500)
    await store.reconnect()
    const busy = getRejection(another.acquire('a', { waitMs: 30_000 }))
    await clock.advance(30_000)
    await busy
    await (await claim).release()
  })
  expect(messages).toEqual([])
})

test('warns once about a nested claim that waits for the lock of its enclosing section', async () => {
  const { clock, locksmith } = createFixture()
  const messages = await collectEvents('halocksmith:warning', async () => {
    const nested = locksmith.using('a', () => getRejection(locksmith.acquire('a', { waitMs: 20_000 })))
    await clock.advance(20_000)
    expect((await nested).message).toMatch(
      /^Failed to acquire lock "a" within 20000 ms: "a" is held by this process for 20 s\. A request inside/,
    )
  })
  expect(messages).toMatchObject([{ name: 'a', code: 'NESTED' }])
  expect(messages[0]?.message).toMatch(/^Still waiting for lock "a" after [56] s\. It is held by this process/)
})

test('warns about a nested claim although the store is slow', async () => {
  const { clock, store, locksmith } = createFixture()
  delayQueries(store, clock)
  const messages = await collectEvents('halocksmith:warning', async () => {
    const nested = locksmith.using('a', () => getRejection(locksmith.acquire('a', { waitMs: 20_000 })))
    await clock.advance(21_000)
    await nested
  })
  expect(messages).toMatchObject([{ code: 'NESTED' }])
})

test('does not warn about a nested claim that waits for the same name in another store', async () => {
  const { clock, locksmith, another } = createFixture()
  const outer = createLocksmith({ store: new TestStore({ clock }) })
  const messages = await collectEvents('halocksmith:warning', async () => {
    await using _held = await another.acquire('a')
    const nested = outer.using('a', () => getRejection(locksmith.acquire('a', { waitMs: 20_000 })))
    await clock.advance(21_000)
    expect(await nested).toMatchObject({ code: 'LOCK_TIMEOUT' })
  })
  expect(messages).toEqual([])
})

describe('a claim without a timeout', () => {
  test('queries a slow store only once for the warning', async () => {
    const { clock, store, locksmith, another } = createFixture()
    const spy = delayQueries(store, clock)
    const messages = await collectEvents('halocksmith:warning', async () => {
      const held = await another.acquire('a')
      const claim = locksmith.acquire('a')
      await clock.advance(0)
      await clock.advance(20_000)
      await releaseAll([held, claim])
    })
    expect(messages).toMatchObject([{ code: 'WAITING' }])
    expect(spy).toHaveBeenCalledOnce()
  })

  test('warns once per name with the holder, the hold time and the lease expiry', async () => {
    const { clock, store, locksmith } = createFixture()
    const web = createLocksmith({ store, name: 'web' })
    const messages = await collectEvents('halocksmith:warning', async () => {
      const held = await web.acquire('a')
      const claims = [locksmith.acquire('a'), locksmith.acquire('a')]
      // The store may yield to the event loop before it replies.
      await clock.advance(0)
      await clock.advance(60_000)
      await held.release()
      for (const claim of claims) await (await claim).release()
    })
    expect(messages).toMatchObject([{ name: 'a', code: 'WAITING' }])
    expect(messages[0]?.message).toMatch(
      /^Still waiting for lock "a" after \d s\. It is held by "web" \(this process\) for \d\.\d s \(lease expires in \d\d s unless renewed\)$/,
    )
  })

  test('warns of a possible deadlock between acquire() calls if the holder waits for a lock held here', async () => {
    const { clock, locksmith, another } = createFixture()
    const messages = await collectEvents('halocksmith:warning', async () => {
      const [a, b] = [await locksmith.acquire('a'), await another.acquire('b')]
      const claims = [locksmith.acquire('b'), another.acquire('a')]
      await clock.advance(60_000)
      await Promise.all([a.release(), b.release()])
      await releaseAll(claims)
    })
    expect(messages.map(({ message }) => message.replace(/.*\. Possible deadlock: /, '')).sort()).toEqual([
      'the holder is waiting for "a", which this process holds. Acquire "b" and "a" in one call',
      'the holder is waiting for "b", which this process holds. Acquire "a" and "b" in one call',
    ])
  })

  test('warns without a deadlock hint if this process holds more than five locks', async () => {
    const { clock, locksmith, another } = createFixture()
    const messages = await collectEvents('halocksmith:warning', async () => {
      const held = [await locksmith.acquire([...'abcdef']), await another.acquire('z')]
      const claims = [locksmith.acquire('z'), another.acquire('a')]
      await clock.advance(60_000)
      await releaseAll([...held, ...claims])
    })
    expect(messages.find(({ name }) => name === 'z')?.message).toMatch(/unless renewed\)$/)
  })

  test('warns without a deadlock hint if the holder waits for a lock that this process has transferred', async () => {
    const { clock, locksmith, another } = createFixture()
    const messages = await collectEvents('halocksmith:warning', async () => {
      const held = [await locksmith.acquire('a', { ttlMs: 600_000 }), await another.acquire('z')]
      held[0]?.serialize()
      const claims = [locksmith.acquire('z'), another.acquire('a')]
      await clock.advance(60_000)
      await releaseAll([...held, ...claims])
    })
    expect(messages.find(({ name }) => name === 'z')?.message).toMatch(/unless renewed\)$/)
  })

  test('warns without a deadlock hint if the query for the hint fails', async () => {
    const { clock, store, locksmith, another } = createFixture()
    const query = store.query.bind(store)
    const spy = vi
      .spyOn(store, 'query')
      .mockImplementation((filter) => (filter.name === 'b' ? Promise.reject(new Error('failed')) : query(filter)))
    const messages = await collectEvents('halocksmith:warning', async () => {
      const held = await another.acquire('a')
      const unrelated = await locksmith.acquire('b')
      const claim = locksmith.acquire('a')
      await clock.advance(60_000)
      await held.release()
      await releaseAll([claim, unrelated])
    })
    expect(spy).toHaveBeenCalledWith({ name: 'b' })
    expect(messages).toMatchObject([{ name: 'a', code: 'WAITING', message: expect.stringMatching(/unless renewed\)$/) }])
  })

  test('does not warn if it comes from lead(), nor does a claim with a short waitMs', async () => {
    const { clock, locksmith, another } = createFixture()
    const messages = await collectEvents('halocksmith:warning', async () => {
      const held = await another.acquire('a')
      const leads = locksmith.lead('a', () => {})
      const short = getRejection(locksmith.acquire('a', { waitMs: 50_000 }))
      await clock.advance(60_000)
      await held.release()
      await Promise.all([leads, short])
    })
    expect(messages).toEqual([])
  })

  test('warns for at most five names, so that intentional waiting does not flood the log', async () => {
    const { clock, locksmith, another } = createFixture()
    const names = Array.from({ length: 30 }, (_, i) => `job:${i}`)
    const messages = await collectEvents('halocksmith:warning', async () => {
      const held = await another.acquire(names)
      const claims = names.map((name) => locksmith.acquire(name))
      await clock.advance(60_000)
      await held.release()
      await releaseAll(claims)
    })
    expect(messages).toHaveLength(5)
  })
})

describe('a queue', () => {
  test.each([
    ['a semaphore', 5, 20_000],
    ['a mutex', undefined, 3_000],
  ])('that moves causes no warning and few queries: %s', async (_, limit, workMs) => {
    const { clock, store, locksmith, another } = createFixture()
    const query = vi.spyOn(store, 'query')
    const work = () => new Promise<void>((resolve) => clock.after(workMs, resolve))
    const messages = await collectEvents('halocksmith:warning', async () => {
      const locks = [locksmith, another].map((each) => (limit === undefined ? each.mutex('a') : each.semaphore('a', limit)))
      const jobs = locks.flatMap((lock) => Array.from({ length: 15 }, () => lock.using(work)))
      // The first jobs must start before the clock moves.
      await clock.advance(0)
      await clock.advance(150_000)
      await Promise.all(jobs)
    })
    expect(messages).toEqual([])
    expect(query.mock.calls.length).toBeLessThan(20)
  })

  test('that stops moving is reported after 30 s', async () => {
    const { clock, store, locksmith, another } = createFixture()
    const first = await another.acquire('a')
    const second = createLocksmith({ store, name: 'hung' }).acquire('a')
    await clock.advance(100)
    const claim = locksmith.acquire('a')
    await clock.advance(3_000)
    await first.release()
    expect(await collectEvents('halocksmith:warning', () => clock.advance(29_000))).toEqual([])
    expect(await collectEvents('halocksmith:warning', () => clock.advance(3_000))).toMatchObject([
      { code: 'WAITING', message: expect.stringContaining('"hung"') },
    ])
    await releaseAll([second, claim])
  })

  test('at a stuck semaphore shares its queries among 1,000 claims, and the warning names each process once', async () => {
    const { clock, store, locksmith } = createFixture()
    const web = createLocksmith({ store, name: 'web' }).semaphore('a', 3)
    const held = [await web.acquire(), await web.acquire(), await web.acquire()]
    const query = vi.spyOn(store, 'query')
    const claims = Array.from({ length: 1_000 }, () => getRejection(locksmith.semaphore('a', 3).acquire()))
    const messages = await collectEvents('halocksmith:warning', () => clock.advance(40_000))
    expect(messages.map(({ message }) => message)).toEqual([
      expect.stringMatching(/after 3\d s\. It is held by "web" \(this process\) 3 times, for up to 3\d s \(lease [^)]*\)$/),
    ])
    expect(query.mock.calls.length).toBeLessThan(5)
    await Promise.all([locksmith.close(), ...claims, releaseAll(held)])
  })
})

test('does not warn about nesting for a claim outside the section that holds the lock', async () => {
  const { clock, locksmith } = createFixture()
  const messages = await collectEvents('halocksmith:warning', async () => {
    let finish = () => {}
    const first = locksmith.using('a', () => new Promise<void>((resolve) => (finish = resolve)))
    await clock.advance(0)
    const second = getRejection(locksmith.using('a', { waitMs: 30_000 }, () => {}))
    await clock.advance(30_000)
    expect((await second).message).toMatch(
      /is held by this process for 30 s\. Retry later or increase waitMs\. A holder that has crashed[^.]*$/,
    )
    finish()
    await first
  })
  expect(messages).toEqual([])
})
