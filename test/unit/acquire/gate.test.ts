import { beforeEach, expect, test, vi } from 'vitest'
import type { Claim } from '../../../src/acquire/claim.js'
import { WaitingRoom } from '../../../src/acquire/waiting-room.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { errorOf } from '../../support/locksmiths.js'
import { HAND_OVER } from '../../support/store/claims.js'
import { FakeStore, refused, turn } from '../../support/store/fake-store.js'

/** SubscriptionGate: requests are delayed until the subscription is ready, which here takes one event loop tick. */

const CLAIM: Claim = { name: 'a', mode: 'exclusive', permits: 1, limit: 0, ttlMs: 30_000, priority: 0, info: '' }

let clock: FakeClock
let store: FakeStore
let coordinator: WaitingRoom

beforeEach(() => {
  clock = new FakeClock()
  store = new FakeStore()
  coordinator = new WaitingRoom(store, 'session', clock, HAND_OVER, { isReady: false, ready: turn })
})

test('never sends a try-acquire that is aborted while subscribing, and leaves no state', async () => {
  const controller = new AbortController()
  const failing = errorOf(coordinator.enter(CLAIM, { waitMs: 0, signal: controller.signal }))
  controller.abort()
  await turn()
  expect(await failing).toMatchObject({ name: 'AbortError' })
  expect([store.open, coordinator.isIdle, clock.pending]).toEqual([[], true, 0])
})

test('fails only the affected request when the store throws synchronously', async () => {
  vi.spyOn(store, 'acquire').mockImplementationOnce(() => {
    throw refused()
  })
  const failing = errorOf(coordinator.enter(CLAIM, { waitMs: 0 }))
  const second = coordinator.enter(CLAIM, { waitMs: 0 })
  await turn()
  await store.take('release').reply({ status: 'absent' })
  await store.take('acquire').reply({ status: 'granted', fencingToken: 7, validUntilMs: clock.now() + 30_000 })
  expect(await failing).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await second).toMatchObject({ fencingToken: 7 })
})
