// Stores that the application passes as `store`: wrappers, subclasses, and those of an installed copy of 3.5.3.

import { createRequire } from 'node:module'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { type LockStore, MemoryStore } from '../../../src/memory.js'
import { supportsConditionalForget, supportsReleaseByHolder } from '../../../src/store/capabilities.js'
import { storeConformance, TestStore } from '../../../src/testing/index.js'
import { requireRelease, unpackRelease, V3_5_3 } from '../../support/released.js'

const released = {
  ...requireRelease(V3_5_3, '.'),
  ...(createRequire(unpackRelease(V3_5_3))('halocksmith/memory') as typeof import('../../../src/memory.js')),
}

/** Wraps a store in a frozen object that has only the required members, and `forget()`. */
function freezeStore(inner: LockStore): LockStore {
  return Object.freeze<LockStore>({
    claimWindowMs: inner.claimWindowMs,
    checkEveryMs: inner.checkEveryMs,
    hasAnswered: true,
    listen: (session, listener) => inner.listen(session, listener),
    acquire: async (request) => Object.freeze(await inner.acquire(structuredClone(request))),
    renew: (...args) => inner.renew(...args),
    release: (...args) => inner.release(...args),
    query: (filter) => inner.query(filter),
    forceRelease: (name) => inner.forceRelease(name),
    forget: (name, text) => inner.forget!(name, text),
    close: () => inner.close(),
  })
}

describe.each<[string, typeof createLocksmith, () => LockStore]>([
  ['the released MemoryStore', createLocksmith, () => new released.MemoryStore()],
  ['a frozen store', createLocksmith, () => freezeStore(new MemoryStore())],
  ['a Proxy around the released MemoryStore', createLocksmith, () => new Proxy(new released.MemoryStore(), {})],
  ['MemoryStore under the released locksmith', released.createLocksmith, () => new MemoryStore()],
  ['TestStore under the released locksmith', released.createLocksmith, () => new TestStore()],
])('%s', (_, create, createStore) => {
  function open(store: LockStore) {
    const locksmith = create({ store })
    onTestFinished(() => locksmith.close())
    return locksmith
  }

  test('shares the result of once between locksmiths', async () => {
    const store = createStore()
    const callback = vi.fn(() => 42)
    for (const locksmith of [open(store), open(store)]) expect(await locksmith.once('a', { keepMs: 60_000 }, callback)).toBe(42)
    expect(callback).toHaveBeenCalledOnce()
  })

  test('hands a lock off locally', async () => {
    const store = createStore()
    const locksmith = open(store)
    const getHolderId = async () => (await store.query({})).held[0]?.id
    const first = await locksmith.acquire('a')
    const grantId = await getHolderId()
    const second = locksmith.acquire('a')
    await new Promise(setImmediate)
    await first.release()
    await second
    expect(await getHolderId()).toBe(grantId)
  })

  test('pushes a grant to the waiter of another locksmith', async () => {
    // No time passes, so no poll finds the grant.
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    const store = createStore()
    const first = await open(store).acquire('a')
    const second = open(store).acquire('a', { waitMs: 1_500 })
    await vi.advanceTimersByTimeAsync(0)
    expect((await store.query({})).pending).toHaveLength(1)
    await first.release()
    expect((await second).fencingToken).toBeGreaterThan(first.fencingToken)
  })
})

describe('capabilities', () => {
  /** Forwards every call through rest parameters, like a logging wrapper. */
  const wrap = (store: LockStore) =>
    new Proxy(store, {
      get(target, key) {
        const value = Reflect.get(target, key)
        return typeof value === 'function' ? (...args: unknown[]) => value.apply(target, args) : value
      },
    })
  const getSupport = (store: LockStore) => [supportsReleaseByHolder(store), supportsConditionalForget(store)]

  test('a pass-through wrapper keeps forceRelease(name, holder) and forget(name, seen)', async () => {
    const locksmith = createLocksmith({ store: wrap(new MemoryStore()) })
    onTestFinished(() => locksmith.close())
    await Promise.all([1, 2].map(() => locksmith.semaphore('a', 2).acquire()))
    const { held } = await locksmith.query({ name: 'a' })
    expect(await locksmith.forceRelease('a', held[0])).toBe(1)
    const seen = await locksmith.once('b', { keepMs: 60_000 }, () => 'result')
    expect([await locksmith.forget('b', 'other'), await locksmith.forget('b', seen)]).toEqual([false, true])
  })

  test('without a declaration, the number of parameters decides', () => {
    const store = freezeStore(new MemoryStore())
    expect(getSupport(store)).toEqual([false, true])
    expect(getSupport(wrap({ ...store }))).toEqual([false, false])
  })

  test('a declaration takes precedence over two parameters', () => {
    expect(getSupport(Object.assign(new MemoryStore(), { capabilities: { releaseByHolder: false } }))).toEqual([false, true])
  })

  test('an inherited declaration does not apply to an override with one parameter', () => {
    class SimpleStore extends MemoryStore {
      override forget = (name: string) => super.forget(name)
    }
    expect(getSupport(new SimpleStore())).toEqual([true, false])
  })
})

describe('a member under its name of version 3', () => {
  const REFUSED = { code: 'LOCK_OPTION', message: expect.stringContaining('rename knowsDeath to detectsProcessExit') }

  class PrivateStore extends MemoryStore {
    #isConnected?: true

    get knowsDeath() {
      return this.#isConnected
    }
  }

  test.each<[string, () => LockStore]>([
    ['a property', () => Object.assign(new MemoryStore(), { knowsDeath: true })],
    ['a getter that has no value yet', () => new PrivateStore()],
    ['a Proxy', () => new Proxy(new MemoryStore(), { get: (target, key) => key === 'knowsDeath' || Reflect.get(target, key) })],
    ['an override on a store of 3.5.3', () => Object.defineProperty(new released.MemoryStore(), 'knowsDeath', { value: true })],
  ])('is refused as %s', (_, createStore) => {
    expect(() => createLocksmith({ store: createStore() })).toThrow(expect.objectContaining(REFUSED))
  })

  test('fails the conformance suite', async () => {
    const store = new PrivateStore()
    const cases = storeConformance({ open: async () => ({ store, close: () => store.close() }) })
    await expect(cases.find(({ skip }) => skip === undefined)?.run()).rejects.toMatchObject(REFUSED)
  })
})
