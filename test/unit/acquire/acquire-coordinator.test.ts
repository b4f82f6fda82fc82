import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { AcquireCoordinator } from '../../../src/acquire/acquire-coordinator.js'
import type { Claim, WaitOptions } from '../../../src/acquire/claim.js'
import type { NotificationSource } from '../../../src/acquire/subscription-gate.js'
import { WaitQueue } from '../../../src/acquire/wait-queue.js'
import { ContentionFailure, StoreFailure } from '../../../src/store/store.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { toPublicId } from '../../../src/util/claim-id.js'
import { collectEvents } from '../../support/locksmiths.js'
import { FakeStore, flushPromises, refusedFailure, unreachableFailure } from '../../support/store/fake-store.js'
import { createContext, HANDOFF_LIMITS, matchClaimId } from '../../support/store/lock-manager.js'

const CLAIM: Claim = { name: 'a', mode: 'exclusive', permits: 1, limit: 0, ttlMs: 30_000, priority: 0, info: '' }
const FOREVER: WaitOptions = { waitMs: Number.POSITIVE_INFINITY }
const NO_WAIT: WaitOptions = { waitMs: 0 }

let clock: FakeClock
let store: FakeStore
let coordinator: AcquireCoordinator
let subscribing: Promise<void> | undefined
const subscription: NotificationSource = {
  get isReady() {
    return subscribing === undefined
  },
  ready: () => subscribing,
}

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  clock = new FakeClock()
  store = new FakeStore()
  subscribing = undefined
  coordinator = new AcquireCoordinator(createContext(store, clock), { handoffLimits: HANDOFF_LIMITS, notifications: subscription })
})

afterEach(() => {
  vi.restoreAllMocks()
})

const granted = (validForMs = 30_000) => ({ status: 'granted' as const, fencingToken: 7, validUntilMs: clock.now() + validForMs })
const waiting = (endsInMs = 60_000, ticket = 5) => ({ status: 'waiting' as const, ticket, nextEndMs: clock.now() + endsInMs })

/** Starts a claim and returns an object that tracks how its promise settles. */
function acquire(waitOptions: WaitOptions, claim: Partial<Claim> = {}) {
  const state = { outcome: 'undecided' as 'undecided' | 'resolved' | 'rejected', value: undefined as any }
  coordinator.acquire({ ...CLAIM, ...claim }, waitOptions).then(
    (value) => Object.assign(state, { outcome: 'resolved', value }),
    (value) => Object.assign(state, { outcome: 'rejected', value }),
  )
  return state
}

/** Creates a claim that is queued in the store. */
async function enqueue(waitOptions: WaitOptions = FOREVER, claim: Partial<Claim> = {}) {
  const entry = acquire(waitOptions, claim)
  const request = store.take('acquire')
  await request.reply(waiting())
  return Object.assign(entry, { id: request.args[0].id })
}

/** Asserts that the coordinator has no claims and no timers left. */
function expectEmpty(): void {
  expect([coordinator.isIdle, clock.pending]).toEqual([true, 0])
}

test('does not warn of an outage when the store replies but some request is always in flight', async () => {
  store.hasAnswered = false
  const warnings = await collectEvents('halocksmith:warning', async () => {
    for (let i = 0; i < 50; i++) {
      acquire(FOREVER, { name: `name-${i}` })
      await clock.advance(100)
      acquire(FOREVER, { name: `next-${i}` })
      await store.take('acquire').reply(granted())
      store.hasAnswered = true
      const next = store.take('acquire')
      await clock.advance(100)
      await next.reply(granted())
    }
  })
  expect(warnings).toEqual([])
})

describe('a claim', () => {
  test('is sent with a unique id and all of its parameters', () => {
    acquire(FOREVER)
    acquire(NO_WAIT)
    expect(store.take('acquire').args).toEqual([{ ...CLAIM, id: 'session.1', ticket: 0, queue: true }])
    expect(store.take('acquire').args).toEqual([{ ...CLAIM, id: 'session.2', ticket: 0, queue: false }])
  })

  test('resolves when the first reply grants the lock', async () => {
    const entry = acquire(FOREVER)
    await store.take('acquire').reply(granted())
    expect(entry.value).toMatchObject({
      claimId: matchClaimId('session.1'),
      fencingToken: 7,
      sharedGrant: { id: 'session.1', firstToken: 7, isUnconfirmed: false, inDoubt: false },
    })
    expectEmpty()
  })

  test('needs no wait queue and no timer when uncontended', async () => {
    const addToQueue = vi.spyOn(WaitQueue.prototype, 'add')
    const entries = [acquire(FOREVER), acquire(FOREVER, { name: 'b' })]
    expect(clock.pending).toBe(0)
    for (const _ of entries) await store.take('acquire').reply(granted())
    expect(entries.map(({ outcome }) => outcome)).toEqual(['resolved', 'resolved'])
    expect(addToQueue).not.toHaveBeenCalled()
    expectEmpty()
  })

  test('waits for the grant notification', async () => {
    const entry = await enqueue()
    await clock.advance(500)
    expect(entry.outcome).toBe('undecided')
    const validUntilMs = clock.now() + store.claimWindowMs
    coordinator.onGranted(entry.id, { fencingToken: 9, validUntilMs })
    await flushPromises()
    expect([String(entry.value.claimId), entry.value.fencingToken]).toEqual([entry.id, 9])
    expect(entry.value.sharedGrant).toMatchObject({ id: entry.id, validUntilMs, isUnconfirmed: true, inDoubt: false })
    expectEmpty()
  })

  test('emits one waiting event', async () => {
    const events: unknown[] = []
    const listener = (message: unknown) => events.push(message)
    subscribe('halocksmith:waiting', listener)
    const { id } = await enqueue()
    await clock.advance(1_900)
    await store.take('acquire').reply(waiting())
    unsubscribe('halocksmith:waiting', listener)
    expect(events).toEqual([{ name: 'a', id: toPublicId(id) }])
  })

  test('emits a waiting event even if the grant notification precedes the waiting reply', async () => {
    const events: unknown[] = []
    const listener = (message: unknown) => events.push(message)
    subscribe('halocksmith:waiting', listener)
    const entry = acquire(FOREVER)
    const request = store.take('acquire')
    coordinator.onGranted(request.args[0].id, { fencingToken: 9, validUntilMs: clock.now() + store.claimWindowMs })
    await request.reply(waiting())
    unsubscribe('halocksmith:waiting', listener)
    expect(entry.value).toMatchObject({ fencingToken: 9 })
    expect(events).toEqual([{ name: 'a', id: toPublicId(request.args[0].id) }])
    expectEmpty()
  })

  test('polls with its ticket, periodically and when the lease of the holder expires', async () => {
    const entry = acquire(FOREVER)
    await store.take('acquire').reply(waiting(500, 77))
    await clock.advance(511)
    const poll = store.take('acquire')
    expect(poll.args[0]).toMatchObject({ id: 'session.1', ticket: 77 })
    await poll.reply(waiting())
    await clock.advance(1_289)
    await store.take('acquire').reply(granted())
    expect(entry.value).toMatchObject({ sharedGrant: { isUnconfirmed: false } })
    expectEmpty()
  })

  test('polls more often with a short ttlMs, because a waiter ahead of it may crash with an equally short lease', async () => {
    acquire(FOREVER, { ttlMs: 1_000 })
    await store.take('acquire').reply(waiting())
    await clock.advance(449)
    expect(store.pending).toEqual([])
    await clock.advance(1)
    expect(store.pending).toEqual(['acquire'])
  })

  test('has at most one request in flight', async () => {
    const { id } = await enqueue()
    coordinator.onChanged(id)
    coordinator.onChanged(id)
    coordinator.onReconnected()
    expect(store.pending).toEqual(['acquire'])
  })

  test('is not sent until the session is subscribed to grant notifications', async () => {
    let confirmSubscription = () => {}
    subscribing = new Promise((resolve) => (confirmSubscription = resolve))
    acquire(FOREVER)
    await flushPromises()
    expect(store.pending).toEqual([])
    confirmSubscription()
    await flushPromises()
    expect(store.pending).toEqual(['acquire'])
  })

  test('rejects with LOCK_CONFLICT and reports both limits if they differ', async () => {
    const entry = acquire(FOREVER, { mode: 'counted', limit: 3 })
    await store.take('acquire').reply({ status: 'conflict', limit: 0 })
    expect(entry.value).toMatchObject({ code: 'LOCK_CONFLICT', key: 'a' })
    expect(entry.value.message).toBe(
      'Failed to acquire lock "a": it is in use as a read lock, but was requested with the limit 3. Use a different lock name',
    )
    expectEmpty()
  })

  test('rejects with LOCK_CONFLICT if the key holds foreign data', async () => {
    const entry = acquire(FOREVER)
    await store.take('acquire').fail(new StoreFailure('conflict', 'p:{a} holds data of another type'))
    expect(entry.value).toMatchObject({ code: 'LOCK_CONFLICT', key: 'a', message: 'p:{a} holds data of another type' })
    expectEmpty()
    expect(store.pending).toEqual([])
  })
})

describe('a try-acquire', () => {
  test('resolves to null and leaves no state if the lock is busy', async () => {
    const entry = acquire(NO_WAIT)
    await store.take('acquire').reply({ status: 'busy' })
    expect(entry).toMatchObject({ outcome: 'resolved', value: null })
    expect(store.pending).toEqual([])
    expectEmpty()
  })

  test('rejects and is canceled if it gets no reply', async () => {
    const entry = acquire(NO_WAIT)
    await store.take('acquire').fail(unreachableFailure())
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'a', cause: { kind: 'unreachable' } })
    expect(entry.value.message).toBe('Failed to acquire lock "a": no connection')
    // The first cancellation may find a grant. Only one that finds nothing leaves the tombstone that blocks a late request.
    for (let i = 0; i < 2; i++) {
      const release = store.take('release')
      expect(release.args).toEqual(['a', 'session.1', { withdraw: true }])
      await release.reply({ status: 'absent' })
    }
    expectEmpty()
  })

  test('is canceled and leaves no state if its request fails after it was aborted', async () => {
    const controller = new AbortController()
    acquire({ ...NO_WAIT, signal: controller.signal })
    const request = store.take('acquire')
    controller.abort()
    await flushPromises()
    expect(store.pending).toEqual([])
    await request.fail(unreachableFailure())
    for (let i = 0; i < 2; i++) {
      const release = store.take('release')
      expect(release.args).toEqual(['a', 'session.1', { withdraw: true }])
      await release.reply({ status: 'absent' })
    }
    expect(coordinator.isIdle).toBe(true)
    expectEmpty()
  })

  test('is not canceled if it was never sent', async () => {
    subscribing = Promise.reject(unreachableFailure())
    const entry = acquire(NO_WAIT)
    await flushPromises()
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(store.pending).toEqual([])
    expectEmpty()
  })
})

describe('the waitMs timeout', () => {
  test('resolves to null and cancels the request if the lock is busy', async () => {
    const entry = await enqueue({ waitMs: 1_500 })
    await clock.advance(1_499)
    expect(entry.outcome).toBe('undecided')
    await clock.advance(1)
    expect(entry).toMatchObject({ outcome: 'resolved', value: null })
    await store.take('release').reply({ status: 'absent' })
    expectEmpty()
  })

  test('is cleared when the claim is granted', async () => {
    const entry = await enqueue({ waitMs: 1_500 })
    coordinator.onGranted(entry.id, { fencingToken: 9, validUntilMs: clock.now() + 5_000 })
    await flushPromises()
    expect(entry.outcome).toBe('resolved')
    expectEmpty()
  })

  test('rejects with LOCK_UNAVAILABLE and the cause if the store is unreachable', async () => {
    const entry = acquire({ waitMs: 150 })
    await store.take('acquire').fail(unreachableFailure('connect ECONNREFUSED'))
    await clock.advance(100)
    await store.take('acquire').fail(unreachableFailure('connect ECONNREFUSED'))
    await clock.advance(50)
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: { message: 'connect ECONNREFUSED' } })
  })

  test('rejects with LOCK_UNAVAILABLE after a disconnect, unless a reply has arrived since', async () => {
    const [disconnected, recovered] = [await enqueue({ waitMs: 1_000 }), await enqueue({ waitMs: 1_000 }, { name: 'b' })]
    coordinator.onDisconnected(new Error('reset'))
    coordinator.onChanged(recovered.id)
    await store.take('acquire').reply(waiting())
    await clock.advance(1_000)
    expect(disconnected.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('reset') })
    expect(recovered).toMatchObject({ outcome: 'resolved', value: null })
  })

  test.each([
    ['accepts a reply that was unread because the process stalled', 100, { outcome: 'resolved', value: null }],
    [
      'ignores a reply that arrives after the deadline',
      0,
      { outcome: 'rejected', value: expect.objectContaining({ code: 'LOCK_UNAVAILABLE' }) },
    ],
  ])('%s', async (_, lateMs, expected) => {
    let stalledMs = 0
    const stallingClock = { now: () => clock.now() + stalledMs, after: clock.after.bind(clock) }
    coordinator = new AcquireCoordinator(createContext(store, stallingClock), {
      handoffLimits: HANDOFF_LIMITS,
      notifications: subscription,
    })
    const entry = acquire({ waitMs: 300 })
    const request = store.take('acquire')
    stalledMs = lateMs
    // Both are due at the same time. As in the event loop, the timer fires before pending I/O is read.
    clock.after(300, () => void request.reply(waiting()))
    await clock.advance(300)
    expect(entry).toMatchObject(expected)
  })

  test('is extended to 250 ms for the first reply', async () => {
    const entry = acquire({ waitMs: 50 })
    await clock.advance(249)
    expect(entry.outcome).toBe('undecided')
    await clock.advance(1)
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('no response') })
  })

  test('is extended by two seconds for a first reply that the store fetches in parts', async () => {
    const entry = acquire({ waitMs: 500 })
    await clock.advance(300)
    Object.assign(store, { lastPartialReplyAtMs: clock.now() })
    await clock.advance(2_199)
    expect(entry.outcome).toBe('undecided')
    await clock.advance(1)
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  })

  test('is extended by a partial reply only until the lock turns out to be busy', async () => {
    const entry = acquire({ waitMs: 500 })
    await clock.advance(300)
    Object.assign(store, { lastPartialReplyAtMs: clock.now() })
    await clock.advance(300)
    await store.take('acquire').reply(waiting())
    await clock.advance(25)
    expect(entry).toMatchObject({ outcome: 'resolved', value: null })
  })

  test('is not doubled by a partial reply if it ends just before the first 250 ms', async () => {
    const entry = acquire({ waitMs: 240 })
    await clock.advance(100)
    Object.assign(store, { lastPartialReplyAtMs: clock.now() })
    await clock.advance(145)
    await store.take('acquire').reply(waiting())
    await clock.advance(5)
    expect(entry).toMatchObject({ outcome: 'resolved', value: null })
  })

  test('is not extended by a partial reply from before the request', async () => {
    Object.assign(store, { lastPartialReplyAtMs: clock.now() })
    const entry = acquire({ waitMs: 500 })
    await clock.advance(500)
    expect(entry.outcome).toBe('rejected')
  })

  test('is not extended by a partial reply if the lock is known to be busy', async () => {
    const entry = acquire({ waitMs: 500 })
    await store.take('acquire').reply(waiting())
    await clock.advance(300)
    Object.assign(store, { lastPartialReplyAtMs: clock.now() })
    await clock.advance(200)
    expect(entry).toMatchObject({ outcome: 'resolved', value: null })
  })

  test.each([
    ['is responding to other requests', 2_500, 'resolved'],
    ['has stopped responding', 1_500, 'rejected'],
  ])('without a reply, depends on whether the store %s', async (_, repliedAfterMs, outcome) => {
    const entry = acquire({ waitMs: 3_000 })
    await clock.advance(repliedAfterMs)
    Object.assign(store, { lastReplyAtMs: clock.now() })
    await clock.advance(3_000 - repliedAfterMs)
    expect(entry.outcome).toBe(outcome)
  })

  test('does not report contention in the store as an outage', async () => {
    const [single, waiting] = [acquire({ waitMs: 0 }), acquire({ waitMs: 3_000 })]
    for (const request of [store.take('acquire'), store.take('acquire')]) await request.fail(new ContentionFailure('too many conflicts'))
    await clock.advance(3_000)
    expect(single.value).toMatchObject({ code: 'LOCK_TIMEOUT', message: expect.stringContaining('too many conflicts') })
    expect(waiting).toMatchObject({ outcome: 'resolved', value: null })
  })

  test.each([
    [5, 25],
    [50, 50],
  ])('of %d ms fires at most %d ms after the first reply from the store', async (waitMs, withinMs) => {
    store.hasAnswered = false
    const entry = acquire({ waitMs })
    await clock.advance(150)
    store.hasAnswered = true
    await store.take('acquire').reply(waiting())
    expect(entry.outcome).toBe('undecided')
    await clock.advance(withinMs)
    expect(entry).toMatchObject({ outcome: 'resolved', value: null })
  })

  test('is not extended if the initial connection has failed', async () => {
    store.hasAnswered = false
    const entry = acquire({ waitMs: 50 })
    await store.take('acquire').fail(unreachableFailure())
    await clock.advance(50)
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  })

  test('can be as long as a year', async () => {
    const entry = await enqueue({ waitMs: 365 * 24 * 3_600_000 })
    expect(entry.outcome).toBe('undecided')
    expect(clock.pending).toBe(2)
  })
})

describe('a failed request', () => {
  test('is retried with exponential backoff from 100 ms up to the poll interval', async () => {
    const entry = acquire(FOREVER)
    for (const delayMs of [100, 200, 400, 800, 1_600, 2_000, 2_000]) {
      await store.take('acquire').fail(unreachableFailure())
      // Delays of a second or more are rounded down to a multiple of 50 ms.
      const dueMs = clock.now() + delayMs * 0.9
      const atMs = delayMs < 1_000 ? dueMs : dueMs - (dueMs % 50)
      await clock.advance(atMs - clock.now() - 1)
      expect(store.pending).toEqual([])
      await clock.advance(1)
    }
    await store.take('acquire').reply(granted())
    expect(entry.value).toMatchObject({ sharedGrant: { inDoubt: true } })
  })

  test('rejects the claim immediately and is canceled if the error is permanent', async () => {
    const entry = acquire(FOREVER)
    await store.take('acquire').fail(refusedFailure())
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: { kind: 'refused' } })
    expect(store.pending).toEqual(['release'])
    await store.take('release').fail(refusedFailure())
    expectEmpty()
  })

  test('rejects the claim immediately if the error is unexpected', async () => {
    const entry = acquire(FOREVER)
    await store.take('acquire').fail('a plain string')
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('a plain string') })
  })

  test('rejects the claim if the store reports the request as canceled', async () => {
    const entry = acquire(FOREVER)
    await store.take('acquire').reply({ status: 'withdrawn' })
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('canceled') })
    expectEmpty()
  })
})

describe('a request that becomes in doubt after a notification granted its claim', () => {
  async function grantBeforeReply() {
    const entry = acquire(FOREVER)
    const request = store.take('acquire')
    coordinator.onGranted(request.args[0].id, { fencingToken: 9, validUntilMs: clock.now() + 5_000 })
    await flushPromises()
    return { sharedGrant: entry.value.sharedGrant, request }
  }

  test('is canceled later, by the release of the lock', async () => {
    const { sharedGrant, request } = await grantBeforeReply()
    await request.fail(unreachableFailure())
    expect(sharedGrant.inDoubt).toBe(true)
    expect(store.pending).toEqual([])
  })

  test('is canceled immediately if the lock has already been released', async () => {
    const { sharedGrant, request } = await grantBeforeReply()
    sharedGrant.finish()
    await request.fail(unreachableFailure())
    expect([store.take('release').args[2], store.take('release').args[2]]).toEqual([{ withdraw: true }, { withdraw: true }])
  })
})
