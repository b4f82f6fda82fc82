import { beforeEach, expect, test, vi } from 'vitest'
import { AcquireCoordinator } from '../../../src/acquire/acquire-coordinator.js'
import type { Claim } from '../../../src/acquire/claim.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { getRejection } from '../../support/locksmiths.js'
import { FakeStore, flushPromises, refusedFailure, unreachableFailure } from '../../support/store/fake-store.js'
import { createContext, HANDOFF_LIMITS } from '../../support/store/lock-manager.js'

/** SubscriptionGate: requests are delayed until the subscription is ready, which here takes one event loop tick. */

const CLAIM: Claim = { name: 'a', mode: 'exclusive', permits: 1, limit: 0, ttlMs: 30_000, priority: 0, info: '' }

let clock: FakeClock
let store: FakeStore
let coordinator: AcquireCoordinator

beforeEach(() => {
  clock = new FakeClock()
  store = new FakeStore()
  coordinator = new AcquireCoordinator(createContext(store, clock), {
    handoffLimits: HANDOFF_LIMITS,
    notifications: { isReady: false, ready: flushPromises },
  })
})

test('never sends a try-acquire that is aborted while subscribing, and leaves no state', async () => {
  const controller = new AbortController()
  const failing = getRejection(coordinator.acquire(CLAIM, { waitMs: 0, signal: controller.signal }))
  controller.abort()
  await flushPromises()
  expect(await failing).toMatchObject({ name: 'AbortError' })
  expect([store.pending, coordinator.isIdle, clock.pending]).toEqual([[], true, 0])
})

test('cancels a failed try-acquire that is aborted while its retry awaits the subscription', async () => {
  const reader: Claim = { ...CLAIM, mode: 'counted' }
  const controller = new AbortController()
  const first = coordinator.acquire(reader, { waitMs: Number.POSITIVE_INFINITY })
  const second = getRejection(coordinator.acquire(reader, { waitMs: Number.POSITIVE_INFINITY, signal: controller.signal }))
  await flushPromises()
  const [firstRequest, secondRequest] = [store.take('acquire'), store.take('acquire')]
  expect(secondRequest.args[0]).toMatchObject({ id: 'session.2', queue: false })
  await secondRequest.fail(unreachableFailure())
  coordinator.onReconnected()
  controller.abort()
  await firstRequest.reply({ status: 'granted', fencingToken: 7, validUntilMs: clock.now() + 30_000 })
  await Promise.all([first, second])
  // The failed request is in doubt, so it is canceled twice.
  for (const cancellation of [store.take('release'), store.take('release')]) {
    expect(cancellation.args).toEqual(['a', 'session.2', { withdraw: true }])
    await cancellation.reply({ status: 'absent' })
  }
  expect([store.pending, coordinator.isIdle]).toEqual([[], true])
})

test('fails only the affected request when the store throws synchronously', async () => {
  vi.spyOn(store, 'acquire').mockImplementationOnce(() => {
    throw refusedFailure()
  })
  const failing = getRejection(coordinator.acquire(CLAIM, { waitMs: 0 }))
  const second = coordinator.acquire(CLAIM, { waitMs: 0 })
  await flushPromises()
  await store.take('release').reply({ status: 'absent' })
  await store.take('acquire').reply({ status: 'granted', fencingToken: 7, validUntilMs: clock.now() + 30_000 })
  expect(await failing).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await second).toMatchObject({ fencingToken: 7 })
})
