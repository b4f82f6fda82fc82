import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import type { Lease, LeaseTerms } from '../../../src/lease/lease.js'
import { getHandles, type LeaseHandle } from '../../../src/lease/lease-handle.js'
import { LeaseManager } from '../../../src/lease/lease-manager.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { createSharedGrant } from '../../support/lease/shared-grants.js'
import { expectNoTimer } from '../../support/lease/timers.js'
import { FakeStore, flushPromises, refusedFailure, unreachableFailure } from '../../support/store/fake-store.js'
import { createContext } from '../../support/store/lock-manager.js'

const TTL_MS = 3_000
/** The safety margin of a 3-second lease is 40 ms. */
const DEADLINE_MS = TTL_MS - 40
/** Assumes the midpoint of the jitter range. */
const FIRST_RENEWAL_MS = DEADLINE_MS - TTL_MS * 0.7

let clock: FakeClock
let store: FakeStore
let manager: LeaseManager
let count = 0

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  clock = new FakeClock()
  store = new FakeStore()
  manager = new LeaseManager(createContext(store, clock))
})

afterEach(() => {
  vi.restoreAllMocks()
})

function addHandle(terms: Partial<LeaseTerms> = {}, { pushed = false, validForMs = terms.ttlMs ?? TTL_MS } = {}): LeaseHandle {
  const id = `s.${++count}`
  const defaults = { name: 'a', claimId: id, info: '', ttlMs: TTL_MS, autoExtend: true, maxHoldMs: Number.POSITIVE_INFINITY, minHoldMs: 0 }
  const leaseTerms = { ...defaults, ...terms }
  const sharedGrant = createSharedGrant(clock.now(), {
    id,
    ttlMs: leaseTerms.ttlMs,
    fencingToken: count,
    validUntilMs: clock.now() + validForMs,
    pushed,
  })
  return manager.open(leaseTerms, { sharedGrant, fencingToken: count })
}

const addLease = (...args: Parameters<typeof addHandle>): Lease => addHandle(...args).lease

const held = (validForMs = TTL_MS) => ({ status: 'held' as const, validUntilMs: clock.now() + validForMs })

describe('a managed lease', () => {
  test.each([true, false])('starts before its metadata is confirmed only on a synchronous store: %s', (isSynchronous) => {
    Object.assign(store, { isSynchronous })
    const { terms, sharedGrant, fencingToken } = addLease()
    sharedGrant.info = undefined
    const next = manager.open(terms, { sharedGrant, fencingToken: fencingToken + 1 })
    expect([next.canStart, store.pending]).toEqual([isSynchronous, isSynchronous ? ['renew'] : []])
  })

  test('is renewed after a third of its duration', async () => {
    const lease = addLease()
    await clock.advance(FIRST_RENEWAL_MS - 1)
    expect(store.pending).toEqual([])
    await clock.advance(1)
    const renewal = store.take('renew')
    expect(renewal.args).toEqual(['a', lease.id, TTL_MS, undefined, undefined])
    await renewal.reply(held())
    expect(lease.state).toBe('held')
    expect(lease.remainingMs).toBeCloseTo(DEADLINE_MS)
  })

  test('stays held as long as renewals succeed', async () => {
    const lease = addLease()
    store.autoReply('renew', () => held())
    await clock.advance(100 * TTL_MS)
    expect(lease.state).toBe('held')
    expect(clock.pending).toBe(1)
  })

  test('expires at its deadline without a request if autoExtend is false', async () => {
    const handle = addHandle({ autoExtend: false })
    await clock.advance(DEADLINE_MS - 1)
    expect(handle.state).toBe('held')
    const { signal } = handle
    await clock.advance(1)
    expect(signal.aborted).toBe(true)
    expect(store.pending).toEqual([])
    expect(manager.has(handle.lease.id)).toBe(false)
    await expectNoTimer(clock)
  })

  test('expires after maxHoldMs and is not renewed beyond it', async () => {
    const handle = addHandle({ maxHoldMs: 10_000 })
    store.autoReply('renew', (_name, _id, ttlMs) => held(ttlMs))
    const { signal } = handle
    await clock.advance(10_000 - TTL_MS / 3 - 41)
    expect(signal.aborted).toBe(false)
    await clock.advance(TTL_MS / 3 + 41)
    expect(signal.aborted).toBe(true)
    expect(manager.has(handle.lease.id)).toBe(false)
  })

  test('is no longer renewed after it is removed', async () => {
    const lease = addLease()
    expect([...manager.leases]).toEqual([lease])
    manager.untrack(lease)
    manager.untrack(lease)
    expect([...manager.leases]).toEqual([])
    await expectNoTimer(clock)
    await clock.advance(10 * TTL_MS)
    expect(store.pending).toEqual([])
  })
})

describe('leases that are due within a thirtieth of their duration', () => {
  /** Returns how many renewals are sent when the first lease is due. The others are due `delayMs` later. */
  async function countRenewals(leaseCount: number, delayMs: number): Promise<number> {
    addLease()
    await clock.advance(delayMs)
    for (let i = 1; i < leaseCount; i++) addLease()
    await clock.advance(FIRST_RENEWAL_MS - delayMs)
    return store.pending.length
  }

  test.each([
    { leases: 10, delayMs: 99, renewals: 10 },
    { leases: 10, delayMs: 101, renewals: 1 },
    { leases: 9, delayMs: 99, renewals: 1 },
    { leases: 600, delayMs: 99, renewals: 501 },
  ])('are renewed together: $renewals of $leases, due $delayMs ms apart', async ({ leases, delayMs, renewals }) => {
    expect(await countRenewals(leases, delayMs)).toBe(renewals)
  })

  test('do not include a grant that is not due for confirmation', async () => {
    for (let i = 0; i < 10; i++) addLease()
    await clock.advance(FIRST_RENEWAL_MS - 1)
    addLease({}, { pushed: true, validForMs: 500 })
    await clock.advance(1)
    expect(store.pending).toHaveLength(10)
  })
})

describe('a grant received by notification', () => {
  test('is renewed to the full ttlMs after 50 ms', async () => {
    const lease = addLease({}, { pushed: true, validForMs: 500 })
    await clock.advance(49)
    expect(store.pending).toEqual([])
    await clock.advance(1)
    const renewal = store.take('renew')
    expect(renewal.args[2]).toBe(TTL_MS)
    await renewal.reply(held())
    expect(lease.remainingMs).toBeCloseTo(DEADLINE_MS)
  })

  test('is renewed once, to the requested duration, if autoExtend is false', async () => {
    const lease = addLease({ autoExtend: false }, { pushed: true, validForMs: 500 })
    await clock.advance(50)
    const renewal = store.take('renew')
    expect(renewal.args[2]).toBe(TTL_MS - 50)
    await renewal.reply(held(TTL_MS - 50))
    await clock.advance(TTL_MS - 100)
    expect(lease.state).toBe('held')
    await clock.advance(100)
    expect(lease.state).toBe('lost')
    expect(store.pending).toEqual([])
  })

  test('is still renewed if a verification comes first', async () => {
    const lease = addLease({ autoExtend: false }, { pushed: true, validForMs: 500 })
    manager.verify(lease.id)
    await store.take('renew').reply(held(1))
    await clock.advance(50)
    expect(store.take('renew').args[2]).toBe(TTL_MS - 50)
  })

  test('is renewed within the first quarter of a very short lease', async () => {
    addLease({ ttlMs: 100 }, { pushed: true })
    await clock.advance(25)
    expect(store.pending).toEqual(['renew'])
  })
})

describe('a failed renewal', () => {
  test('marks the lease unknown and is retried at shrinking intervals until it succeeds', async () => {
    const lease = addLease()
    await clock.advance(FIRST_RENEWAL_MS)
    await store.take('renew').fail(unreachableFailure())
    expect(lease.state).toBe('unknown')
    const delayMs = lease.remainingMs / 8
    await clock.advance(delayMs - 1)
    expect(store.pending).toEqual([])
    await clock.advance(1)
    await store.take('renew').fail(unreachableFailure())
    await clock.advance(lease.remainingMs / 8)
    await store.take('renew').reply(held())
    expect(lease.state).toBe('held')
  })

  test.each([
    ['store unreachable', unreachableFailure()],
    ['permanent error', refusedFailure()],
    ['unexpected error', 'a plain string'],
  ])('loses the lock if retries fail until the deadline: %s', async (_, error) => {
    const handle = addHandle()
    const { signal } = handle
    vi.spyOn(store, 'renew').mockRejectedValue(error)
    await clock.advance(DEADLINE_MS - 1)
    expect(handle.state).toBe('unknown')
    expect(signal.aborted).toBe(false)
    await clock.advance(1)
    expect(signal.aborted).toBe(true)
    expect(manager.has(handle.lease.id)).toBe(false)
    await expectNoTimer(clock)
    expect(vi.mocked(store.renew).mock.calls.length).toBeGreaterThan(3)
  })

  test('aborts the signal at the deadline even if the request never settles', async () => {
    const handle = addHandle()
    const { signal } = handle
    await clock.advance(DEADLINE_MS)
    expect(store.pending).toEqual(['renew'])
    expect(signal.aborted).toBe(true)
    // A late reply does not revive a lost lease.
    await store.take('renew').reply(held())
    expect(handle.state).toBe('lost')
    expect(manager.has(handle.lease.id)).toBe(false)
    await expectNoTimer(clock)
  })

  test('is retried immediately after a reconnect', async () => {
    const [uncertain, certain] = [addLease(), addLease({ ttlMs: 60_000 })]
    await clock.advance(FIRST_RENEWAL_MS)
    await store.take('renew').fail(unreachableFailure())
    manager.verifyAll()
    const renewal = store.take('renew')
    expect(renewal.args.slice(1, 3)).toEqual([uncertain.id, uncertain.terms.ttlMs])
    // The other lease is only verified.
    expect(store.take('renew').args.slice(1, 3)).toEqual([certain.id, 1])
    await renewal.reply(held())
    expect([uncertain.state, certain.state]).toEqual(['held', 'held'])
  })

  test('a reconnect repeats the last renewal of a transferred lease only if it has failed', async () => {
    const [failed, renewed] = [addLease(), addLease({ name: 'b' })]
    for (const lease of [failed, renewed]) manager.detach(lease)
    await store.take('renew').fail(unreachableFailure())
    await store.take('renew').reply(held())
    manager.verifyAll()
    expect([store.take('renew').args[1], store.pending]).toEqual([failed.id, []])
  })
})

describe('the reply to a renewal', () => {
  test('"lost" marks the lease lost immediately', async () => {
    const handle = addHandle()
    const { signal } = handle
    await clock.advance(FIRST_RENEWAL_MS)
    await store.take('renew').reply({ status: 'lost' })
    expect(signal.aborted).toBe(true)
    expect(signal.reason.message).toContain('the store no longer has it')
    expect(manager.has(handle.lease.id)).toBe(false)
    await expectNoTimer(clock)
  })

  test('"lost" cancels an in-doubt request, which may still arrive', async () => {
    const lease = addLease()
    lease.sharedGrant.inDoubt = true
    await clock.advance(FIRST_RENEWAL_MS)
    await store.take('renew').reply({ status: 'lost' })
    expect(store.take('release').args).toEqual(['a', lease.id, { withdraw: true }])
    expect(store.pending).toEqual([])
    // The flag tells the acquire path to cancel any request that becomes in doubt later.
    expect(lease.sharedGrant.isFinished).toBe(true)
  })

  test('"lost" is ignored if the lease was released in the meantime', async () => {
    const handle = addHandle()
    await clock.advance(FIRST_RENEWAL_MS)
    manager.untrack(handle.lease)
    handle.markReleased()
    await store.take('renew').reply({ status: 'lost' })
    expect(handle.state).toBe('released')
    await expectNoTimer(clock)
  })

  test('"held" does not revive a released lease', async () => {
    const handle = addHandle()
    await clock.advance(FIRST_RENEWAL_MS)
    manager.untrack(handle.lease)
    handle.markReleased()
    await store.take('renew').reply(held())
    expect(manager.has(handle.lease.id)).toBe(false)
    await expectNoTimer(clock)
  })
})

describe('a notification that a lock may have been force-released', () => {
  test('triggers a verification that does not change a valid lease', async () => {
    const lease = addLease()
    const { remainingMs } = lease
    manager.verify(lease.id)
    const renewal = store.take('renew')
    expect(renewal.args).toEqual(['a', lease.id, 1, undefined, undefined])
    await renewal.reply(held(1))
    expect(lease.state).toBe('held')
    expect(lease.remainingMs).toBe(remainingMs)
  })

  test('marks the lease lost if the store confirms the loss', async () => {
    const lease = addLease()
    manager.verify(lease.id)
    await store.take('renew').reply({ status: 'lost' })
    expect(lease.state).toBe('lost')
  })

  test('is verified after an in-flight renewal, whose reply may be stale', async () => {
    const lease = addLease()
    await clock.advance(FIRST_RENEWAL_MS)
    const renewal = store.take('renew')
    manager.verify(lease.id)
    manager.verify(lease.id)
    expect(store.pending).toEqual([])
    await renewal.reply(held())
    expect(lease.state).toBe('held')
    await store.take('renew').reply({ status: 'lost' })
    expect(lease.state).toBe('lost')
  })

  test('is verified once if it arrives repeatedly during a renewal', async () => {
    const lease = addLease()
    await clock.advance(FIRST_RENEWAL_MS)
    const renewal = store.take('renew')
    manager.verify(lease.id)
    manager.verify(lease.id)
    await renewal.reply(held())
    await store.take('renew').reply(held(1))
    expect(store.pending).toEqual([])
    expect(lease.state).toBe('held')
  })

  test('is verified with the full TTL if the in-flight renewal fails', async () => {
    const lease = addLease()
    await clock.advance(FIRST_RENEWAL_MS)
    const renewal = store.take('renew')
    manager.verify(lease.id)
    await renewal.fail(unreachableFailure())
    expect(lease.state).toBe('unknown')
    const verification = store.take('renew')
    expect(verification.args).toEqual(['a', lease.id, TTL_MS, undefined, undefined])
    await verification.reply(held())
    expect(lease.state).toBe('held')
    expect(lease.remainingMs).toBeCloseTo(DEADLINE_MS)
  })

  test('is ignored for an unknown lease', () => {
    manager.verify('nobody.1')
    expect(store.pending).toEqual([])
  })
})

describe('a lease after a handoff', () => {
  function handOffLease(first: Lease, fencingToken: number): Lease {
    manager.untrack(first)
    first.markReleased()
    return manager.open({ ...first.terms, claimId: 's.next', info: 'next' }, { sharedGrant: first.sharedGrant, fencingToken }).lease
  }

  test('stays managed when the lease of the previous holder is removed again', async () => {
    const first = addLease()
    const second = handOffLease(first, first.fencingToken + 5)
    manager.untrack(first)
    expect([manager.isTracking(first), manager.isTracking(second), manager.has(first.id)]).toEqual([false, true, true])
    store.autoReply('renew', () => held())
    await clock.advance(10 * TTL_MS)
    expect([second.state, clock.pending]).toEqual(['held', 1])
  })

  test('sends the holder update with each renewal until one succeeds', async () => {
    const first = addLease()
    const second = handOffLease(first, first.fencingToken + 5)
    await clock.advance(FIRST_RENEWAL_MS)
    const holder = { fencingToken: second.fencingToken, info: 'next' }
    await store.take('renew').fail(unreachableFailure())
    await clock.advance(second.remainingMs / 8)
    const retry = store.take('renew')
    expect(retry.args[3]).toEqual(holder)
    await retry.reply(held())
    await clock.advance(FIRST_RENEWAL_MS)
    expect(store.take('renew').args[3]).toBeUndefined()
  })

  test('is lost if a renewal sent for the previous holder reports the loss', async () => {
    const first = addLease()
    await clock.advance(FIRST_RENEWAL_MS)
    const renewal = store.take('renew')
    const second = handOffLease(first, first.fencingToken + 5)
    await renewal.reply({ status: 'lost' })
    expect([first.state, second.state]).toEqual(['released', 'lost'])
    await expectNoTimer(clock)
  })

  test('inherits the deadline from a renewal by the previous holder', async () => {
    const first = addLease()
    await clock.advance(FIRST_RENEWAL_MS)
    const renewal = store.take('renew')
    await renewal.reply(held())
    expect(handOffLease(first, first.fencingToken + 5).remainingMs).toBeCloseTo(DEADLINE_MS)
  })

  test('is verified for the current holder after a notification', async () => {
    const first = addLease()
    const second = handOffLease(first, first.fencingToken + 5)
    manager.verify(first.id)
    await store.take('renew').reply({ status: 'lost' })
    expect([first.state, second.state]).toEqual(['released', 'lost'])
  })
})

describe('multiple leases', () => {
  test('share one timer', () => {
    for (let i = 0; i < 100; i++) addLease({ ttlMs: 1_000 + i })
    expect(clock.pending).toBe(1)
  })

  test('are renewed together if they are due within 10 ms of each other', async () => {
    addLease()
    await clock.advance(9)
    addLease()
    await clock.advance(FIRST_RENEWAL_MS - 9)
    expect(store.pending).toEqual(['renew', 'renew'])
  })

  test('expire at their own deadlines', async () => {
    const first = addLease({ autoExtend: false })
    await clock.advance(5)
    const second = addLease({ autoExtend: false })
    const signals = [first, second].flatMap(getHandles).map(({ signal }) => signal)
    await clock.advance(DEADLINE_MS - 5)
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, false])
    await clock.advance(5)
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, true])
  })
})

test('an explicit extension postpones the next renewal', async () => {
  const lease = addLease()
  await clock.advance(FIRST_RENEWAL_MS - 100)
  manager.confirm(lease, clock.now() + TTL_MS, TTL_MS)
  await clock.advance(FIRST_RENEWAL_MS - 1)
  expect(store.pending).toEqual([])
  await clock.advance(1)
  expect(store.pending).toEqual(['renew'])
})

test('loses the lock without a request if the process stalled past the deadline', async () => {
  const handle = addHandle()
  const { signal } = handle
  // Both the renewal timer and the deadline timer fire late.
  const now = vi.spyOn(clock, 'now').mockReturnValue(clock.now() + 10 * TTL_MS)
  await clock.advance(FIRST_RENEWAL_MS)
  expect(signal.aborted).toBe(true)
  expect(store.pending).toEqual([])
  now.mockRestore()
  await flushPromises()
  expect(manager.has(handle.lease.id)).toBe(false)
})

test('loses the lock if a renewal finds a grant with a token that this process has never had', async () => {
  const handle = addHandle()
  await clock.advance(FIRST_RENEWAL_MS)
  await store.take('renew').reply({ ...held(), fencingToken: handle.lease.fencingToken + 1 })
  expect(handle.state).toBe('lost')
})

test.each([
  ['is renewed', {}, `its lease of ${TTL_MS} ms expired while the process was paused for 60.0 s`],
  ['has a fixed length', { autoExtend: false }, `its lease of ${TTL_MS} ms expired. With autoExtend: false, it is not renewed`],
  ['lasts until maxHoldMs', { maxHoldMs: TTL_MS }, `its maxHoldMs of ${TTL_MS} ms has elapsed`],
])('blames a stall for an expiry only if a renewal would have prevented it: the lease %s', (_, terms, cause) => {
  const handle = addHandle(terms)
  const pausedAtMs = clock.now()
  Object.assign(clock, { turnBefore: () => ({ atMs: pausedAtMs, computedMs: 0 }) })
  vi.spyOn(clock, 'now').mockReturnValue(pausedAtMs + 60_000)
  expect(handle.lossError?.message).toBe(`Lock "a" was lost: ${cause}`)
})
