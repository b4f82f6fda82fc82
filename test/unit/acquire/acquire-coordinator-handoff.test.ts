import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { describe, expect, test, vi } from 'vitest'
import type { Claim } from '../../../src/acquire/claim.js'
import type { SharedGrant } from '../../../src/lease/shared-grant.js'
import { toPublicId } from '../../../src/util/claim-id.js'
import {
  acquireGrant,
  clock,
  coordinator,
  createGrant,
  expectIdle,
  FIRST_TOKEN,
  getOutcomes,
  grantedReply,
  handOff,
  setHandoffLimits,
  startClaim,
  store,
  WAIT_FOREVER,
  waitingReply,
} from '../../support/acquire/coordinator-fixture.js'
import { flushPromises } from '../../support/store/fake-store.js'
import { HANDOFF_LIMITS, matchClaimId } from '../../support/store/lock-manager.js'

/** AcquireCoordinator: handoff between the claims of one process, and its limits. */

describe('claims for the same name', () => {
  test('share one request, regardless of their number', async () => {
    const entries = Array.from({ length: 100_000 }, () => startClaim())
    await store.take('acquire').reply(waitingReply())
    expect(store.pending).toEqual([])
    expect(clock.pending).toBe(1)
    coordinator.onGranted('session.1', createGrant())
    await flushPromises()
    expect(getOutcomes(entries.slice(0, 2))).toEqual(['resolved', 'undecided'])
    expect(store.take('acquire').args[0].id).toBe('session.2')
    expect(store.pending).toEqual([])
  })

  test('each emit one waiting event', async () => {
    const ids: unknown[] = []
    const listener = (message: unknown) => ids.push((message as { id: string }).id)
    subscribe('halocksmith:waiting', listener)
    startClaim()
    startClaim()
    await store.take('acquire').reply(waitingReply())
    const controller = new AbortController()
    startClaim({}, { ...WAIT_FOREVER, signal: controller.signal })
    controller.abort()
    await clock.advance(1_900)
    await store.take('acquire').reply(waitingReply())
    unsubscribe('halocksmith:waiting', listener)
    expect(ids).toEqual(['session.2', 'session.1', 'session.3'].map(toPublicId))
  })

  test('emit a waiting event even if a handoff precedes the reply', async () => {
    const sharedGrant = await acquireGrant()
    const ids: unknown[] = []
    const listener = (message: unknown) => ids.push((message as { id: string }).id)
    subscribe('halocksmith:waiting', listener)
    startClaim()
    expect(await handOff(sharedGrant)).toBe(true)
    unsubscribe('halocksmith:waiting', listener)
    expect(ids).toEqual([toPublicId('session.2')])
  })

  test('are listed in queue order if they are queued only locally', async () => {
    startClaim()
    startClaim({ info: 'second' })
    startClaim({ info: 'third', priority: -1 })
    startClaim({ info: 'fourth' })
    startClaim({ name: 'b' })
    startClaim({ name: 'b', info: 'behind' })
    expect(coordinator.getLocalOnlyClaims().map(({ claim }) => [claim.name, claim.info])).toEqual([
      ['a', 'second'],
      ['a', 'fourth'],
      ['a', 'third'],
      ['b', 'behind'],
    ])
  })
})

describe('handoff', () => {
  test('proceeds in FIFO order under one grant id, with increasing tokens and without a request', async () => {
    let sharedGrant = await acquireGrant()
    const entries = [startClaim(), startClaim(), startClaim()]
    await store.take('acquire').reply(waitingReply())
    const tokens = [sharedGrant.firstToken]
    for (const [i, entry] of entries.entries()) {
      expect(await handOff(sharedGrant)).toBe(true)
      expect(getOutcomes(entries)).toEqual(entries.map((_, k) => (k <= i ? 'resolved' : 'undecided')))
      expect(entry.value).toMatchObject({ claimId: matchClaimId(`session.${i + 2}`), sharedGrant: { id: 'session.1' } })
      sharedGrant = entry.value.sharedGrant
      tokens.push(entry.value.fencingToken)
    }
    expect(tokens).toEqual([FIRST_TOKEN, FIRST_TOKEN + 1, FIRST_TOKEN + 2, FIRST_TOKEN + 3])
    // No waiter is left to reuse the queue slot, so it is canceled.
    expect(store.pending).toEqual(['release'])
    expect(store.take('release').args).toEqual(['a', 'session.2', { withdraw: true }])
  })

  test('prefers the highest priority', async () => {
    const sharedGrant = await acquireGrant()
    const [low, high, higher] = [startClaim(), startClaim({ priority: 1 }), startClaim({ priority: 2 })]
    for (let i = 0; i < 3; i++) await store.take('acquire').reply(waitingReply(i + 1))
    store.autoReply('release', () => ({ status: 'absent' }))
    await handOff(sharedGrant)
    expect(getOutcomes([low, high, higher])).toEqual(['undecided', 'undecided', 'resolved'])
    await handOff(sharedGrant)
    expect(getOutcomes([low, high])).toEqual(['undecided', 'resolved'])
    await handOff(sharedGrant)
    expect(low.outcome).toBe('resolved')
    expectIdle()
  })

  test('fails if no local claim waits for the name', async () => {
    const sharedGrant = await acquireGrant()
    startClaim({ name: 'b' })
    expect(await handOff(sharedGrant)).toBe(false)
    expect(sharedGrant.hasUnreportedToken).toBe(false)
  })

  test.each<[string, Partial<Claim>]>([
    ['a different ttlMs', { ttlMs: 20_000 }],
    ['a read lock', { mode: 'counted', limit: 0 }],
    ['a semaphore permit', { mode: 'counted', limit: 5 }],
  ])('fails, and does not skip the next waiter, if that waiter requests %s', async (_, overrides) => {
    const sharedGrant = await acquireGrant()
    const entries = [startClaim(overrides), startClaim()]
    await store.take('acquire').reply(waitingReply())
    expect(await handOff(sharedGrant)).toBe(false)
    expect(getOutcomes(entries)).toEqual(['undecided', 'undecided'])
  })

  test.each<[string, Partial<Claim>]>([
    ['more permits', { permits: 2 }],
    ['an exclusive lock', { mode: 'exclusive', limit: 1 }],
    ['a different ttlMs', { ttlMs: 20_000 }],
  ])('of a permit fails if the next waiter requests %s', async (_, overrides) => {
    const permit = { mode: 'counted', limit: 3 } as const
    const sharedGrant = await acquireGrant(permit)
    startClaim({ ...permit, ...overrides })
    expect(await handOff(sharedGrant)).toBe(false)
  })

  test('works for a lock that was obtained by a try-acquire', async () => {
    const attempt = startClaim({}, { waitMs: 0 })
    await store.take('acquire').reply(grantedReply())
    const next = startClaim()
    await store.take('acquire').reply(waitingReply())
    expect(await handOff(attempt.value.sharedGrant)).toBe(true)
    expect(next.outcome).toBe('resolved')
  })

  test('never serves a try-acquire, which the store must decide', async () => {
    const sharedGrant = await acquireGrant()
    const attempt = startClaim({}, { waitMs: 0 })
    expect(await handOff(sharedGrant)).toBe(false)
    await store.take('acquire').reply({ status: 'busy' })
    expect(attempt).toMatchObject({ outcome: 'resolved', value: null })
  })
})

test('each claim has its own queue slot when handoff is disabled', async () => {
  setHandoffLimits({ maxCount: 0, maxDurationMs: 50 })
  const entries = [startClaim(), startClaim(), startClaim()]
  for (let i = 0; i < 3; i++) await store.take('acquire').reply(waitingReply(i + 1))
  expect(coordinator.getLocalOnlyClaims()).toEqual([])
  coordinator.onGranted('session.2', createGrant())
  await flushPromises()
  expect(getOutcomes(entries)).toEqual(['undecided', 'resolved', 'undecided'])
  expect(await handOff(entries[1]?.value.sharedGrant)).toBe(false)
})

describe('the number of consecutive handoffs', () => {
  /** Hands the lock off once per millisecond until a handoff fails or `max` is reached. Returns the count. */
  async function countHandoffs(sharedGrant: SharedGrant, max = 40): Promise<number> {
    let count = 0
    while (count < max && (await handOff(sharedGrant))) count += 1
    return count
  }

  test('is unlimited while no other process waits', async () => {
    const sharedGrant = await acquireGrant()
    for (let i = 0; i < 100; i++) startClaim()
    await store.take('acquire').reply(waitingReply(1))
    expect(await countHandoffs(sharedGrant)).toBe(40)
  })

  test('is limited to 16 once the queue in the store contains another process', async () => {
    const sharedGrant = await acquireGrant()
    for (let i = 0; i < 100; i++) startClaim()
    await store.take('acquire').reply(waitingReply(2))
    expect(await countHandoffs(sharedGrant)).toBe(16)
    // The slot was passed from claim to claim, so no further request was sent.
    expect(store.pending).toEqual([])
  })

  test('is limited by time under contention, because try-acquires do not count as local entries in the queue', async () => {
    const sharedGrant = await acquireGrant({ mode: 'counted', limit: 0 })
    for (let i = 0; i < 3; i++) startClaim({ mode: 'counted', limit: 0 })
    await store.take('acquire').reply(waitingReply(2))
    await clock.advance(HANDOFF_LIMITS.maxDurationMs)
    expect(await handOff(sharedGrant)).toBe(false)
  })

  test('is limited to 16 if the store does not report the number of waiters', async () => {
    const sharedGrant = await acquireGrant()
    for (let i = 0; i < 100; i++) startClaim()
    await store.take('acquire').reply({ status: 'waiting', ticket: 5, nextEndMs: clock.now() + 60_000 })
    expect(await countHandoffs(sharedGrant)).toBe(16)
  })

  test('is limited to 16 more after a contention notification', async () => {
    const sharedGrant = await acquireGrant()
    for (let i = 0; i < 100; i++) startClaim()
    await store.take('acquire').reply(waitingReply(1))
    expect(await countHandoffs(sharedGrant, 20)).toBe(20)
    coordinator.onContended('session.2')
    expect(await countHandoffs(sharedGrant)).toBe(16)
  })

  test('stays limited after a reply that predates the contention notification, until the next reply', async () => {
    const sharedGrant = await acquireGrant()
    for (let i = 0; i < 100; i++) startClaim()
    const request = store.take('acquire')
    coordinator.onContended('session.2')
    expect(store.pending).toEqual([])
    await request.reply(waitingReply(1))
    expect(await countHandoffs(sharedGrant)).toBe(16)
    coordinator.onChanged('session.2')
    await store.take('acquire').reply(waitingReply(1))
    expect(await countHandoffs(sharedGrant, 20)).toBe(20)
  })

  test('is not affected by a contention notification for an unknown request id', async () => {
    const sharedGrant = await acquireGrant()
    for (let i = 0; i < 100; i++) startClaim()
    await store.take('acquire').reply(waitingReply(1))
    coordinator.onContended('session.1')
    coordinator.onContended('session.3')
    expect(await countHandoffs(sharedGrant, 30)).toBe(30)
  })

  test.each([
    [true, 16],
    [undefined, 16],
    [false, 40],
  ])('follows othersWait in the grant: %s', async (othersWait, expectedCount) => {
    const entries = Array.from({ length: 100 }, () => startClaim())
    await store.take('acquire').reply(grantedReply({ othersWait }))
    expect(await countHandoffs(entries[0]?.value.sharedGrant)).toBe(expectedCount)
  })

  test('is limited to 16 until the store replies to the request of the waiters', async () => {
    const sharedGrant = await acquireGrant()
    for (let i = 0; i < 100; i++) startClaim()
    expect(await countHandoffs(sharedGrant)).toBe(16)
  })

  test('is limited to 16 for two alternating claims that each get the lock before their reply arrives', async () => {
    store.autoReply('release', () => ({ status: 'absent' }))
    const sharedGrant = await acquireGrant()
    let count = 0
    for (; count < 40; count++) {
      const next = startClaim()
      const request = store.take('acquire')
      if (!(await handOff(sharedGrant))) break
      expect(next.outcome).toBe('resolved')
      await request.reply(waitingReply(2))
    }
    expect(count).toBe(16)
  })

  test('is limited by handOverMs', async () => {
    setHandoffLimits({ maxCount: 1_000, maxDurationMs: 5 })
    const sharedGrant = await acquireGrant()
    for (let i = 0; i < 100; i++) startClaim()
    await store.take('acquire').reply(waitingReply(2))
    expect(await countHandoffs(sharedGrant)).toBe(4)
  })

  test('is zero if handOverLimit is 0', async () => {
    setHandoffLimits({ maxCount: 0, maxDurationMs: 50 })
    const sharedGrant = await acquireGrant()
    const entry = startClaim()
    await store.take('acquire').reply(waitingReply(1))
    expect(await handOff(sharedGrant)).toBe(false)
    coordinator.onGranted('session.2', createGrant())
    await flushPromises()
    expect(entry.outcome).toBe('resolved')
  })

  test('is limited to 32 per event loop tick, with the rest deferred to the next tick', async () => {
    const sharedGrant = await acquireGrant()
    const entries = Array.from({ length: 50 }, () => startClaim())
    await store.take('acquire').reply(waitingReply(1))
    let nowMs = clock.now()
    // Advances the time without yielding to the event loop.
    vi.spyOn(clock, 'now').mockImplementation(() => nowMs)
    for (let i = 0; i < 40; i++) {
      nowMs += 0.02
      expect(coordinator.handOff('a', sharedGrant)).toBe(true)
    }
    await Promise.resolve()
    expect(entries.filter(({ outcome }) => outcome === 'resolved')).toHaveLength(32)
    await flushPromises()
    expect(entries.filter(({ outcome }) => outcome === 'resolved')).toHaveLength(40)
    const tokens = entries.slice(0, 40).map(({ value }) => value.fencingToken)
    expect(tokens).toEqual(tokens.toSorted((a, b) => a - b))
    expect(new Set(tokens).size).toBe(40)
  })
})
