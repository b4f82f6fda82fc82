import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { LockLostError } from '../../../src/errors.js'
import { Lease, type LeaseTerms } from '../../../src/lease/lease.js'
import { LeaseHandle } from '../../../src/lease/lease-handle.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { toPublicId } from '../../../src/util/claim-id.js'
import { createSharedGrant } from '../../support/lease/shared-grants.js'

const TTL_MS = 1_000
/** The safety margin of a 1-second lease. */
const MARGIN_MS = 20

let clock: FakeClock

beforeEach(() => {
  clock = new FakeClock(50_000)
})

function createHandle(terms: Partial<LeaseTerms> = {}, pushed = false, validForMs = TTL_MS): LeaseHandle {
  const defaults = {
    name: 'a',
    claimId: 's.1',
    info: '',
    ttlMs: TTL_MS,
    autoExtend: true,
    maxHoldMs: Number.POSITIVE_INFINITY,
    minHoldMs: 0,
  }
  const leaseTerms = { ...defaults, ...terms }
  const sharedGrant = createSharedGrant(clock.now(), { ttlMs: leaseTerms.ttlMs, validUntilMs: clock.now() + validForMs, pushed })
  const grant = { sharedGrant, fencingToken: 7 }
  return new LeaseHandle(new Lease(leaseTerms, grant, clock), leaseTerms, grant)
}

const createLease = (...args: Parameters<typeof createHandle>): Lease => createHandle(...args).lease

describe('expiry', () => {
  test('marks the lease lost at its deadline, one safety margin before it expires in the store', async () => {
    const lease = createLease()
    expect(lease.deadlineMs).toBe(50_000 + TTL_MS - MARGIN_MS)
    await clock.advance(TTL_MS - MARGIN_MS - 1)
    expect(lease.state).toBe('held')
    expect(lease.remainingMs).toBe(1)
    await clock.advance(1)
    expect(lease.state).toBe('lost')
    expect(lease.remainingMs).toBe(0)
  })

  test.each([
    ['state', (handle: LeaseHandle) => handle.state === 'lost'],
    ['signal', (handle: LeaseHandle) => handle.signal.aborted],
    ['remainingMs', (handle: LeaseHandle) => handle.remainingMs === 0],
    ['lossError', (handle: LeaseHandle) => handle.lossError !== undefined],
  ])('is visible in %s without a timer, so a stalled process detects it on access', (_, isLost) => {
    const handle = createHandle()
    expect(isLost(handle)).toBe(false)
    vi.spyOn(clock, 'now').mockReturnValue(handle.lease.deadlineMs)
    expect(isLost(handle)).toBe(true)
  })

  test('does not affect a released lease', async () => {
    const handle = createHandle()
    handle.markReleased()
    await clock.advance(10 * TTL_MS)
    expect(handle.state).toBe('released')
    expect(handle.signal.aborted).toBe(false)
    expect(handle.lossError).toBeUndefined()
    expect(handle.remainingMs).toBe(0)
  })
})

describe('a confirmed renewal', () => {
  test('only moves the deadline forward', () => {
    const lease = createLease()
    lease.confirm(60_000, TTL_MS)
    expect(lease.deadlineMs).toBe(60_000 - MARGIN_MS)
    lease.confirm(55_000, TTL_MS)
    expect(lease.deadlineMs).toBe(60_000 - MARGIN_MS)
  })

  test('changes the state from unknown to held', () => {
    const lease = createLease()
    lease.markUnknown(new Error('no answer'))
    expect(lease.state).toBe('unknown')
    lease.confirm(clock.now() + TTL_MS, TTL_MS)
    expect(lease.state).toBe('held')
  })

  test.each(['lost', 'released'])('is ignored if the lease is %s', (state) => {
    const handle = createHandle()
    if (state === 'lost') handle.lease.markLost('gone')
    else handle.markReleased()
    handle.lease.confirm(clock.now() + 10 * TTL_MS, TTL_MS)
    expect(handle.state).toBe(state)
    expect(handle.remainingMs).toBe(0)
  })
})

describe('the unknown state', () => {
  test('keeps the lease active until the deadline', async () => {
    const handle = createHandle()
    handle.lease.markUnknown(new Error('no answer'))
    expect(handle.lease.isActive).toBe(true)
    expect(handle.remainingMs).toBe(TTL_MS - MARGIN_MS)
    expect(handle.signal.aborted).toBe(false)
    await clock.advance(TTL_MS)
    expect(handle.state).toBe('lost')
    expect(handle.lossError?.message).toContain('no renewal succeeded')
  })

  test('is skipped after the deadline: the lease is lost', () => {
    const lease = createLease()
    vi.spyOn(clock, 'now').mockReturnValue(lease.deadlineMs)
    lease.markUnknown(new Error('no answer'))
    expect(lease.state).toBe('lost')
  })
})

describe('losing a lease', () => {
  test('aborts the signal with a LockLostError that names the lock and the reason', () => {
    const handle = createHandle()
    const { signal } = handle
    handle.lease.markLost('the store no longer has it', new Error('the cause'))
    expect(signal.aborted).toBe(true)
    expect(signal.reason).toBeInstanceOf(LockLostError)
    expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', key: 'a', message: 'Lock "a" was lost: the store no longer has it' })
    expect(signal.reason.cause).toMatchObject({ message: 'the cause' })
  })

  test('aborts a signal that is first accessed afterwards', () => {
    const handle = createHandle()
    handle.lease.markLost('gone')
    expect(handle.signal.aborted).toBe(true)
    expect(handle.signal.reason).toBe(handle.lossError)
    expect(handle.signal).toBe(handle.signal)
  })

  test('happens once and keeps the first reason', () => {
    const handle = createHandle()
    let aborts = 0
    handle.signal.addEventListener('abort', () => (aborts += 1))
    handle.lease.markLost('first')
    handle.lease.markLost('second')
    handle.finishRelease('absent')
    expect(aborts).toBe(1)
    expect(handle.lossError?.message).toContain('first')
  })

  test('is ignored after a release, unless the release itself detected the loss', () => {
    const handle = createHandle()
    handle.markReleased()
    handle.lease.markLost('gone')
    expect(handle.state).toBe('released')
    handle.finishRelease('absent')
    expect(handle.state).toBe('lost')
    expect(handle.signal.aborted).toBe(true)
  })
})

describe('the duration that a renewal requests', () => {
  test('is ttlMs by default', () => {
    expect(createLease().renewalTtlMs()).toBe(TTL_MS)
  })

  test('is capped at the remainder of maxHoldMs, rounded down, and is at least 1 ms', async () => {
    const lease = createLease({ maxHoldMs: 1_500 })
    await clock.advance(600.5)
    expect(lease.renewalTtlMs()).toBe(899)
    vi.spyOn(clock, 'now').mockReturnValue(90_000)
    expect(lease.renewalTtlMs()).toBe(1)
  })

  test('is 1 ms if autoExtend is false, which does not extend the lease', () => {
    expect(createLease({ autoExtend: false }).renewalTtlMs()).toBe(1)
  })

  test('is the remainder of ttlMs for a grant received by notification if autoExtend is false', async () => {
    const lease = createLease({ autoExtend: false }, true, 500)
    await clock.advance(50)
    expect(lease.renewalTtlMs()).toBe(950)
    lease.confirm(clock.now() + 1, 1)
    expect(lease.renewalTtlMs()).toBe(950)
    lease.confirm(clock.now() + 950, 950)
    expect(lease.renewalTtlMs()).toBe(1)
  })
})

describe('a lease after a handoff', () => {
  const terms = {
    name: 'a',
    claimId: 's.2',
    info: 'next',
    ttlMs: TTL_MS,
    autoExtend: true,
    maxHoldMs: Number.POSITIVE_INFINITY,
    minHoldMs: 0,
  }

  test('has the id and deadline of the shared grant, but its own token and start time', async () => {
    const sharedGrant = createSharedGrant(clock.now(), { id: 's.1', ttlMs: TTL_MS })
    await clock.advance(300)
    const lease = new Lease(terms, { sharedGrant, fencingToken: 8 }, clock)
    expect(lease).toMatchObject({ id: 's.1', fencingToken: 8, grantedAtMs: 50_300, deadlineMs: 50_000 + TTL_MS - MARGIN_MS })
    expect(lease.holderUpdate).toEqual({ fencingToken: 8, info: 'next' })
  })

  test.each([true, false])('needs an early renewal only if it gets no others (autoExtend: %s)', (autoExtend) => {
    const sharedGrant = createSharedGrant(clock.now(), { id: 's.1', ttlMs: TTL_MS })
    expect(new Lease({ ...terms, autoExtend }, { sharedGrant, fencingToken: 8 }, clock).needsConfirmation).toBe(!autoExtend)
  })

  test('extends the shared grant for later holders when it is renewed', () => {
    const sharedGrant = createSharedGrant(clock.now(), { id: 's.1', ttlMs: TTL_MS })
    new Lease(terms, { sharedGrant, fencingToken: 8 }, clock).confirm(70_000, TTL_MS)
    expect(new Lease(terms, { sharedGrant, fencingToken: 9 }, clock).deadlineMs).toBe(70_000 - MARGIN_MS)
  })
})

test('has a holder update if the grant was requested for another local claim', () => {
  const sharedGrant = createSharedGrant(clock.now(), { ttlMs: TTL_MS, info: 'before' })
  const terms = {
    name: 'a',
    claimId: 's.2',
    info: 'now',
    ttlMs: TTL_MS,
    autoExtend: true,
    maxHoldMs: Number.POSITIVE_INFINITY,
    minHoldMs: 0,
  }
  expect(new Lease(terms, { sharedGrant, fencingToken: 7 }, clock).holderUpdate).toEqual({ fencingToken: 7, info: 'now' })
  expect(createLease().holderUpdate).toBeUndefined()
})

describe('events', () => {
  function recordEvents<T>(event: string, work: () => T): unknown[] {
    const messages: unknown[] = []
    const listener = (message: unknown) => messages.push(message)
    subscribe(event, listener)
    work()
    unsubscribe(event, listener)
    return messages
  }

  test('emits unknown, held and lost once per transition', () => {
    const handle = createHandle()
    const error = new Error('no answer')
    const base = { name: 'a', id: toPublicId('s.1'), fencingToken: 7 }
    const markUnknownTwice = () => {
      handle.lease.markUnknown(error)
      handle.lease.markUnknown(error)
    }
    expect(recordEvents('halocksmith:unknown', markUnknownTwice)).toEqual([{ ...base, error }])
    const confirmTwice = () => {
      handle.lease.confirm(clock.now() + TTL_MS, TTL_MS)
      handle.lease.confirm(clock.now() + TTL_MS, TTL_MS)
    }
    expect(recordEvents('halocksmith:held', confirmTwice)).toEqual([base])
    const loseTwice = () => {
      handle.lease.markLost('gone')
      handle.lease.markLost('gone')
    }
    expect(recordEvents('halocksmith:lost', loseTwice)).toEqual([{ ...base, error: handle.lossError }])
  })
})

test('requestStop() aborts the signal with an error that announces the release, and keeps the lock held', () => {
  const handle = createHandle()
  const { signal } = handle
  const cause = new Error('shutdown')
  handle.requestStop('the locksmith is closing', cause)
  expect(signal.reason).toBeInstanceOf(LockLostError)
  expect(signal.reason).toMatchObject({ message: 'Lock "a" is about to be released: the locksmith is closing', key: 'a', cause })
  expect(handle.state).toBe('held')
})
