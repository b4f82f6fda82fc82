// Locks with an owner on a TestStore with a FakeClock: their handles, their messages, and attempts that are cut off.

import { AsyncLocalStorage } from 'node:async_hooks'
import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { type LockStore, type Locksmith, type LockWarning, onLockEvent } from '../../../src/index.js'
import { getTurnName } from '../../../src/locks/turns.js'
import { isRaisedByOwner } from '../../../src/locksmith/owner-holds.js'
import { StoreFailure } from '../../../src/store/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { collectEvents, getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { PausableClock } from '../../support/util/pausable-clock.js'

const HOUR_MS = 3_600_000
const OWNED = { owner: 'run-1', ttlMs: 60_000 }
const STEP = { ...OWNED, idempotent: true }
const CART = { name: 'cart', owner: OWNED.owner }

// The victim of a deadlock is the newest request by the wall clock, so that clock has to advance with the FakeClock.
const wall = vi.hoisted(() => ({ startMs: Date.now(), getElapsedMs: (): number => 0 }))
vi.mock(import('../../../src/util/time/native-timers.js'), async (original) => ({
  ...(await original()),
  wallMs: () => wall.startMs + wall.getElapsedMs(),
}))

const openLocksmith = useLocksmiths()
let clock: FakeClock
let store: TestStore
let warnings: LockWarning[]

beforeEach(() => {
  clock = new FakeClock(0)
  // Bound now, so that a spy does not count the samples that the system clock takes in real time.
  wall.getElapsedMs = clock.now.bind(clock)
  ;[store, warnings] = [new TestStore({ clock }), []]
})

const open = (target: LockStore = store) => openLocksmith({ store: target, onWarning: (warning) => void warnings.push(warning) })
const advanceWith = async <T>(ms: number, promise: Promise<T>): Promise<T> => (await Promise.all([promise, clock.advance(ms)]))[0]
const getHolders = async () => (await open().query()).held.map(({ name, owner }) => `${name} ${owner}`).sort()

/** Returns the store with one method replaced. */
function withMethod<Name extends 'renew' | 'release' | 'query'>(name: Name, method: TestStore[Name]): LockStore {
  return new Proxy(store, {
    get(target, key) {
      const value = key === name ? method : Reflect.get(target, key)
      return typeof value === 'function' && key !== 'constructor' ? value.bind(target) : value
    },
  })
}

/** Returns a locksmith whose requests fail, and whose notifications are lost, while `link.isCut`. */
function openWithLink() {
  const link = { isCut: false, losesReplies: false }
  const cutOff = () => Promise.reject(new StoreFailure('unreachable', 'the link is cut'))
  const view = new Proxy(store, {
    get(target, key) {
      const value = Reflect.get(target, key)
      if (typeof value !== 'function' || key === 'constructor') return value
      if (key === 'listen')
        return (session: string, listener: any) =>
          target.listen(session, { ...listener, granted: (id, grant) => link.isCut || listener.granted(id, grant) })
      return (...args: unknown[]) => {
        if (!link.isCut) return value.apply(target, args)
        return link.losesReplies && key === 'renew' ? value.apply(target, args).then(cutOff) : cutOff()
      }
    },
  })
  return { link, locksmith: open(view) }
}

describe('a handle', () => {
  test.each(['acquire', 'restore'])('from %s() aborts within two seconds of a release elsewhere, also after its block', async (method) => {
    const first = await open().acquire('cart', OWNED)
    const lock = method === 'acquire' ? first : await open().restore(CART)
    await lock[Symbol.asyncDispose]()
    const { signal } = lock
    await (await open().restore(CART)).release()
    await clock.advance(2_000)
    expect([signal.aborted, lock.state]).toEqual([true, 'lost'])
  })

  test.each(['expiry', 'loseLock', 'release'])('and all others of its locksmith abort at a %s', async (end) => {
    const locksmith = open()
    const locks = [await locksmith.acquire('cart', OWNED), await locksmith.restore(CART), await locksmith.restore(CART)]
    const signals = locks.map(({ signal }) => signal)
    if (end === 'expiry') await clock.advance(OWNED.ttlMs)
    if (end === 'loseLock') await store.loseLock('cart')
    if (end === 'release') await (await locksmith.restore(CART)).release()
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, true, true])
  })

  test('and all others of its locksmith abort when that is closed', async () => {
    const locksmith = open()
    const signals = [await locksmith.acquire('cart', OWNED), await locksmith.restore(CART)].map(({ signal }) => signal)
    await advanceWith(5_000, locksmith.close())
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, true])
  })

  test('of an owner publishes no loss if another step releases the lock', async () => {
    const lock = await open().acquire('cart', OWNED)
    const events = await collectEvents('halocksmith:lost', async () => {
      await (await open().restore(CART)).release()
      await clock.advance(2_000)
    })
    expect([lock.state, events]).toEqual(['lost', []])
  })

  test('of a restored lock aborts before loseLock() resolves', async () => {
    const [owned, transferred] = [await open().acquire('cart', OWNED), await open().acquire('stock')]
    const locks = [await open().restore(CART), await open().restore(transferred.serialize())]
    await Promise.all(['cart', 'stock'].map((name) => store.loseLock(name)))
    expect([owned, ...locks].map(({ signal }) => signal.aborted)).toEqual([true, true, true])
  })

  test('of a transferred lock still aborts after its locksmith has restored that lock again', async () => {
    const [locksmith, serialized] = [open(), (await open().acquire('cart')).serialize()]
    const signals = [(await locksmith.restore(serialized)).signal, (await locksmith.restore(serialized)).signal]
    await store.loseLock('cart')
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, true])
  })

  test.each([1_000, 60_000])(
    'with a lease of %i ms stays held while other steps restart it, and aborts before it expires',
    async (ttlMs) => {
      const lock = await open().acquire('cart', { ...OWNED, ttlMs })
      const { signal } = lock
      for (let step = 0; step < 4; step++) await clock.advance(0.7 * ttlMs).then(() => open().restore(CART))
      await clock.advance(0.95 * ttlMs)
      expect(signal.aborted).toBe(false)
      await clock.advance(0.05 * ttlMs - 1)
      expect(signal.reason.message).toContain('The lock of the owner "run-1" is not renewed')
    },
  )

  test('is unknown during an outage, and held again after it', async () => {
    const locksmith = open()
    const locks = [await locksmith.acquire('cart', OWNED), await locksmith.restore(CART)]
    await store.disconnect()
    await clock.advance(5_000)
    expect(locks.map(({ state }) => state)).toEqual(['unknown', 'unknown'])
    await store.reconnect()
    expect(locks.map(({ state }) => state)).toEqual(['held', 'held'])
  })

  test('that expires during an outage says that the lock may have been extended', async () => {
    const { signal } = await open().acquire('cart', OWNED)
    await store.disconnect()
    await clock.advance(OWNED.ttlMs)
    expect(signal.reason.message).toContain('unless a step extended it while the store was unreachable')
    await store.reconnect()
  })

  describe('whose hold another step releases after the lookup', () => {
    /** Returns a locksmith whose first renewal is preceded by `interfere`. */
    function openOvertaken(interfere: () => Promise<unknown>): Locksmith {
      let interference: Promise<unknown> | undefined
      return open(
        withMethod('renew', async (...args) => {
          await (interference ??= interfere())
          return store.renew(...args)
        }),
      )
    }

    test('is lost if the owner has nothing else', async () => {
      const lock = await open().acquire('cart', OWNED)
      await expect(openOvertaken(() => lock.release()).restore(CART)).rejects.toMatchObject({ code: 'LOCK_LOST' })
    })

    test('is unavailable while an attempt of the owner still waits', async () => {
      const lock = await open().acquire('cart', OWNED)
      const blocking = open().acquire('cart')
      let attempt: Promise<unknown> | undefined
      const locksmith = openOvertaken(async () => {
        await lock.release()
        await blocking
        attempt = open().acquire('cart', STEP)
        await clock.advance(1)
      })
      await expect(locksmith.restore(CART)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
      await (await blocking).release()
      await attempt
    })

    test('reports the failure if its renewal gets no reply', async () => {
      const lock = await open().acquire('cart', OWNED)
      const locksmith = openOvertaken(() => lock.release().then(() => Promise.reject(new StoreFailure('unreachable', 'no response'))))
      await expect(locksmith.restore(CART)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    })

    test('is the next permit of the owner', async () => {
      const semaphore = open().semaphore('cart', 2)
      const [first, second] = [await semaphore.acquire(OWNED), await semaphore.acquire(OWNED)]
      const restored = await openOvertaken(() => first.release()).restore(CART)
      expect(restored.fencingToken).toBe(second.fencingToken)
    })
  })

  test('is lost if the store lists its hold, but does not renew it', async () => {
    await open().acquire('cart', OWNED)
    const locksmith = open(withMethod('renew', async () => ({ status: 'lost' })))
    await expect(locksmith.restore(CART)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  })

  test('that cannot start leaves the lock with its owner', async () => {
    await open().acquire('cart', { ...OWNED, ttlMs: 10_000 })
    const { renew } = store
    let count = 0
    // The first reply is so late that another renewal is needed, and that one fails.
    store.renew = async (...args) => {
      if (++count > 2) throw new StoreFailure('unreachable', 'no response')
      const reply = await renew.apply(store, args)
      await new Promise<void>((resolve) => void clock.after(5_000, resolve))
      return reply
    }
    expect(await advanceWith(6_000, getRejection(open().restore(CART)))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(await getHolders()).toEqual(['cart run-1'])
  })

  test.each([10, 100])('shares its checks with %i others of its locksmith', async (count) => {
    const locksmith = open()
    const locks = [await locksmith.acquire('cart', { ...OWNED, ttlMs: HOUR_MS })]
    for (let i = 0; i < count; i++) locks.push(await locksmith.restore(CART))
    const renew = vi.spyOn(store, 'renew')
    await clock.advance(20_000)
    expect([renew.mock.calls.length, locks.every(({ state }) => state === 'held')]).toEqual([10, true])
  })

  test('takes as much work after 4,000 steps as after 40', async () => {
    const locksmith = open()
    await locksmith.acquire('cart', OWNED)
    const signals: AbortSignal[] = []
    // Any work on a lease reads the clock.
    const countClockReads = async (stepCount: number) => {
      while (signals.length < stepCount) signals.push((await locksmith.restore(CART)).signal)
      const now = vi.spyOn(clock, 'now')
      await (await locksmith.restore(CART)).extend()
      await clock.advance(2_000)
      const { length } = now.mock.calls
      now.mockRestore()
      return length
    }
    const earlyCount = await countClockReads(40)
    expect(await countClockReads(4_000)).toBeLessThanOrEqual(earlyCount)
    await clock.advance(OWNED.ttlMs)
    expect(signals.filter(({ aborted }) => !aborted)).toEqual([])
  })

  test('publishes an outage and its end in the context of its own step', async () => {
    const [locksmith, step, events] = [open(), new AsyncLocalStorage<string>(), [] as string[]]
    for (const state of ['unknown', 'held'] as const)
      onTestFinished(onLockEvent(`halocksmith:${state}`, () => void events.push(`${step.getStore()} ${state}`)))
    const locks = [await step.run('reserve', () => locksmith.acquire('cart', OWNED)), await step.run('pay', () => locksmith.restore(CART))]
    const renew = vi.spyOn(store, 'renew').mockRejectedValue(new StoreFailure('unreachable', 'no response'))
    await clock.advance(2_000)
    renew.mockRestore()
    locks.push(await step.run('ship', () => locksmith.restore(CART)))
    expect(events).toEqual(['reserve unknown', 'pay unknown', 'reserve held', 'pay held'])
    expect(locks.map(({ state }) => state)).toEqual(['held', 'held', 'held'])
  })

  test('learns of a loss from a mock that is installed after an idle minute', async () => {
    const lock = await open().acquire('cart', { ...OWNED, ttlMs: HOUR_MS })
    await clock.advance(60_000)
    vi.spyOn(store, 'renew').mockResolvedValue({ status: 'lost' })
    await clock.advance(2_000)
    expect(lock.state).toBe('lost')
  })

  test('keeps its own maxHoldMs beside a later one', async () => {
    const [locksmith, serialized] = [open(), (await open().acquire('cart', { maxHoldMs: 15_000 })).serialize()]
    const earlier = await locksmith.restore(serialized)
    await clock.advance(10_000)
    const later = await locksmith.restore(serialized)
    await clock.advance(5_000)
    expect([earlier.remainingMs, later.remainingMs > 0]).toEqual([0, true])
    expect([earlier.signal.aborted, await earlier.release(), later.state]).toEqual([true, { released: false, reason: 'lost' }, 'held'])
  })

  test('keeps its own ttlMs beside a later one', async () => {
    const locksmith = open()
    const earlier = await locksmith.acquire('cart', { ...STEP, ttlMs: HOUR_MS })
    const later = await locksmith.acquire('cart', STEP)
    await clock.advance(HOUR_MS - 10_000)
    await later.extend()
    expect(earlier.remainingMs).toBeLessThan(STEP.ttlMs)
    await earlier.extend()
    expect(later.remainingMs).toBeGreaterThan(0.99 * HOUR_MS)
  })

  test.each(['connected', 'disconnected'])('needs few timers for a day on an idle store that is %s', async (state) => {
    const { signal } = await open().acquire('cart', { ...OWNED, ttlMs: 24 * HOUR_MS })
    if (state === 'disconnected') await store.disconnect()
    const after = vi.spyOn(clock, 'after')
    await clock.advance(24 * HOUR_MS)
    expect(signal.aborted).toBe(true)
    expect(after.mock.calls.length).toBeLessThan(500)
    await store.reconnect()
  })

  test.each([
    ['a release', async () => (await open().restore(CART)).release(), ['lost', 0]],
    ['a forced release', () => open().forceRelease('cart'), ['lost', 0]],
    ['an extension', async () => (await open().restore(CART)).extend(5 * HOUR_MS), ['held', 5]],
    ['an outage', () => store.disconnect(), ['unknown', 1]],
  ])('learns of %s within two seconds after an idle hour', async (_, change, expected) => {
    await open().acquire('cart', { ...OWNED, ttlMs: 2 * HOUR_MS })
    const lock = await open().restore(CART)
    await clock.advance(HOUR_MS)
    await change()
    await clock.advance(2_000)
    expect([lock.state, Math.round(lock.remainingMs / HOUR_MS)]).toEqual(expected)
    await store.reconnect()
  })

  test('needs no more timers once it is released', async () => {
    await (await open().acquire('cart', OWNED)).release()
    const after = vi.spyOn(clock, 'after')
    await clock.advance(20_000)
    expect(after).not.toHaveBeenCalled()
  })

  test("is checked at the store's verifyEveryMs, however often its waiters poll", async () => {
    const lock = await open(Object.assign(store, { checkEveryMs: 200, verifyEveryMs: 2_000 })).acquire('cart', OWNED)
    const renew = vi.spyOn(store, 'renew')
    await clock.advance(10_000)
    expect([renew.mock.calls.length, lock.state]).toEqual([5, 'held'])
  })

  test('costs nothing once it is collected, unless its signal has been read', async () => {
    setFlagsFromString('--expose-gc')
    const collectGarbage = runInNewContext('gc') as () => void
    const locksmith = open()
    const options = { ...OWNED, ttlMs: HOUR_MS }
    const signal = await locksmith.acquire('cart', options).then(({ signal }) => AbortSignal.any([signal]))
    await Promise.all([locksmith.acquire('a', options), locksmith.acquire(['b', 'c'], { ...options, idempotent: true })]).then(() => {})
    const dropped = await collectEvents('halocksmith:dropped', async () => {
      for (let round = 0; round < 10; round++) await setImmediate().then(collectGarbage)
    })
    expect(dropped.map(({ name }) => name).sort()).toEqual(['a', 'b', 'c'])
    const renew = vi.spyOn(store, 'renew')
    await clock.advance(2_000)
    expect(renew.mock.calls.map(([name]) => name)).toEqual(['cart'])
    await store.loseLock('cart')
    expect([signal.aborted, warnings]).toEqual([true, []])
  })
})

test.each([{ owner: 'run-1' }, { autoExtend: false }, { maxHoldMs: 10_000 }])(
  'a request for several names with %j renews them until it resolves, and no longer',
  async (options) => {
    const blocker = await open().acquire('b')
    const acquiring = open().acquire(['a', 'b'], { ttlMs: 10_000, ...options })
    await clock.advance(62_000)
    await blocker.release()
    const lock = await acquiring
    await clock.advance(9_500)
    expect(lock.state).toBe('held')
    await clock.advance(600)
    expect([lock.state, await getHolders()]).toEqual(['lost', []])
  },
)

describe('an idempotent request', () => {
  test('keeps the names that its owner has while it waits for the others', async () => {
    const { fencingToken } = await open().acquire('a', { ...STEP, ttlMs: 10_000 })
    const blocker = await open().acquire('b')
    const acquiring = open().acquire(['a', 'b'], { ...STEP, ttlMs: 10_000 })
    await clock.advance(60_000)
    expect((await store.query({ name: 'a' })).held).toMatchObject([{ fencingToken }])
    await blocker.release()
    await acquiring
    expect(await getHolders()).toEqual(['a run-1', 'b run-1'])
  })

  test.each([
    ['an idempotent request', { ...STEP, owner: 'run-2' }],
    ['an ordinary request', {}],
  ])('rejects if it is in a deadlock with %s, and leaves its owner the other names', async (_, options) => {
    const first = open()
    await first.acquire('stock', STEP)
    const earlier = open().acquire(['cart', 'stock'], options)
    await clock.advance(1_000)
    const error = await advanceWith(10_000, getRejection(first.acquire(['cart', 'stock'], STEP)))
    expect(error).toMatchObject({ code: 'LOCK_DEADLOCK', message: expect.stringContaining('"stock" is held by the owner "run-1"') })
    expect(await getHolders()).toContain('stock run-1')
    expect((await advanceWith(STEP.ttlMs, earlier)).names).toEqual(['cart', 'stock'])
  })

  test('keeps waiting for an earlier name if its holder does not wait for the owner', async () => {
    await open().acquire('stock', STEP)
    const blocker = await open().acquire('cart')
    const acquiring = open().acquire(['cart', 'stock'], STEP)
    const queued = open().acquire(['stock', 'truck'])
    await clock.advance(2 * STEP.ttlMs)
    await blocker.release()
    const lock = await acquiring
    expect(await getHolders()).toEqual(['cart run-1', 'stock run-1'])
    await lock.release()
    await queued
  })

  test.each([
    ['cart', 'stock'],
    ['stock', 'cart'],
  ])('that is canceled after its owner has released %s does not keep %s', async (owned, missing) => {
    const [locksmith, other, controller] = [open(), open(), new AbortController()]
    const earlier = await other.acquire(owned, STEP)
    const blocker = await other.acquire(missing)
    const acquiring = getRejection(locksmith.acquire(['cart', 'stock'], { ...STEP, signal: controller.signal }))
    await clock.advance(100)
    await earlier.release()
    await other.acquire(owned)
    await blocker.release()
    await clock.advance(100)
    controller.abort('canceled')
    expect(await advanceWith(100, acquiring)).toBe('canceled')
    expect(await getHolders()).toEqual([`${owned} undefined`])
  })

  test.each([
    ['restore()', (locksmith: Locksmith) => locksmith.restore(CART)],
    ['idempotent request', (locksmith: Locksmith) => locksmith.acquire('cart', STEP)],
  ])('keeps its larger token if the renewal of an earlier %s arrives late', async (_, repeat) => {
    const first = await open().acquire('cart', OWNED)
    const [renew, late] = [store.renew.bind(store), [] as (() => void)[]]
    let isDelaying = true
    const view = withMethod('renew', async (...args) => {
      if (isDelaying) await new Promise<void>((resolve) => late.push(resolve))
      return renew(...args)
    })
    const repeating = repeat(open(view))
    await clock.advance(100)
    const { fencingToken } = await advanceWith(10_000, open().acquire(['cart', 'stock'], STEP))
    expect(fencingToken).toBeGreaterThan(first.fencingToken)
    isDelaying = false
    for (const arrive of late) arrive()
    await advanceWith(10_000, repeating)
    expect((await open().restore(CART)).fencingToken).toBe(fencingToken)
    await first.extend()
  })

  test('does not resolve before the store knows that it has overtaken earlier attempts', async () => {
    const release = store.release.bind(store)
    let isLost = true
    const view = withMethod('release', (...args) => (isLost ? Promise.reject(new StoreFailure('unreachable', 'lost')) : release(...args)))
    const locksmith = open(view)
    const error = await advanceWith(20_000, getRejection(locksmith.acquire('cart', { ...STEP, waitMs: 100 })))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'cart' })
    const onLock = vi.fn()
    const acquiring = locksmith.acquire('cart', STEP).then(onLock)
    await clock.advance(20_000)
    expect(onLock).not.toHaveBeenCalled()
    isLost = false
    await advanceWith(30_000, acquiring)
    expect(await getHolders()).toEqual(['cart run-1'])
  })

  test('takes its turn again if it has lost it before the note was stored', async () => {
    const release = store.release.bind(store)
    let releaseCount = 0
    const view = withMethod('release', async (name, ...args) => {
      if (releaseCount++ === 0) await store.forceRelease(name)
      return release(name, ...args)
    })
    const lock = await advanceWith(1_000, open(view).tryAcquire('cart', STEP))
    expect([lock?.state, releaseCount, await getHolders()]).toEqual(['held', 2, ['cart run-1']])
  })

  test('leaves no note if it was called an hour ago', async () => {
    const blocker = await open().acquire('cart', { owner: 'run-0', ttlMs: 2 * HOUR_MS })
    const acquiring = open().acquire('cart', STEP)
    await clock.advance(HOUR_MS)
    const release = vi.spyOn(store, 'release')
    await blocker.release()
    await acquiring
    const turns = release.mock.calls.filter(([name]) => name !== 'cart')
    expect(turns.map(([, , options]) => options?.outcome)).toEqual([undefined])
  })

  test('lists its names in sorted order, whichever of them its owner already has', async () => {
    await open().acquire('a', STEP)
    expect((await open().acquire(['b', 'a'], STEP)).names).toEqual(['a', 'b'])
  })

  test('with a single attempt gives up at once if an earlier one waits for the lock', async () => {
    await open().acquire('cart')
    open()
      .acquire('cart', STEP)
      .catch(() => {})
    await clock.advance(100)
    const trying = open().tryAcquire('cart', STEP)
    const outcome = trying.then((lock) => [lock, clock.now()])
    expect(await advanceWith(20_000, outcome)).toEqual([null, 100])
  })

  test.each([
    ['a mutex whose holder is counted', (locksmith: Locksmith) => locksmith.mutex('cart')],
    ['a full semaphore', (locksmith: Locksmith) => locksmith.semaphore('cart', 2)],
  ])('with a single attempt gives up at once if an earlier one waits for %s', async (_, define) => {
    await open().semaphore('cart', 2).acquire({ permits: 2 })
    void getRejection(define(open()).acquire(STEP))
    await clock.advance(100)
    const trying = define(open()).tryAcquire(STEP)
    const outcome = trying.then((lock) => [lock, clock.now()])
    expect(await advanceWith(20_000, outcome)).toEqual([null, 100])
  })

  test.each(['held by its owner', 'free'])('with a single attempt does not call a name busy that is %s', async (state) => {
    await open().acquire('a')
    if (state !== 'free') await open().acquire('b', STEP)
    void getRejection(open().acquire(['a', 'b'], STEP))
    await clock.advance(100)
    const error = await advanceWith(20_000, getRejection(open().tryAcquire('b', STEP)))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'b', message: expect.stringContaining('an earlier request of the owner') })
  })

  test.each([3_000, 7_000])('with a single attempt gets a lock that has expired %i ms after an earlier one was cut off', async (ttlMs) => {
    await open().acquire('cart', { owner: 'run-0', ttlMs })
    const { link, locksmith } = openWithLink()
    const earlier = locksmith.acquire('cart', STEP)
    await clock.advance(10)
    link.isCut = true
    await clock.advance(ttlMs)
    const lock = await advanceWith(12_000, open().tryAcquire('cart', STEP))
    link.isCut = false
    expect((await advanceWith(10_000, earlier)).fencingToken).toBe(lock?.fencingToken)
  })

  test.each([20, 200])('commits %i names on a distant store in two round trips', async (count) => {
    const view = withMethod('renew', async (...args) => {
      await new Promise<void>((resolve) => clock.after(300, resolve))
      return store.renew(...args)
    })
    const names = Array.from({ length: count }, (_, id) => `seat:${id}`)
    const acquiring = open(view).acquire(names, STEP)
    expect(
      await advanceWith(
        1_000,
        acquiring.then(({ state }) => [state, clock.now()]),
      ),
    ).toEqual(['held', 600])
  })

  test.each(['a', 'b'])('commits none of its names if it has lost %s unnoticed', async (name) => {
    const blocker = await open().acquire('c')
    const acquiring = getRejection(open().acquire(['a', 'b', 'c'], { ...STEP, waitMs: 1_000 }))
    await clock.advance(100)
    for (const { id } of (await store.query({ name })).held) await store.release(name, id)
    const other = await open().acquire(name)
    await blocker.release()
    expect(await advanceWith(3_000, acquiring)).toMatchObject({ code: 'LOCK_TIMEOUT' })
    expect(await getHolders()).toEqual([`${other.name} undefined`])
  })

  test('with a single attempt gives up at once if an earlier one waits locally behind another owner', async () => {
    const semaphore = open().semaphore('cart', 3)
    await semaphore.acquire({ ...OWNED, owner: 'run-0', permits: 2 })
    for (const options of [{ ...OWNED, owner: 'run-2', permits: 2 }, STEP]) {
      void getRejection(semaphore.acquire(options))
      await clock.advance(100)
    }
    expect(await advanceWith(0, open().semaphore('cart', 3).tryAcquire(STEP))).toBeNull()
  })

  test('is not expected by a restore() that may not read turns', async () => {
    const refuse = () => Promise.reject(new StoreFailure('refused', 'no permission'))
    const view = withMethod('query', (filter) => (filter.name === 'cart' ? store.query(filter) : refuse()))
    await expect(open(view).restore(CART)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  })

  test('is not ruled out by a restore() whose lookup of the turn fails', async () => {
    const fail = () => Promise.reject(new StoreFailure('unreachable', 'no response'))
    const view = withMethod('query', (filter) => (filter.name === 'cart' ? store.query(filter) : fail()))
    await expect(open(view).restore(CART)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  })

  test('is expected by a restore() while it is in the queue, although its turn has expired', async () => {
    const blocker = await open().acquire('cart')
    const { link, locksmith } = openWithLink()
    const acquiring = locksmith.acquire('cart', STEP)
    await clock.advance(100)
    link.isCut = true
    await clock.advance(5_000)
    const [turn, error] = [await store.query({ name: getTurnName('cart', STEP.owner) }), await getRejection(open().restore(CART))]
    link.isCut = false
    await blocker.release()
    await advanceWith(10_000, acquiring)
    expect(turn).toMatchObject({ held: [], pending: [] })
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('is still acquiring it') })
  })

  test('and a restore() reject if too few servers list the hold of their owner', async () => {
    await open().acquire('cart', STEP)
    const view = withMethod('query', async (filter) => ({ held: [], pending: [], uncertain: (await store.query(filter)).held }))
    const errors = Promise.all([open(view).restore(CART), open(view).tryAcquire('cart', STEP)].map((request) => getRejection(request)))
    const expected = { code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('too few servers responded') }
    expect(await advanceWith(1_000, errors)).toMatchObject([expected, expected])
  })

  test.each([
    [3, 'held'],
    [4, 'LOCK_TIMEOUT'],
  ])('starts over at most three times after its deadline: %i lost rounds end as %s', async (lossCount, expected) => {
    const grantIds = new Set<string>()
    const view = withMethod('renew', async (name, id, ...args) => {
      if (name === 'cart' && grantIds.add(id).size <= lossCount) await store.forceRelease(name)
      return store.renew(name, id, ...args)
    })
    const acquiring = open(view).acquire('cart', { ...STEP, waitMs: 1 })
    const outcome = acquiring.then(({ state }) => state).catch(({ code }) => code)
    expect(await advanceWith(1_000, outcome)).toBe(expected)
  })

  test('rejects if it loses a name in every round', async () => {
    const view = withMethod('renew', async (name, ...args) => {
      if (name === 'cart') await store.forceRelease(name)
      return store.renew(name, ...args)
    })
    const error = await advanceWith(20_000, getRejection(open(view).acquire('cart', STEP)))
    expect([error.code, error.message, await getHolders()]).toEqual(['LOCK_UNAVAILABLE', expect.stringContaining('increase ttlMs'), []])
  })

  test('is found by a restore() during whose lookup it finishes', async () => {
    const blocker = await open().acquire('cart')
    const acquiring = open().acquire('cart', STEP)
    await clock.advance(100)
    const view = withMethod('query', async (filter) => {
      const snapshot = await store.query(filter)
      await Promise.all([blocker.release(), acquiring])
      return snapshot
    })
    expect((await open(view).restore(CART)).fencingToken).toBe((await acquiring).fencingToken)
  })

  test('costs restore() no further lookup once it has finished', async () => {
    await open().acquire('cart', STEP)
    const query = vi.spyOn(store, 'query')
    await open().restore(CART)
    expect(query).toHaveBeenCalledOnce()
  })

  test('is named by its lock in the warning of an outage', async () => {
    await store.disconnect()
    await advanceWith(10_000, getRejection(open().acquire('cart', { ...STEP, waitMs: 5_000 })))
    expect(warnings).toMatchObject([{ message: expect.stringContaining('a request for lock "cart"') }])
    await store.reconnect()
  })

  test('that is canceled at the moment of its grant leaves no lock', async () => {
    const controller = new AbortController()
    const unsubscribe = onLockEvent('halocksmith:granted', () => controller.abort('canceled'))
    const acquiring = open().acquire('cart', { ...STEP, signal: controller.signal })
    await expect(advanceWith(1_000, acquiring).finally(unsubscribe)).rejects.toBe('canceled')
    expect(await getHolders()).toEqual([])
  })

  test('explains a larger token only for its own hold, with a query of that name', async () => {
    await open()
      .semaphore('cart', 2)
      .acquire({ ...OWNED, owner: 'run-0' })
    await open().semaphore('cart', 2).acquire(STEP)
    const { held } = await store.query({ name: 'cart' })
    const query = vi.spyOn(store, 'query')
    expect(await Promise.all(held.map(({ id }) => isRaisedByOwner(store, 'cart', id)))).toEqual([false, true])
    expect(query).toHaveBeenCalledWith({ name: 'cart', holdersOnly: true })
  })

  test('waits through an outage that outlasts its turn', async () => {
    const blocker = await open().acquire('cart', { owner: 'run-0', ttlMs: HOUR_MS })
    const acquiring = Promise.all([open().acquire('cart', STEP), open().acquire('cart', STEP)])
    await clock.advance(1_000)
    await store.disconnect()
    await clock.advance(120_000)
    await store.reconnect()
    await blocker.release()
    const [first, second] = await advanceWith(20_000, acquiring)
    expect(first.fencingToken).toBe(second.fencingToken)
  })

  test('rejects with LOCK_UNAVAILABLE for its own name after waitMs', async () => {
    await store.disconnect()
    const error = await advanceWith(10_000, getRejection(open().acquire('cart', { ...STEP, waitMs: 3_000 })))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'cart', message: expect.stringContaining('lock "cart"') })
  })

  test.each([
    ['has its turn', 1],
    ['waits for its turn', 2],
  ])('that is cut off while it %s does not take the lock after a later attempt has released it', async (_, count) => {
    const blocker = await open().acquire('cart', { owner: 'run-0', ttlMs: HOUR_MS })
    const { link, locksmith } = openWithLink()
    const errors = Promise.all(Array.from({ length: count }, () => getRejection(locksmith.acquire('cart', STEP))))
    await clock.advance(1_000)
    link.isCut = true
    await blocker.release()
    await (await advanceWith(30_000, open().acquire('cart', STEP))).release()
    link.isCut = false
    const expected = { code: 'LOCK_LOST', message: expect.stringContaining('a later attempt of the owner "run-1"') }
    expect(await advanceWith(30_000, errors)).toMatchObject(new Array(count).fill(expected))
    expect(await getHolders()).toEqual([])
  })

  test('whose requests are slow does not take the lock after a later attempt has released it', async () => {
    const slow = new Proxy(store, {
      get(target, key) {
        const value = Reflect.get(target, key)
        if (key !== 'acquire' && key !== 'getResultTtlMs') return typeof value === 'function' ? value.bind(target) : value
        return (...args: unknown[]) => new Promise<void>((resolve) => clock.after(1_000, resolve)).then(() => value.apply(target, args))
      },
    })
    const error = getRejection(open(slow).acquire('cart', STEP))
    await clock.advance(400)
    await (await open().acquire('cart', STEP)).release()
    expect(await advanceWith(10_000, error)).toMatchObject({ code: 'LOCK_LOST' })
    expect(await getHolders()).toEqual([])
  })

  test('whose virtual machine was paused does not take the lock after a later attempt has released it', async () => {
    const pausable = new PausableClock(0)
    store = new TestStore({ clock: pausable })
    const { link, locksmith } = openWithLink()
    link.isCut = true
    const error = getRejection(locksmith.acquire('cart', STEP))
    await pausable.addGap(5_000)
    await (await open().acquire('cart', STEP)).release()
    link.isCut = false
    await pausable.advance(10_000)
    expect(await error).toMatchObject({ code: 'LOCK_LOST' })
  })

  test('succeeds after a wait that is longer than the store remembers attempts', async () => {
    await open().acquire('cart', { owner: 'run-0', ttlMs: HOUR_MS + 10_000 })
    const attempt = () => open().acquire('cart', { ...STEP, waitMs: 2 * HOUR_MS })
    const first = await advanceWith(HOUR_MS + 20_000, attempt())
    expect((await advanceWith(1_000, attempt())).fencingToken).toBe(first.fencingToken)
  })

  test('that was granted the lock while it was cut off cannot cancel the hold of a later attempt', async () => {
    const blocker = await open().acquire('cart', { owner: 'run-0', ttlMs: HOUR_MS })
    const [{ link, locksmith }, controller] = [openWithLink(), new AbortController()]
    const canceled = getRejection(locksmith.acquire('cart', { ...STEP, signal: controller.signal }))
    await clock.advance(1_000)
    link.isCut = true
    await blocker.release()
    const lock = await advanceWith(10_000, open().acquire('cart', STEP))
    link.isCut = false
    controller.abort()
    await advanceWith(10_000, canceled)
    expect([lock.state, await getHolders()]).toEqual(['held', ['cart run-1']])
  })

  test('finds its hold if the reply to its commit is lost', async () => {
    const { link, locksmith } = openWithLink()
    const { renew } = store
    store.renew = (...args) => {
      store.renew = renew
      Object.assign(link, { isCut: true, losesReplies: true })
      clock.after(1_000, () => (link.isCut = false))
      return renew.apply(store, args)
    }
    await advanceWith(5_000, locksmith.semaphore('cart', 5).acquire(STEP))
    expect(await getHolders()).toEqual(['cart run-1'])
  })

  test('publishes the events of one request, and none of its turn', async () => {
    const granted = await collectEvents('halocksmith:granted', () => open().acquire('cart', STEP))
    expect(granted).toMatchObject([{ name: 'cart', owner: 'run-1' }])
    expect(await collectEvents('halocksmith:released', () => open().acquire('stock', STEP))).toEqual([])
  })
})

describe('messages', () => {
  test('a timeout and a warning name the owner, and not the process', async () => {
    await open().acquire('cart', { ...OWNED, ttlMs: HOUR_MS })
    const locksmith = open()
    locksmith.acquire('cart').catch(() => {})
    const { message } = await advanceWith(7_000, getRejection(locksmith.acquire('cart', { waitMs: 1_000 })))
    expect(message).toContain('"cart" is held by the owner "run-1" for 1.0 s. Retry later')
    expect(warnings).toEqual([{ code: 'WAITING', message: expect.stringMatching(/held by the owner "run-1" for .* unless extended\)$/) }])
  })

  test("a request that waits for its own owner's hold is told of idempotent", async () => {
    await open().acquire('cart', OWNED)
    expect((await getRejection(open().acquire('cart', { ...OWNED, waitMs: 0 }))).message).toContain('set idempotent: true')
  })

  test('two owners that wait for each other get a hint, but not two that only share processes', async () => {
    const [first, second] = [open(), open()]
    const options = (owner: string) => ({ owner, ttlMs: HOUR_MS })
    for (const [locksmith, name, owner] of [
      [first, 'a', 'x'],
      [second, 'b', 'y'],
      [first, 'b', 'other'],
      [second, 'a', 'y'],
    ] as const)
      await advanceWith(10, Promise.resolve(void locksmith.acquire(name, options(owner)).catch(() => {})))
    await clock.advance(7_000)
    expect(warnings.map(({ message }) => message.includes('deadlock'))).toEqual([false, false])
    const third = open()
    await third.restore({ name: 'a', owner: 'x' })
    third.acquire('b', options('x')).catch(() => {})
    await clock.advance(7_000)
    expect(warnings.at(-1)?.message).toContain('Possible deadlock: the holder is waiting for "a", which the owner of this request holds')
  })

  test.each(['using', 'acquire'] as const)(
    'requests that lock a user and then a semaphore with %s() get no hint of a deadlock',
    async (method) => {
      const [first, second] = [open(), open()]
      const job = () => new Promise<void>((resolve) => void clock.after(20_000, resolve))
      const handle = async (locksmith: typeof first, user: string) => {
        const encoders = locksmith.semaphore('encoders', 1)
        if (method === 'using') return locksmith.using(user, () => encoders.using(job))
        await using _user = await locksmith.acquire(user)
        await using _slot = await encoders.acquire()
        await job()
      }
      const requests = [handle(first, 'user:1'), clock.advance(10).then(() => handle(second, 'user:2'))]
      await clock.advance(100)
      await advanceWith(100_000, Promise.all([...requests, handle(first, 'user:2')]))
      expect(warnings.map(({ code, message }) => [code, message.includes('deadlock')])).toEqual([['WAITING', false]])
    },
  )

  test('restore() with a name and options shows the right call', async () => {
    const locksmith = open()
    const calling = (locksmith.restore as (...args: unknown[]) => Promise<never>).call(locksmith, 'cart', { owner: 'run-1' })
    expect((await getRejection(calling)).message).toContain('restore({ name, owner })')
  })
})

describe('the events of an idempotent request', () => {
  test('report one timeout under the name of the lock, whether it waited for the lock or for its turn', async () => {
    await open().acquire('cart')
    const attempts = () => [2_000, 1_000].map((waitMs) => getRejection(open().acquire('cart', { ...STEP, waitMs })))
    const events = await collectEvents('halocksmith:ungranted', () => advanceWith(5_000, Promise.all(attempts())))
    expect(events).toMatchObject([
      { name: 'cart', reason: 'timeout', waitedMs: 1_000 },
      { name: 'cart', reason: 'timeout', waitedMs: 2_000 },
    ])
  })

  test('report an outage', async () => {
    const { locksmith, link } = openWithLink()
    link.isCut = true
    const failing = () => getRejection(locksmith.acquire('cart', { ...STEP, waitMs: 1_000 }))
    const events = await collectEvents('halocksmith:ungranted', () => advanceWith(20_000, failing()))
    expect(events).toMatchObject([{ name: 'cart', reason: 'failed', error: { code: 'LOCK_UNAVAILABLE' } }])
  })

  test('report no loss of a name that it has not committed yet', async () => {
    const other = await open().acquire('stock')
    const events = await collectEvents('halocksmith:lost', async () => {
      const acquiring = open().acquire(['cart', 'stock'], STEP)
      await clock.advance(100)
      expect(await getHolders()).toContain('cart run-1')
      await store.loseLock('cart')
      await other.release()
      await advanceWith(2_000, acquiring)
    })
    expect([events, await getHolders()]).toEqual([[], ['cart run-1', 'stock run-1']])
  })
})

describe('a handle that was restored before the acquiring call learned of its grant', () => {
  async function restoreEarly() {
    const { link, locksmith } = openWithLink()
    const blocker = await open().acquire('cart')
    const acquiring = locksmith.acquire('cart', OWNED)
    await clock.advance(10)
    link.isCut = true
    await blocker.release()
    await clock.advance(10)
    link.isCut = false
    const restored = await locksmith.restore(CART)
    const acquired = await advanceWith(3_000, acquiring)
    expect([restored.state, acquired.fencingToken]).toEqual(['held', restored.fencingToken])
    return { restored, acquired }
  }

  test('learns of a release through the other handle', async () => {
    const { restored, acquired } = await restoreEarly()
    await acquired.release()
    expect(restored.signal.reason).toMatchObject({ code: 'LOCK_LOST' })
  })

  test('learns of a release by another instance, as the other handle does', async () => {
    const { restored, acquired } = await restoreEarly()
    await (await open().restore(CART)).release()
    await clock.advance(3_000)
    expect([restored.signal.aborted, acquired.signal.aborted]).toEqual([true, true])
  })
})
