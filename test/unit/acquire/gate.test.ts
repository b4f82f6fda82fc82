import { beforeEach, expect, test, vi } from 'vitest'
import type { Claim } from '../../../src/acquire/claim.js'
import { WaitingRoom } from '../../../src/acquire/waiting-room.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { errorOf } from '../../support/locksmiths.js'
import { HAND_OVER } from '../../support/store/claims.js'
import { FakeStore, refused, turn } from '../../support/store/fake-store.js'

/** Requests that wait for messages, which arrive in the next turn. */

const CLAIM: Claim = { name: 'a', mode: 'exclusive', permits: 1, limit: 0, ttlMs: 30_000, priority: 0, info: '' }

let clock: FakeClock
let store: FakeStore
let room: WaitingRoom

beforeEach(() => {
  clock = new FakeClock()
  store = new FakeStore()
  room = new WaitingRoom(store, 'session', clock, HAND_OVER, { isReady: false, ready: turn })
})

test('a single attempt that is aborted meanwhile is never sent, and leaves nothing behind', async () => {
  const controller = new AbortController()
  const failing = errorOf(room.enter(CLAIM, { waitMs: 0, signal: controller.signal }))
  controller.abort()
  await turn()
  expect(await failing).toMatchObject({ name: 'AbortError' })
  expect([store.open, room.isIdle, clock.pending]).toEqual([[], true, 0])
})

test('a request fails if the store throws, and the others are sent all the same', async () => {
  vi.spyOn(store, 'acquire').mockImplementationOnce(() => {
    throw refused()
  })
  const failing = errorOf(room.enter(CLAIM, { waitMs: 0 }))
  const second = room.enter(CLAIM, { waitMs: 0 })
  await turn()
  await store.take('release').reply({ status: 'absent' })
  await store.take('acquire').reply({ status: 'granted', fencingToken: 7, validUntilMs: clock.now() + 30_000 })
  expect(await failing).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await second).toMatchObject({ fencingToken: 7 })
})
