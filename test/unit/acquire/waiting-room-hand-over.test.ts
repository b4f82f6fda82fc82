import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { describe, expect, test, vi } from 'vitest'
import type { Claim } from '../../../src/acquire/claim.js'
import type { Tenure } from '../../../src/lease/tenure.js'
import { shownId } from '../../../src/util/claim-id.js'
import {
  clock,
  enter,
  expectEmpty,
  FIRST,
  FOREVER,
  grant,
  granted,
  handOver,
  hold,
  openWith,
  outcomes,
  room,
  store,
  waiting,
} from '../../support/acquire/room-scene.js'
import { claimId, HAND_OVER } from '../../support/store/claims.js'
import { turn } from '../../support/store/fake-store.js'

/** AcquireCoordinator: handoff between the claims of one process, and its limits. */

describe('claims for the same name', () => {
  test('share one request, regardless of their number', async () => {
    const entries = Array.from({ length: 100_000 }, () => enter())
    await store.take('acquire').reply(waiting())
    expect(store.open).toEqual([])
    expect(clock.pending).toBe(1)
    room.onGranted('session.1', grant())
    await turn()
    expect(outcomes(entries.slice(0, 2))).toEqual(['resolved', 'undecided'])
    expect(store.take('acquire').args[0].id).toBe('session.2')
    expect(store.open).toEqual([])
  })

  test('each emit one waiting event', async () => {
    const ids: unknown[] = []
    const listener = (message: unknown) => ids.push((message as { id: string }).id)
    subscribe('halocksmith:waiting', listener)
    enter()
    enter()
    await store.take('acquire').reply(waiting())
    const controller = new AbortController()
    enter({}, { ...FOREVER, signal: controller.signal })
    controller.abort()
    await clock.advance(1_900)
    await store.take('acquire').reply(waiting())
    unsubscribe('halocksmith:waiting', listener)
    expect(ids).toEqual(['session.2', 'session.1', 'session.3'].map(shownId))
  })

  test('emit a waiting event even if a handoff precedes the reply', async () => {
    const sharedGrant = await hold()
    const ids: unknown[] = []
    const listener = (message: unknown) => ids.push((message as { id: string }).id)
    subscribe('halocksmith:waiting', listener)
    enter()
    expect(await handOver(sharedGrant)).toBe(true)
    unsubscribe('halocksmith:waiting', listener)
    expect(ids).toEqual([shownId('session.2')])
  })

  test('are listed in queue order if they are queued only locally', async () => {
    enter()
    enter({ info: 'second' })
    enter({ info: 'third', priority: -1 })
    enter({ info: 'fourth' })
    enter({ name: 'b' })
    enter({ name: 'b', info: 'behind' })
    expect(room.unseated().map(({ claim }) => [claim.name, claim.info])).toEqual([
      ['a', 'second'],
      ['a', 'fourth'],
      ['a', 'third'],
      ['b', 'behind'],
    ])
  })
})

describe('handoff', () => {
  test('proceeds in FIFO order under one grant id, with increasing tokens and without a request', async () => {
    let sharedGrant = await hold()
    const entries = [enter(), enter(), enter()]
    await store.take('acquire').reply(waiting())
    const tokens = [sharedGrant.firstToken]
    for (const [i, entry] of entries.entries()) {
      expect(await handOver(sharedGrant)).toBe(true)
      expect(outcomes(entries)).toEqual(entries.map((_, k) => (k <= i ? 'resolved' : 'undecided')))
      expect(entry.value).toMatchObject({ claimId: claimId(`session.${i + 2}`), tenure: { id: 'session.1' } })
      sharedGrant = entry.value.tenure
      tokens.push(entry.value.fencingToken)
    }
    expect(tokens).toEqual([FIRST, FIRST + 990, FIRST + 1_980, FIRST + 2_970])
    // No waiter is left to reuse the queue slot, so it is canceled.
    expect(store.open).toEqual(['release'])
    expect(store.take('release').args).toEqual(['a', 'session.2', { withdraw: true }])
  })

  test('prefers the highest priority', async () => {
    const sharedGrant = await hold()
    const [low, high, higher] = [enter(), enter({ priority: 1 }), enter({ priority: 2 })]
    for (let i = 0; i < 3; i++) await store.take('acquire').reply(waiting(i + 1))
    store.answer('release', () => ({ status: 'absent' }))
    await handOver(sharedGrant)
    expect(outcomes([low, high, higher])).toEqual(['undecided', 'undecided', 'resolved'])
    await handOver(sharedGrant)
    expect(outcomes([low, high])).toEqual(['undecided', 'resolved'])
    await handOver(sharedGrant)
    expect(low.outcome).toBe('resolved')
    expectEmpty()
  })

  test('fails if no local claim waits for the name', async () => {
    const sharedGrant = await hold()
    enter({ name: 'b' })
    expect(await handOver(sharedGrant)).toBe(false)
    expect(sharedGrant.hasLaterToken).toBe(false)
  })

  test.each<[string, Partial<Claim>]>([
    ['a different ttlMs', { ttlMs: 20_000 }],
    ['a read lock', { mode: 'counted', limit: 0 }],
    ['a semaphore permit', { mode: 'counted', limit: 5 }],
  ])('fails, and does not skip the next waiter, if that waiter requests %s', async (_, overrides) => {
    const sharedGrant = await hold()
    const entries = [enter(overrides), enter()]
    await store.take('acquire').reply(waiting())
    expect(await handOver(sharedGrant)).toBe(false)
    expect(outcomes(entries)).toEqual(['undecided', 'undecided'])
  })

  test.each<[string, Partial<Claim>]>([
    ['more permits', { permits: 2 }],
    ['an exclusive lock', { mode: 'exclusive', limit: 1 }],
    ['a different ttlMs', { ttlMs: 20_000 }],
  ])('of a permit fails if the next waiter requests %s', async (_, overrides) => {
    const permit = { mode: 'counted', limit: 3 } as const
    const sharedGrant = await hold(permit)
    enter({ ...permit, ...overrides })
    expect(await handOver(sharedGrant)).toBe(false)
  })

  test('works for a lock that was obtained by a try-acquire', async () => {
    const attempt = enter({}, { waitMs: 0 })
    await store.take('acquire').reply(granted())
    const next = enter()
    await store.take('acquire').reply(waiting())
    expect(await handOver(attempt.value.tenure)).toBe(true)
    expect(next.outcome).toBe('resolved')
  })

  test('never serves a try-acquire, which the store must decide', async () => {
    const sharedGrant = await hold()
    const attempt = enter({}, { waitMs: 0 })
    expect(await handOver(sharedGrant)).toBe(false)
    await store.take('acquire').reply({ status: 'busy' })
    expect(attempt).toMatchObject({ outcome: 'resolved', value: null })
  })
})

test('each claim has its own queue slot when handoff is disabled', async () => {
  openWith({ most: 0, forMs: 50 })
  const entries = [enter(), enter(), enter()]
  for (let i = 0; i < 3; i++) await store.take('acquire').reply(waiting(i + 1))
  expect(room.unseated()).toEqual([])
  room.onGranted('session.2', grant())
  await turn()
  expect(outcomes(entries)).toEqual(['undecided', 'resolved', 'undecided'])
  expect(await handOver(entries[1]?.value.tenure)).toBe(false)
})

describe('the number of consecutive handoffs', () => {
  /** Hands the lock off once per millisecond until a handoff fails or `max` is reached. Returns the count. */
  async function countHandoffs(sharedGrant: Tenure, max = 40): Promise<number> {
    let count = 0
    while (count < max && (await handOver(sharedGrant))) count += 1
    return count
  }

  test('is unlimited while no other process waits', async () => {
    const sharedGrant = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply(waiting(1))
    expect(await countHandoffs(sharedGrant)).toBe(40)
  })

  test('is limited to 16 once the queue in the store contains another process', async () => {
    const sharedGrant = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply(waiting(2))
    expect(await countHandoffs(sharedGrant)).toBe(16)
    // The slot was passed from claim to claim, so no further request was sent.
    expect(store.open).toEqual([])
  })

  test('is limited by time under contention, because try-acquires do not count as local entries in the queue', async () => {
    const sharedGrant = await hold({ mode: 'counted', limit: 0 })
    for (let i = 0; i < 3; i++) enter({ mode: 'counted', limit: 0 })
    await store.take('acquire').reply(waiting(2))
    await clock.advance(HAND_OVER.forMs)
    expect(await handOver(sharedGrant)).toBe(false)
  })

  test('is limited to 16 if the store does not report the number of waiters', async () => {
    const sharedGrant = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply({ status: 'waiting', ticket: 5, nextEndMs: clock.now() + 60_000 })
    expect(await countHandoffs(sharedGrant)).toBe(16)
  })

  test('is limited to 16 more after a contention notification', async () => {
    const sharedGrant = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply(waiting(1))
    expect(await countHandoffs(sharedGrant, 20)).toBe(20)
    room.onOthersWait('session.2')
    expect(await countHandoffs(sharedGrant)).toBe(16)
  })

  test('stays limited after a reply that predates the contention notification, until the next reply', async () => {
    const sharedGrant = await hold()
    for (let i = 0; i < 100; i++) enter()
    const request = store.take('acquire')
    room.onOthersWait('session.2')
    expect(store.open).toEqual([])
    await request.reply(waiting(1))
    expect(await countHandoffs(sharedGrant)).toBe(16)
    room.onChanged('session.2')
    await store.take('acquire').reply(waiting(1))
    expect(await countHandoffs(sharedGrant, 20)).toBe(20)
  })

  test('is not affected by a contention notification for an unknown request id', async () => {
    const sharedGrant = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply(waiting(1))
    room.onOthersWait('session.1')
    room.onOthersWait('session.3')
    expect(await countHandoffs(sharedGrant, 30)).toBe(30)
  })

  test.each([
    [true, 16],
    [undefined, 16],
    [false, 40],
  ])('follows othersWait in the grant: %s', async (othersWait, expectedCount) => {
    const entries = Array.from({ length: 100 }, () => enter())
    await store.take('acquire').reply(granted({ othersWait }))
    expect(await countHandoffs(entries[0]?.value.tenure)).toBe(expectedCount)
  })

  test('is limited to 16 until the store replies to the request of the waiters', async () => {
    const sharedGrant = await hold()
    for (let i = 0; i < 100; i++) enter()
    expect(await countHandoffs(sharedGrant)).toBe(16)
  })

  test('is limited to 16 for two alternating claims that each get the lock before their reply arrives', async () => {
    store.answer('release', () => ({ status: 'absent' }))
    const sharedGrant = await hold()
    let count = 0
    for (; count < 40; count++) {
      const next = enter()
      const request = store.take('acquire')
      if (!(await handOver(sharedGrant))) break
      expect(next.outcome).toBe('resolved')
      await request.reply(waiting(2))
    }
    expect(count).toBe(16)
  })

  test('is limited by handOverMs', async () => {
    openWith({ most: 1_000, forMs: 5 })
    const sharedGrant = await hold()
    for (let i = 0; i < 100; i++) enter()
    await store.take('acquire').reply(waiting(2))
    expect(await countHandoffs(sharedGrant)).toBe(4)
  })

  test('is zero if handOverLimit is 0', async () => {
    openWith({ most: 0, forMs: 50 })
    const sharedGrant = await hold()
    const entry = enter()
    await store.take('acquire').reply(waiting(1))
    expect(await handOver(sharedGrant)).toBe(false)
    room.onGranted('session.2', grant())
    await turn()
    expect(entry.outcome).toBe('resolved')
  })

  test('is limited to 32 per event loop tick, with the rest deferred to the next tick', async () => {
    const sharedGrant = await hold()
    const entries = Array.from({ length: 50 }, () => enter())
    await store.take('acquire').reply(waiting(1))
    let nowMs = clock.now()
    // Advances the time without yielding to the event loop.
    vi.spyOn(clock, 'now').mockImplementation(() => nowMs)
    for (let i = 0; i < 40; i++) {
      nowMs += 0.02
      expect(room.handOver('a', sharedGrant)).toBe(true)
    }
    await Promise.resolve()
    expect(entries.filter(({ outcome }) => outcome === 'resolved')).toHaveLength(32)
    await turn()
    expect(entries.filter(({ outcome }) => outcome === 'resolved')).toHaveLength(40)
    const tokens = entries.slice(0, 40).map(({ value }) => value.fencingToken)
    expect(tokens).toEqual(tokens.toSorted((a, b) => a - b))
    expect(new Set(tokens).size).toBe(40)
  })
})
