import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { type ClaimReply, type ClaimRequest, type Grant, type LockStore, MemoryStore, StoreFailure } from '../../../src/memory.js'
import { adaptStore, supportsConditionalForget, supportsReleaseByHolder } from '../../../src/store/deprecated-names.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { ON_ALL_STORES, type ReleasedVersion, unpackRelease } from '../../support/released.js'

const require = createRequire(import.meta.url)
const releasedDir = dirname(unpackRelease(ON_ALL_STORES[0] as ReleasedVersion))
const released = {
  ...(require(join(releasedDir, 'index.js')) as typeof import('../../../src/index.js')),
  ...(require(join(releasedDir, 'memory.js')) as typeof import('../../../src/memory.js')),
}

const createRequest = (id: string, fields: Partial<ClaimRequest> = {}): ClaimRequest => {
  return { name: 'a', id, mode: 'exclusive', permits: 1, limit: 0, ttlMs: 60_000, priority: 0, ticket: 0, queue: true, info: '', ...fields }
}

/** Subscribes the session `s`, and returns the grants that are pushed to it. */
async function recordGrants(store: LockStore): Promise<Grant[]> {
  const grants: Grant[] = []
  const noop = () => undefined
  const others = { changed: noop, othersWait: noop, restored: noop, disconnected: noop, warning: noop }
  await store.listen('s', { ...others, granted: (_, grant) => grants.push(grant) })
  return grants
}

/** Leaves a cached result for the lock `a`. */
async function cacheResult(store: LockStore): Promise<void> {
  await store.acquire(createRequest('s.0'))
  await store.release('a', 's.0', { outcome: { text: 'result', keepMs: 60_000 } })
}

/** A MemoryStore subclass that modifies requests and replies. */
function createSubclass(mapRequest: (request: ClaimRequest) => ClaimRequest, replyFields: object = {}): LockStore {
  return new (class extends MemoryStore {
    override async acquire(request: ClaimRequest): Promise<ClaimReply> {
      return { ...(await super.acquire(mapRequest(request))), ...replyFields }
    }
  })()
}

/** Wraps a store in a frozen object that has only the deprecated names. */
function freezeStore(inner: LockStore): LockStore {
  return Object.freeze<LockStore>({
    claimWindowMs: inner.claimWindowMs,
    checkEveryMs: inner.checkEveryMs,
    hasAnswered: true,
    listen: (session, listener) => inner.listen(session, { ...listener }),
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
  ['a frozen store', createLocksmith, () => freezeStore(new released.MemoryStore())],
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
    const store = createStore()
    const first = await open(store).acquire('a')
    const second = open(store).acquire('a', { waitMs: 1_500 })
    await vi.waitUntil(async () => (await store.query({})).pending.length === 1, { interval: 1 })
    await first.release()
    expect((await second).fencingToken).toBeGreaterThan(first.fencingToken)
  })
})

describe.each([MemoryStore, TestStore])('$name', (Store) => {
  test('has hasAnswered', () => {
    expect(new Store().hasAnswered).toBe(true)
  })

  test('accepts orOutcome', async () => {
    const store = new Store()
    await cacheResult(store)
    const request = Object.freeze(createRequest('s.1', { orOutcome: true }))
    expect(await store.acquire(request)).toEqual({ status: 'known', outcome: 'result' })
  })

  test('returns and pushes canHandOn and patience', async () => {
    const clock = new FakeClock()
    const store = new Store({ clock })
    const grants = await recordGrants(store)
    expect(await store.acquire(createRequest('s.1'))).toMatchObject({ allowsHandoff: true, canHandOn: true })
    expect(await store.acquire(createRequest('s.2'))).toMatchObject({ pollMultiplier: 1, patience: 1 })
    await clock.advance(1)
    await store.release('a', 's.1')
    expect(grants).toMatchObject([{ allowsHandoff: true, canHandOn: true }])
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
  const getSupport = (store: LockStore) => [supportsReleaseByHolder(adaptStore(store)), supportsConditionalForget(adaptStore(store))]

  test('a pass-through wrapper keeps forceRelease(name, holder) and forget(name, seen)', async () => {
    const locksmith = createLocksmith({ store: wrap(new MemoryStore()) })
    onTestFinished(() => locksmith.close())
    await Promise.all([1, 2].map(() => locksmith.semaphore('a', 2).acquire()))
    const { held } = await locksmith.query({ name: 'a' })
    expect(await locksmith.forceRelease('a', held[0])).toBe(1)
    const seen = await locksmith.once('b', { keepMs: 60_000 }, () => 'result')
    expect([await locksmith.forget('b', 'other'), await locksmith.forget('b', seen)]).toEqual([false, true])
  })

  test('a wrapper around a store that declares none has none', () => {
    expect(getSupport(wrap(new released.MemoryStore()))).toEqual([false, false])
  })

  test('a declaration takes precedence over two parameters', () => {
    expect(getSupport(Object.assign(new MemoryStore(), { capabilities: { releaseByHolder: false } }))).toEqual([false, true])
  })

  test('an inherited declaration does not apply to an override with one parameter', () => {
    class LegacyStore extends MemoryStore {
      override forget = (name: string) => super.forget(name)
    }
    expect(getSupport(new LegacyStore())).toEqual([true, false])
  })
})

describe('adaptStore', () => {
  const failure = new StoreFailure('unreachable', 'down')
  const deprecatedMembers = { knowsDeath: true, listensLater: true, hasAnswered: false, problem: failure }
  const currentMembers = { detectsProcessExit: true, canAcquireBeforeSubscribe: true, hasAnswered: false, lastError: failure }
  const readMembers = (store: LockStore) => Object.fromEntries(Object.keys(currentMembers).map((key) => [key, Reflect.get(store, key)]))
  const override = (store: LockStore, members: object) =>
    new Proxy(store, { get: (target, key, receiver) => Reflect.get(key in members ? members : target, key, receiver) })

  test('returns an unmodified MemoryStore as it is', () => {
    const store = new MemoryStore()
    expect(adaptStore(store)).toBe(store)
  })

  describe.each([
    ['deprecated', deprecatedMembers],
    ['current', currentMembers],
  ])('reads members with %s names', (_, members) => {
    const descriptors = Object.getOwnPropertyDescriptors(members)
    test.each<[string, () => LockStore]>([
      ['assigned to a MemoryStore', () => Object.assign(new MemoryStore(), members)],
      ['defined on a MemoryStore', () => Object.defineProperties(new MemoryStore(), descriptors)],
      ['defined on a subclass', () => Object.defineProperties(new TestStore(), descriptors)],
      ['overridden by a Proxy', () => override(new MemoryStore(), members)],
    ])('%s', (_, createStore) => {
      expect(readMembers(adaptStore(createStore()))).toEqual(currentMembers)
    })
  })

  test('calls getters and methods on the store, at each access', async () => {
    class PrivateStore extends released.MemoryStore {
      #problem: StoreFailure | undefined

      get problem() {
        return this.#problem
      }

      override async close() {
        this.#problem = failure
      }
    }
    const store = adaptStore(new PrivateStore())
    expect(store.lastError).toBeUndefined()
    await store.close()
    expect(store.lastError).toBe(failure)
  })

  test('ignores an unrelated lastError of a store that has problem', () => {
    expect(adaptStore(Object.assign(new released.MemoryStore(), { problem: undefined, lastError: failure })).lastError).toBeUndefined()
  })

  test('preserves missing methods and parameter counts', () => {
    const store = adaptStore(freezeStore(new released.MemoryStore()))
    expect([store.downgrade, supportsReleaseByHolder(store), supportsConditionalForget(store)]).toEqual([undefined, false, true])
  })

  test('converts replies and pushed grants', async () => {
    const clock = new FakeClock()
    const store = adaptStore(freezeStore(new released.MemoryStore({ clock })))
    const grants = await recordGrants(store)
    expect({ ...(await store.acquire(createRequest('s.1'))) }).toMatchObject({ status: 'granted', allowsHandoff: true })
    expect(await store.acquire(createRequest('s.2'))).toMatchObject({ status: 'waiting', pollMultiplier: 1 })
    await clock.advance(1)
    await store.release('a', 's.1')
    expect(grants).toMatchObject([{ allowsHandoff: true }])
  })

  test.each([{ canHandOn: false }, { canHandOn: undefined }, { allowsHandoff: false }])(
    '%o in a subclass disables handoff',
    async (fields) => {
      const store = adaptStore(createSubclass((request) => request, fields))
      expect(((await store.acquire(createRequest('s.1'))) as Grant).allowsHandoff).toBeFalsy()
    },
  )

  test.each([{ patience: 3 }, { pollMultiplier: 3 }])('%o in a subclass sets the poll multiplier', async (fields) => {
    const store = adaptStore(createSubclass((request) => request, fields))
    await store.acquire(createRequest('s.1'))
    expect(await store.acquire(createRequest('s.2'))).toMatchObject({ status: 'waiting', pollMultiplier: 3 })
  })

  test.each([
    [{}, 'known'],
    [{ orOutcome: false }, 'granted'],
    [{ orOutcome: undefined }, 'granted'],
    [{ acceptCachedResult: false }, 'granted'],
  ])('with %o in a subclass, a request for a cached result is %s', async (fields, status) => {
    const store = adaptStore(createSubclass((request) => ({ ...request, ...fields })))
    await cacheResult(store)
    expect(await store.acquire(createRequest('s.1', { acceptCachedResult: true }))).toMatchObject({ status })
  })
})
