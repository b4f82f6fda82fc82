import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { AcquireCoordinator } from '../../../src/acquire/acquire-coordinator.js'
import type { Claim } from '../../../src/acquire/claim.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { collectEvents } from '../../support/locksmiths.js'
import { FakeStore, flushPromises, unreachableFailure } from '../../support/store/fake-store.js'
import { createContext, HANDOFF_LIMITS, matchClaimId, READY_SUBSCRIPTION } from '../../support/store/lock-manager.js'

const CLAIM: Claim = { name: 'a', mode: 'exclusive', permits: 1, limit: 0, ttlMs: 30_000, priority: 0, info: '' }

let clock: FakeClock
let store: FakeStore
let coordinator: AcquireCoordinator
let controller: AbortController

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  clock = new FakeClock()
  store = new FakeStore()
  coordinator = new AcquireCoordinator(createContext(store, clock), { handoffLimits: HANDOFF_LIMITS, notifications: READY_SUBSCRIPTION })
  controller = new AbortController()
})

afterEach(() => {
  vi.restoreAllMocks()
})

const acquire = () => coordinator.acquire(CLAIM, { waitMs: Number.POSITIVE_INFINITY, signal: controller.signal })
const granted = () => ({ status: 'granted' as const, fencingToken: 7, validUntilMs: clock.now() + 30_000 })
const waiting = () => ({ status: 'waiting' as const, ticket: 5, nextEndMs: clock.now() + 60_000 })

function expectEmpty(): void {
  expect([coordinator.isIdle, clock.pending]).toEqual([true, 0])
}

test('the ungranted event distinguishes a busy try-acquire from a timeout', async () => {
  const reasons = await collectEvents('halocksmith:ungranted', async () => {
    const attempt = coordinator.acquire(CLAIM, { waitMs: 0 })
    await store.take('acquire').reply({ status: 'busy' })
    const wait = coordinator.acquire(CLAIM, { waitMs: 500 })
    await store.take('acquire').reply(waiting())
    await clock.advance(500)
    expect(await Promise.all([attempt, wait])).toEqual([null, null])
  })
  expect(reasons).toMatchObject([{ reason: 'busy' }, { reason: 'timeout' }])
})

test.each([
  { status: 'known', outcome: '42' },
  { status: 'conflict', limit: 3 },
] as const)(
  'the reply $status to a repeated request cancels its id, so that the first request cannot take the lock later',
  async (reply) => {
    const outcome = coordinator.acquire({ ...CLAIM, acceptCachedResult: true }, { waitMs: 0 }).catch((error: unknown) => error)
    const request = store.take('acquire')
    await request.reply({ ...reply, isRepeated: true })
    await outcome

    const cancellation = ['a', request.args[0].id, { withdraw: true }]
    expect([store.take('release').args, store.take('release').args]).toEqual([cancellation, cancellation])
  },
)

describe('aborting a claim', () => {
  test('rejects with the reason and sends nothing if the signal is already aborted', async () => {
    controller.abort('reason')
    await expect(acquire()).rejects.toBe('reason')
    expect(store.pending).toEqual([])
    expectEmpty()
  })

  test('rejects immediately and cancels the in-flight request', async () => {
    const entry = expect(acquire()).rejects.toBe('reason')
    const request = store.take('acquire')
    controller.abort('reason')
    await entry
    await store.take('release').reply({ status: 'absent' })
    await request.reply(granted())
    expectEmpty()
  })

  test('keeps the coordinator busy until both a try-acquire and a cancellation have a reply', async () => {
    const attempt = expect(coordinator.acquire({ ...CLAIM, name: 'b' }, { waitMs: 0, signal: controller.signal })).rejects.toBe('reason')
    const request = store.take('acquire')
    const entry = expect(acquire()).rejects.toBe('reason')
    await store.take('acquire').reply(waiting())
    controller.abort('reason')
    await Promise.all([attempt, entry])
    expect(coordinator.isIdle).toBe(false)
    await store.take('release').reply({ status: 'released' })
    expect(coordinator.isIdle).toBe(false)
    await request.reply({ status: 'busy' })
    expect(coordinator.isIdle).toBe(true)
    expectEmpty()
  })

  test('retries the cancellation of a queued request until the store confirms it', async () => {
    const entry = expect(acquire()).rejects.toBe('reason')
    await store.take('acquire').reply(waiting())
    controller.abort('reason')
    await entry
    const release = store.take('release')
    expect(release.args).toEqual(['a', 'session.1', { withdraw: true }])
    await release.fail(unreachableFailure())
    await clock.advance(1_000)
    await store.take('release').reply({ status: 'released' })
    expectEmpty()
  })

  test('cancels twice after a failed poll, so that a late request finds a tombstone', async () => {
    const entry = expect(acquire()).rejects.toBe('reason')
    await store.take('acquire').reply(waiting())
    coordinator.onChanged('session.1')
    const request = store.take('acquire')
    controller.abort('reason')
    await entry
    await store.take('release').reply({ status: 'released' })
    await request.fail(unreachableFailure())
    for (const cancellation of [store.take('release'), store.take('release')]) {
      expect(cancellation.args).toEqual(['a', 'session.1', { withdraw: true }])
      await cancellation.reply({ status: 'absent' })
    }
    expectEmpty()
  })

  test('has no effect after the grant, which removes the abort listener', async () => {
    const remove = vi.spyOn(controller.signal, 'removeEventListener')
    const entry = acquire()
    await store.take('acquire').reply(granted())
    expect(remove).toHaveBeenCalledTimes(1)
    controller.abort('reason')
    await expect(entry).resolves.toMatchObject({ claimId: matchClaimId('session.1') })
    expect(store.pending).toEqual([])
    expectEmpty()
  })

  test('does not affect other waiters', async () => {
    const other = coordinator.acquire({ ...CLAIM, name: 'b' }, { waitMs: Number.POSITIVE_INFINITY })
    const third = coordinator.acquire(CLAIM, { waitMs: Number.POSITIVE_INFINITY })
    const entry = expect(acquire()).rejects.toBe('reason')
    await store.take('acquire').reply(waiting())
    await store.take('acquire').reply(waiting())
    controller.abort('reason')
    await entry
    coordinator.onGranted('session.1', { fencingToken: 9, validUntilMs: clock.now() + 5_000 })
    await expect(other).resolves.toMatchObject({ claimId: matchClaimId('session.1') })
    coordinator.onGranted('session.2', { fencingToken: 9, validUntilMs: clock.now() + 5_000 })
    await expect(third).resolves.toMatchObject({ claimId: matchClaimId('session.2') })
    expect(store.pending).toEqual([])
  })

  test('stops retrying the cancellation once the lease must have expired', async () => {
    const entry = expect(acquire()).rejects.toBe('reason')
    store.take('acquire')
    controller.abort('reason')
    await entry
    const releases = vi.spyOn(store, 'release').mockRejectedValue(unreachableFailure())
    await store.take('release').fail(unreachableFailure())
    await clock.advance(31_000)
    expect(releases.mock.calls.length).toBeGreaterThan(20)
    expectEmpty()
  })
})

describe('after a reconnect', () => {
  test('resends the request of every claim', async () => {
    void acquire()
    void coordinator.acquire({ ...CLAIM, name: 'b' }, { waitMs: 5_000 })
    await store.take('acquire').reply(waiting())
    await store.take('acquire').reply(waiting())
    coordinator.onReconnected()
    expect([store.take('acquire').args[0].name, store.take('acquire').args[0].name]).toEqual(['a', 'b'])
  })
})

describe('a change notification', () => {
  test('triggers one more request if it arrives while a request is in flight, because the reply may be stale', async () => {
    void acquire()
    const request = store.take('acquire')
    coordinator.onChanged('session.1')
    coordinator.onChanged('session.1')
    expect(store.pending).toEqual([])
    await request.reply(waiting())
    await store.take('acquire').reply(waiting())
    expect(store.pending).toEqual([])
  })

  test('is ignored if the in-flight request is granted', async () => {
    void acquire()
    const request = store.take('acquire')
    coordinator.onChanged('session.1')
    await request.reply(granted())
    expect(store.pending).toEqual([])
    expectEmpty()
  })
})

describe('close()', () => {
  test('rejects waiting and new claims with LOCK_CLOSED', async () => {
    const waiter = expect(acquire()).rejects.toMatchObject({ code: 'LOCK_CLOSED', key: 'a' })
    await store.take('acquire').reply(waiting())
    store.autoReply('release', () => ({ status: 'absent' }))
    await coordinator.close()
    await waiter
    await expect(acquire()).rejects.toMatchObject({ code: 'LOCK_CLOSED', key: 'a' })
    await coordinator.close()
    expectEmpty()
  })

  test('resolves when all requests have been canceled', async () => {
    acquire().catch(() => {})
    await store.take('acquire').reply(waiting())
    const closed = vi.fn()
    void coordinator.close().then(closed)
    await flushPromises()
    expect(closed).not.toHaveBeenCalled()
    await store.take('release').reply({ status: 'absent' })
    expect(closed).toHaveBeenCalled()
  })
})
