import { beforeEach, describe, expect, test, vi } from 'vitest'
import { LockLostError, LockOptionError, LockUnavailableError } from '../../../src/errors.js'
import type { Lease, LeaseTerms } from '../../../src/lease/lease.js'
import { LeaseManager } from '../../../src/lease/lease-manager.js'
import { ResultThrottle } from '../../../src/lease/result-throttle.js'
import { type LockServices, SingleHeldLock } from '../../../src/locks/held-lock.js'
import { parseSerializedLocks } from '../../../src/locks/serialization.js'
import { StoreFailure } from '../../../src/store/store.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { createSharedGrant } from '../../support/lease/shared-grants.js'
import { expectNoTimer } from '../../support/lease/timers.js'
import { collectEvents } from '../../support/locksmiths.js'
import { FakeStore, refusedFailure, unreachableFailure } from '../../support/store/fake-store.js'
import { createContext } from '../../support/store/lock-manager.js'

const TTL_MS = 30_000
const ID = 'AAAAAAAAAAAAAAAAAAAAAA.1'

let clock: FakeClock
let store: FakeStore
let leaseManager: LeaseManager
let resultThrottle: ResultThrottle
let lease: Lease
let handOff: LockServices['handOff']

beforeEach(() => {
  clock = new FakeClock()
  store = new FakeStore()
  leaseManager = new LeaseManager(createContext(store, clock))
  resultThrottle = new ResultThrottle(clock, leaseManager)
  handOff = () => false
})

function hold(terms: Partial<LeaseTerms> = {}, { inDoubt = false } = {}): SingleHeldLock {
  const defaults = { name: 'a', claimId: ID, info: '', ttlMs: TTL_MS, autoExtend: false, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  const leaseTerms = { ...defaults, ...terms }
  const sharedGrant = createSharedGrant(clock.now(), { id: ID, ttlMs: leaseTerms.ttlMs, inDoubt })
  const handle = leaseManager.open(leaseTerms, { sharedGrant, fencingToken: 7 })
  lease = handle.lease
  return new SingleHeldLock(handle, {
    ...createContext(store, clock),
    leaseManager,
    resultThrottle,
    handOff,
    prepareRelease() {},
  })
}

test('exposes its name, token, state and remaining time', () => {
  const lock = hold()
  expect(lock).toMatchObject({ name: 'a', names: ['a'], fencingToken: 7, state: 'held', remainingMs: TTL_MS - 310 })
  expect(lock.signal.aborted).toBe(false)
  expect(() => lock.assertHeld()).not.toThrow()
})

describe('release()', () => {
  test('releases the lock and resolves to released: true', async () => {
    const lock = hold()
    const releasing = lock.release()
    expect(lock.state).toBe('released')
    const request = store.take('release')
    expect(request.args).toEqual(['a', ID, undefined])
    await request.reply({ status: 'released' })
    await expect(releasing).resolves.toEqual({ released: true })
    await expectNoTimer(clock)
    expect(leaseManager.has(ID)).toBe(false)
    expect(lock.signal.aborted).toBe(false)
  })

  test('sends one request for concurrent calls', async () => {
    const lock = hold()
    const releases = [lock.release(), lock.release()]
    await store.take('release').reply({ status: 'released' })
    expect(await Promise.all(releases)).toEqual([{ released: true }, { released: true }])
    expect(store.pending).toEqual([])
  })

  test('reports "already released" on a second call', async () => {
    const lock = hold()
    store.autoReply('release', () => ({ status: 'released' }))
    await lock.release()
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'already released' })
    await expect(lock[Symbol.asyncDispose]()).resolves.toBeUndefined()
  })

  test('reports a loss, also on later calls, if the store no longer has the lock', async () => {
    const lock = hold()
    const { signal } = lock
    const releasing = lock.release()
    await store.take('release').reply({ status: 'absent' })
    await expect(releasing).resolves.toEqual({ released: false, reason: 'lost' })
    expect(lock.state).toBe('lost')
    expect(signal.aborted).toBe(true)
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
  })

  test('reports a confirmed loss if the key holds foreign data', async () => {
    const lock = hold()
    const releasing = lock.release()
    await store.take('release').fail(new StoreFailure('conflict', 'a list that is not ours'))
    await expect(releasing).resolves.toEqual({ released: false, reason: 'lost' })
    expect(lock.signal.reason.message).toContain('the store no longer had it')
    expect(lock.isReleaseUnconfirmed).toBe(false)
  })

  test('reports a known loss immediately and still releases in the background', async () => {
    const lock = hold()
    await clock.advance(TTL_MS)
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
    expect(store.pending).toEqual(['release'])
    await store.take('release').reply({ status: 'absent' })
    await expectNoTimer(clock)
  })

  test('retries until it gets a reply, and treats "absent" after a retry as success', async () => {
    const lock = hold()
    const releasing = lock.release()
    await store.take('release').fail(unreachableFailure())
    await clock.advance(1_500)
    await store.take('release').reply({ status: 'absent' })
    await expect(releasing).resolves.toEqual({ released: true })
    await expectNoTimer(clock)
  })

  test('reports a loss if the reply to a retry arrives after the lease has expired', async () => {
    const lock = hold({ ttlMs: 1_000 })
    const releasing = lock.release()
    await store.take('release').fail(unreachableFailure())
    await clock.advance(200)
    const second = store.take('release')
    await clock.advance(1_000)
    await second.reply({ status: 'absent' })
    await expect(releasing).resolves.toEqual({ released: false, reason: 'lost' })
  })

  test('settles after 5 seconds if the store is unreachable, and retries in the background until the lease expires', async () => {
    const lock = hold()
    const { signal } = lock
    const settled = vi.fn()
    void lock.release().then(settled)
    const attempts = vi.spyOn(store, 'release').mockRejectedValue(unreachableFailure())
    await store.take('release').fail(unreachableFailure())
    await clock.advance(4_999)
    expect(settled).not.toHaveBeenCalled()
    // Covers the delay after the last attempt that starts before the timeout.
    await clock.advance(1_251)
    expect(settled).toHaveBeenCalledWith({ released: false, reason: 'lost' })
    expect(signal.reason.message).toContain('did not respond to the release')
    const callsSoFar = attempts.mock.calls.length
    await clock.advance(TTL_MS)
    expect(attempts.mock.calls.length).toBeGreaterThan(callsSoFar + 10)
    await expectNoTimer(clock)
  })

  test.each([
    { title: 'retries if a renewal whose reply was lost may have extended the lease', autoExtend: true, isSerialized: false, retries: 1 },
    { title: 'does not retry if the lease was never renewed', autoExtend: false, isSerialized: false, retries: 0 },
    { title: 'does not retry if another process may have restored the lock', autoExtend: true, isSerialized: true, retries: 0 },
  ])('after the known deadline, $title', async ({ autoExtend, isSerialized, retries }) => {
    vi.spyOn(store, 'renew').mockRejectedValue(unreachableFailure())
    const attempts = vi.spyOn(store, 'release').mockRejectedValue(unreachableFailure())
    const lock = hold({ autoExtend })
    if (isSerialized) lock.serialize()
    await clock.advance(TTL_MS - 2_000)
    void lock.release()
    await clock.advance(10_000)
    attempts.mockClear().mockResolvedValue({ status: 'released' })
    await clock.advance(5_000)
    expect(attempts).toHaveBeenCalledTimes(retries)
    await expectNoTimer(clock)
  })

  test('rejects with the cause on a permanent error', async () => {
    const lock = hold()
    const releasing = lock.release()
    const rejected = expect(releasing).rejects.toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      key: 'a',
      message: 'Failed to release lock "a": NOPERM no rights. The lock will expire with its lease',
      cause: { kind: 'refused' },
    })
    const dropped = await collectEvents('halocksmith:dropped', async () => {
      await store.take('release').fail(refusedFailure())
      await rejected
    })
    expect(dropped).toMatchObject([{ name: 'a', fencingToken: 7 }])
    await expectNoTimer(clock)
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'already released' })
  })

  test('keeps the name locked for the remainder of minHoldMs', async () => {
    const lock = hold({ minHoldMs: 1_000 })
    await clock.advance(299.5)
    void lock.release()
    expect(store.take('release').args[2]).toEqual({ keepMs: 701 })
  })

  test('frees the name immediately once minHoldMs has elapsed', async () => {
    const lock = hold({ minHoldMs: 1_000 })
    await clock.advance(1_000)
    void lock.release()
    expect(store.take('release').args[2]).toBeUndefined()
  })

  test('cancels an in-doubt request twice, so that a tombstone remains in either order of arrival', async () => {
    const lock = hold({}, { inDoubt: true })
    void lock.release()
    expect([store.take('release').args[2], store.take('release').args[2]]).toEqual([
      { withdraw: true, fencingToken: 7 },
      { withdraw: true, fencingToken: 7 },
    ])
  })

  test('cancels an in-doubt request even if the lock was lost', async () => {
    const lock = hold({}, { inDoubt: true })
    await clock.advance(30_000)
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
    expect([store.take('release').args[2], store.take('release').args[2]]).toEqual([
      { withdraw: true, fencingToken: 7 },
      { withdraw: true, fencingToken: 7 },
    ])
  })

  test('is called by Symbol.asyncDispose', async () => {
    const lock = hold()
    const disposing = Promise.allSettled([lock[Symbol.asyncDispose]()])
    await store.take('release').reply({ status: 'absent' })
    expect(await disposing).toMatchObject([{ status: 'rejected', reason: { code: 'LOCK_LOST' } }])
  })
})

describe('release() with handoff', () => {
  test('tries a handoff first and sends no request if it succeeds', async () => {
    const calls: unknown[] = []
    handOff = (name, sharedGrant) => calls.push([name, sharedGrant.id]) > 0
    const lock = hold()
    const remove = vi.spyOn(leaseManager, 'untrack')
    await expect(lock.release()).resolves.toEqual({ released: true })
    expect(calls).toEqual([['a', ID]])
    expect(remove).toHaveBeenCalledWith(lease)
    expect([store.pending, lock.state, lock.signal.aborted]).toEqual([[], 'released', false])
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'already released' })
    expect(calls).toHaveLength(1)
  })

  test.each<[string, Partial<LeaseTerms>, (lock: SingleHeldLock) => void]>([
    ['before minHoldMs has elapsed', { minHoldMs: 1_000 }, () => undefined],
    ['while the state is unknown', {}, () => lease.markUnknown(new Error('no answer'))],
    ['if the lock is lost', {}, () => lease.markLost('gone')],
  ])('does not try a handoff %s', async (_, terms, prepare) => {
    const handOffSpy = vi.fn(() => true)
    handOff = handOffSpy
    const lock = hold(terms)
    prepare(lock)
    void lock.release()
    expect(handOffSpy).not.toHaveBeenCalled()
    expect(store.pending).toEqual(['release'])
  })

  test('finds the shared grant sealed after serialize()', () => {
    hold()
    const sharedGrant = createSharedGrant(clock.now(), { allowsHandoff: true })
    expect(sharedGrant.handOff(clock.now() + 1, 0, Number.POSITIVE_INFINITY, { maxCount: 1, maxDurationMs: 1 })).toBeDefined()
    const handle = leaseManager.open(lease.terms, { sharedGrant, fencingToken: sharedGrant.lastToken })
    new SingleHeldLock(handle, {
      resultThrottle,
      ...createContext(store, clock),
      leaseManager,
      handOff,
      prepareRelease() {},
    }).serialize()
    expect(sharedGrant.handOff(clock.now() + 2, 0, Number.POSITIVE_INFINITY, { maxCount: 1, maxDurationMs: 1 })).toBeUndefined()
  })
})

describe('releaseWithResult()', () => {
  test.each([
    [undefined, []],
    [false, []],
    [true, ['release']],
  ])('waits behind other large results unless the store is synchronous: %s', (isSynchronous, expectedRequests) => {
    Object.assign(store, { isSynchronous })
    const lock = hold({ autoExtend: true })
    void resultThrottle.run({ isReleaseUnconfirmed: false }, 10_000_000, () => new Promise<never>(() => {}))
    void lock.releaseWithResult({ text: 'x'.repeat(10_000), keepMs: 0 })
    expect(store.pending).toEqual(expectedRequests)
  })
})

describe('extend()', () => {
  test('requests at most the remainder of maxHoldMs', async () => {
    const lock = hold({ maxHoldMs: TTL_MS + 5_000 })
    await clock.advance(10_000)
    const extending = lock.extend()
    const request = store.take('renew')
    expect(request.args.slice(0, 3)).toEqual(['a', ID, TTL_MS - 5_000])
    await request.reply({ status: 'held', validUntilMs: clock.now() + TTL_MS - 5_000 })
    await extending
    await clock.advance(TTL_MS - 5_400)
    void lock.extend(60_000).catch(() => {})
    expect(store.take('renew').args[2]).toBe(400)
  })

  test('extends the lease from now, by ttlMs by default', async () => {
    const lock = hold()
    await clock.advance(10_000)
    const extending = lock.extend()
    const request = store.take('renew')
    expect(request.args).toEqual(['a', ID, TTL_MS, undefined, undefined])
    await request.reply({ status: 'held', validUntilMs: clock.now() + TTL_MS })
    await extending
    expect(lock.remainingMs).toBe(TTL_MS - 310)
  })

  test('never shortens the lease', async () => {
    const lock = hold()
    const { remainingMs } = lock
    const extending = lock.extend(100)
    await store.take('renew').reply({ status: 'held', validUntilMs: clock.now() + 100 })
    await extending
    expect(lock.remainingMs).toBe(remainingMs)
  })

  test('rejects with LOCK_LOST if the store no longer has the lock', async () => {
    const lock = hold()
    const extending = expect(lock.extend()).rejects.toBeInstanceOf(LockLostError)
    await store.take('renew').reply({ status: 'lost' })
    await extending
    expect(lock.state).toBe('lost')
    expect(lock.signal.aborted).toBe(true)
  })

  test.each(['released', 'lost'])('rejects without a request if the lock is %s', async (state) => {
    const lock = hold()
    if (state === 'released') void lock.release()
    else lease.markLost('gone')
    await expect(lock.extend()).rejects.toMatchObject({ code: 'LOCK_LOST', key: 'a' })
    expect(store.pending).not.toContain('renew')
  })

  test('does not revive a lock that is released while the request is in flight', async () => {
    const lock = hold()
    const extending = expect(lock.extend()).rejects.toBeInstanceOf(LockLostError)
    const renewal = store.take('renew')
    void lock.release()
    await renewal.reply({ status: 'held', validUntilMs: clock.now() + TTL_MS })
    await extending
    expect(lock.state).toBe('released')
    expect(leaseManager.has(ID)).toBe(false)
  })

  test('rejects with LOCK_UNAVAILABLE and keeps the lock if the store is unreachable', async () => {
    const lock = hold()
    const extending = expect(lock.extend()).rejects.toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      message: 'Failed to extend lock "a": no connection',
    })
    await store.take('renew').fail(unreachableFailure())
    await extending
    expect(lock.state).toBe('held')
  })

  test('rejects with LOCK_LOST if the store is unreachable until the lease expires', async () => {
    const lock = hold()
    const extending = expect(lock.extend()).rejects.toBeInstanceOf(LockLostError)
    await clock.advance(TTL_MS)
    await store.take('renew').fail(unreachableFailure())
    await extending
  })

  test('rejects with LOCK_UNAVAILABLE on an unexpected error', async () => {
    const lock = hold()
    const extending = expect(lock.extend()).rejects.toBeInstanceOf(LockUnavailableError)
    await store.take('renew').fail('a plain string')
    await extending
  })

  test.each([0, -1, 1.5, Number.NaN, '500', 2 ** 53])('rejects %j without a request', async (ttlMs) => {
    const lock = hold()
    await expect(lock.extend(ttlMs as number)).rejects.toBeInstanceOf(LockOptionError)
    expect(store.pending).toEqual([])
  })
})

describe('assertHeld()', () => {
  test('throws after a release, as does serialize()', () => {
    const lock = hold()
    void lock.release()
    expect(() => lock.assertHeld()).toThrow(LockLostError)
    expect(() => lock.assertHeld()).toThrow('Lock "a" was released')
    expect(() => lock.serialize()).toThrow(LockLostError)
    expect(lock.remainingMs).toBe(0)
  })

  test('throws the reason after a loss, as does serialize()', () => {
    const lock = hold()
    lease.markLost('force-released')
    expect(() => lock.assertHeld()).toThrow('Lock "a" was lost: force-released')
    expect(() => lock.serialize()).toThrow(lock.signal.reason)
    expect(lock.remainingMs).toBe(0)
  })

  test('detects expiry from the clock, without a timer', () => {
    const lock = hold()
    vi.spyOn(clock, 'now').mockReturnValue(clock.now() + TTL_MS)
    expect(() => lock.assertHeld()).toThrow('its lease of 30000 ms expired')
    expect(lock.state).toBe('lost')
  })

  test('does not throw while the state is unknown', () => {
    const lock = hold()
    lease.markUnknown(new Error('no answer'))
    expect(lock.state).toBe('unknown')
    expect(() => lock.assertHeld()).not.toThrow()
    expect(lock.remainingMs).toBeGreaterThan(0)
  })
})

test('serialize() includes the fields needed to restore the lock', () => {
  const lock = hold({ autoExtend: true })
  expect(parseSerializedLocks(lock.serialize())).toEqual([{ name: 'a', id: ID, ttlMs: TTL_MS, autoExtend: true, fencingToken: 7 }])
})

test('downgrade() rejects and keeps the lock if the store does not implement it', async () => {
  const lock = hold()
  await expect(lock.downgrade()).rejects.toMatchObject({
    code: 'LOCK_OPTION',
    option: 'store',
    message: expect.stringContaining('store must implement downgrade()'),
  })
  expect(lock.state).toBe('held')
})
