import { describe, expect, test, vi } from 'vitest'
import type { PendingClaim } from '../../../src/acquire/wait-queue.js'
import {
  acquireGrant,
  clock,
  coordinator,
  createGrant,
  expectIdle,
  getOutcomes,
  grantedReply,
  handOff,
  startClaim,
  store,
  WAIT_FOREVER,
  waitingReply,
} from '../../support/acquire/coordinator-fixture.js'
import { flushPromises, refusedFailure, unreachableFailure } from '../../support/store/fake-store.js'
import { matchClaimId } from '../../support/store/lock-manager.js'

/** QueueSlot: the request that represents local claims in the store, and which claim owns it after another one settles. */

describe('a queue slot', () => {
  test('passes to the next waiter after a handoff, which polls with the same id and its own info', async () => {
    const sharedGrant = await acquireGrant()
    const [first, second] = [startClaim({ info: 'first' }), startClaim({ info: 'second' })]
    const request = store.take('acquire')
    expect(request.args[0]).toMatchObject({ id: 'session.2', info: 'first', ticket: 0 })
    await request.reply(waitingReply())
    await handOff(sharedGrant)
    expect(getOutcomes([first, second])).toEqual(['resolved', 'undecided'])
    expect(store.pending).toEqual([])
    await clock.advance(1_900)
    expect(store.take('acquire').args[0]).toMatchObject({ id: 'session.2', info: 'second', ticket: 5, queue: true })
  })

  test('asks to be sent with the requests of holders if its caller holds another lock, but not when it polls', async () => {
    startClaim({ isOfHolder: true })
    const request = store.take('acquire')
    expect(request.args[0].isOfHolder).toBe(true)
    await request.reply(waitingReply())
    await clock.advance(1_900)
    expect(store.take('acquire').args[0].isOfHolder).toBeFalsy()
  })

  test('delivers a grant notification to its current claim, not its original one', async () => {
    const controller = new AbortController()
    const [first, second] = [startClaim({ info: 'first' }, { ...WAIT_FOREVER, signal: controller.signal }), startClaim({ info: 'second' })]
    await store.take('acquire').reply(waitingReply())
    controller.abort('reason')
    coordinator.onGranted('session.1', createGrant({ fencingToken: 5 }))
    await flushPromises()
    expect(first).toMatchObject({ outcome: 'rejected', value: 'reason' })
    expect(second.value).toMatchObject({
      claimId: matchClaimId('session.2'),
      fencingToken: 5,
      sharedGrant: { id: 'session.1', info: 'first' },
    })
    expectIdle()
  })

  test('delivers the reply to an in-flight request to its current claim', async () => {
    const controller = new AbortController()
    const [first, second] = [startClaim({}, { ...WAIT_FOREVER, signal: controller.signal }), startClaim()]
    const request = store.take('acquire')
    controller.abort('reason')
    await request.reply(grantedReply())
    expect(first.outcome).toBe('rejected')
    expect(second.value).toMatchObject({ claimId: matchClaimId('session.2'), sharedGrant: { id: 'session.1', inDoubt: false } })
    expectIdle()
  })

  test('does not pass to a claim with different parameters, which sends its own request', async () => {
    const controller = new AbortController()
    startClaim({}, { ...WAIT_FOREVER, signal: controller.signal })
    startClaim({ ttlMs: 500 })
    await store.take('acquire').reply(waitingReply())
    controller.abort()
    await flushPromises()
    expect(store.take('release').args).toEqual(['a', 'session.1', { withdraw: true }])
    expect(store.take('acquire').args[0]).toMatchObject({ id: 'session.2', ttlMs: 500, ticket: 0 })
  })

  test('does not pass to a claim with a different priority, which has a different queue position', async () => {
    const controller = new AbortController()
    startClaim({ priority: 1 }, { ...WAIT_FOREVER, signal: controller.signal })
    startClaim({ priority: 0 })
    await store.take('acquire').reply(waitingReply())
    controller.abort()
    await flushPromises()
    expect(store.take('release').args[1]).toBe('session.1')
    expect(store.take('acquire').args[0]).toMatchObject({ id: 'session.2', priority: 0 })
  })
})

describe('a parked slot, whose claim was the last waiter and got the lock by handoff', () => {
  /** Hands a held lock off to the only waiter, which parks its slot. Returns within the same event loop tick. */
  async function parkSlot() {
    const sharedGrant = await acquireGrant()
    const nextWaiter = startClaim()
    const request = store.take('acquire')
    await request.reply(waitingReply())
    await clock.advance(1)
    expect(coordinator.handOff('a', sharedGrant)).toBe(true)
    return { sharedGrant, nextWaiter, id: request.args[0].id }
  }

  test('is reused by a claim in the same tick, so two alternating claims send no requests', async () => {
    const { sharedGrant } = await parkSlot()
    for (let i = 0; i < 100; i++) {
      const next = startClaim()
      await clock.advance(1)
      expect(coordinator.handOff('a', sharedGrant)).toBe(true)
      await Promise.resolve()
      expect(next.outcome).toBe('resolved')
    }
    expect(store.pending).toEqual([])
    await flushPromises()
    expect(store.pending).toEqual(['release'])
  })

  test('is canceled at the end of the tick', async () => {
    const { id } = await parkSlot()
    expect(store.pending).toEqual([])
    await flushPromises()
    const cancellation = store.take('release')
    expect(cancellation.args).toEqual(['a', id, { withdraw: true }])
    await cancellation.reply({ status: 'absent' })
    expectIdle()
  })

  test('is canceled before the lock is released, so that the store does not grant it', async () => {
    const { sharedGrant, id } = await parkSlot()
    expect(coordinator.handOff('a', sharedGrant)).toBe(false)
    expect(store.take('release').args).toEqual(['a', id, { withdraw: true }])
    await flushPromises()
    expect(store.pending).toEqual([])
  })

  test('is not reused by a claim with different parameters', async () => {
    const { id } = await parkSlot()
    startClaim({ ttlMs: 20_000 })
    expect(store.take('acquire').args[0]).toMatchObject({ ttlMs: 20_000 })
    await flushPromises()
    expect(store.take('release').args).toEqual(['a', id, { withdraw: true }])
  })

  test.each(['granted', 'withdrawn', 'refused'] as const)('is canceled immediately if the store reports "%s"', async (result) => {
    const sharedGrant = await acquireGrant()
    const nextWaiter = startClaim()
    const request = store.take('acquire')
    await clock.advance(1)
    expect(coordinator.handOff('a', sharedGrant)).toBe(true)
    if (result === 'granted') coordinator.onGranted(request.args[0].id, createGrant())
    else if (result === 'refused') void request.fail(refusedFailure())
    else void request.reply({ status: 'withdrawn' })
    for (let i = 0; i < 5; i++) await Promise.resolve()
    expect(store.take('release').args).toEqual(['a', request.args[0].id, { withdraw: true }])
    expect(nextWaiter.outcome).toBe('resolved')
    await flushPromises()
    expect(store.pending).toEqual([])
  })

  test('is canceled by close()', async () => {
    const { id } = await parkSlot()
    const closed = coordinator.close()
    const cancellation = store.take('release')
    expect(cancellation.args).toEqual(['a', id, { withdraw: true }])
    await cancellation.reply({ status: 'released' })
    await closed
    expectIdle()
  })
})

test('an early slot is withdrawn before a release, but not while a search for deadlocks reads it', async () => {
  for (let i = 0; i < 3; i++) startClaim()
  await store.take('acquire').reply(waitingReply())
  const pending = coordinator.getLocalOnlyClaims('a').at(-1) as PendingClaim
  coordinator.sendRequest(pending)
  await store.take('acquire').reply(waitingReply(2))

  pending.isSlotPinned = true
  coordinator.prepareRelease('a')
  expect([coordinator.getWaiter('session.3') === pending, store.pending]).toEqual([true, []])

  pending.isSlotPinned = false
  coordinator.prepareRelease('a')
  expect(store.take('release').args).toEqual(['a', 'session.3', { withdraw: true }])
})

describe('aborting a claim', () => {
  const createControllers = () => [new AbortController(), new AbortController(), new AbortController()] as const

  async function enqueueThree() {
    const controllers = createControllers()
    const entries = controllers.map(({ signal }) => startClaim({}, { ...WAIT_FOREVER, signal }))
    await store.take('acquire').reply(waitingReply())
    return { signals: controllers, entries }
  }

  test('at the head of the queue passes its slot to the next waiter', async () => {
    const { signals: controllers, entries } = await enqueueThree()
    controllers[0].abort('reason')
    await flushPromises()
    expect(getOutcomes(entries)).toEqual(['rejected', 'undecided', 'undecided'])
    expect(store.pending).toEqual([])
    coordinator.onGranted('session.1', createGrant())
    await flushPromises()
    expect(getOutcomes(entries)).toEqual(['rejected', 'resolved', 'undecided'])
  })

  test.each([1, 2])('behind the head does not affect the other waiters: index %d', async (index) => {
    const { signals: controllers, entries } = await enqueueThree()
    controllers[index]?.abort('reason')
    await flushPromises()
    expect(store.pending).toEqual([])
    expect(entries[index]).toMatchObject({ outcome: 'rejected', value: 'reason' })
    coordinator.onGranted('session.1', createGrant())
    await flushPromises()
    expect(entries[0]?.outcome).toBe('resolved')
    const nextId = index === 1 ? 3 : 2
    expect(store.take('acquire').args[0].id).toBe(`session.${nextId}`)
  })

  test('cancels the slot if no waiter remains', async () => {
    const { signals: controllers } = await enqueueThree()
    for (const controller of controllers.toReversed()) controller.abort('reason')
    await flushPromises()
    await store.take('release').reply({ status: 'released' })
    expectIdle()
  })

  test('with a signal that all waiters share sends one cancellation', async () => {
    const controller = new AbortController()
    const entries = Array.from({ length: 1_000 }, () => startClaim({}, { ...WAIT_FOREVER, signal: controller.signal }))
    await store.take('acquire').reply(waitingReply())
    controller.abort('reason')
    await flushPromises()
    expect(new Set(getOutcomes(entries))).toEqual(new Set(['rejected']))
    expect(store.take('release').args[1]).toBe('session.1')
    expect(store.pending).toEqual([])
  })

  test('excludes it from the next handoff', async () => {
    const sharedGrant = await acquireGrant()
    const controller = new AbortController()
    const entries = [startClaim({}, { ...WAIT_FOREVER, signal: controller.signal }), startClaim()]
    await store.take('acquire').reply(waitingReply())
    controller.abort('reason')
    await handOff(sharedGrant)
    expect(getOutcomes(entries)).toEqual(['rejected', 'resolved'])
  })
})

describe('when waitMs elapses', () => {
  test('a local-only claim resolves to null if the store reported the lock busy', async () => {
    const entries = [startClaim(), startClaim({}, { waitMs: 100 }), startClaim({}, { waitMs: 200 })]
    await store.take('acquire').reply(waitingReply())
    await clock.advance(100)
    expect(getOutcomes(entries)).toEqual(['undecided', 'resolved', 'undecided'])
    expect(entries[1]?.value).toBeNull()
    await clock.advance(100)
    expect(entries[2]).toMatchObject({ outcome: 'resolved', value: null })
    expect(store.pending).toEqual([])
  })

  test('a local-only claim rejects with LOCK_UNAVAILABLE if the store is unreachable', async () => {
    const entries = [startClaim(), startClaim({}, { waitMs: 150 })]
    await store.take('acquire').fail(unreachableFailure('connect ECONNREFUSED'))
    await clock.advance(100)
    await store.take('acquire').fail(unreachableFailure('connect ECONNREFUSED'))
    await clock.advance(50)
    expect(entries[1]?.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: { message: 'connect ECONNREFUSED' } })
    expect(entries[0]?.outcome).toBe('undecided')
  })

  test('a local-only claim rejects with LOCK_UNAVAILABLE if the store has not replied yet', async () => {
    const entries = [startClaim(), startClaim({}, { waitMs: 300 })]
    await clock.advance(300)
    expect(entries[1]?.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('no response') })
  })

  test('the first claim passes its slot, including the last reply, to the next waiter', async () => {
    const entries = [startClaim({}, { waitMs: 100 }), startClaim({}, { waitMs: 500 })]
    await store.take('acquire').reply(waitingReply())
    await clock.advance(100)
    expect(entries[0]).toMatchObject({ outcome: 'resolved', value: null })
    expect(store.pending).toEqual([])
    await clock.advance(400)
    expect(entries[1]).toMatchObject({ outcome: 'resolved', value: null })
    await store.take('release').reply({ status: 'released' })
    expectIdle()
  })

  test('a claim that already got the lock by handoff is not affected', async () => {
    const sharedGrant = await acquireGrant()
    const entry = startClaim({}, { waitMs: 100 })
    await store.take('acquire').reply(waitingReply())
    store.autoReply('release', () => ({ status: 'released' }))
    await handOff(sharedGrant)
    await clock.advance(100)
    expect(entry.value).toMatchObject({ claimId: matchClaimId('session.2') })
    expectIdle()
  })
})

test('a once claim sends its own request when the preceding once claim is aborted and its slot is incompatible', async () => {
  const controller = new AbortController()
  startClaim()
  startClaim({ acceptCachedResult: true }, { ...WAIT_FOREVER, signal: controller.signal })
  const entry = startClaim({ acceptCachedResult: true, ttlMs: 10_000 })
  await store.take('acquire').reply(waitingReply())
  await store.take('acquire').reply(waitingReply(2))
  expect(store.pending).toEqual([])
  controller.abort()
  await flushPromises()
  await store.take('release').reply({ status: 'released' })
  const request = store.take('acquire')
  expect(request.args[0]).toMatchObject({ id: 'session.3', queue: true, acceptCachedResult: true })
  await request.reply({ status: 'known', outcome: '42' })
  expect(entry).toEqual({ outcome: 'resolved', value: { cachedResult: '42' } })
})

describe('close()', () => {
  test('rejects all claims, cancels the shared slot and stops handoffs', async () => {
    const sharedGrant = await acquireGrant()
    const entries = [startClaim(), startClaim(), startClaim()]
    await store.take('acquire').reply(waitingReply())
    const closing = coordinator.close()
    expect(coordinator.handOff('a', sharedGrant)).toBe(false)
    await flushPromises()
    expect(entries.map(({ value }) => value?.code)).toEqual(['LOCK_CLOSED', 'LOCK_CLOSED', 'LOCK_CLOSED'])
    await store.take('release').reply({ status: 'released' })
    await closing
    expectIdle()
  })

  test('cancels an aborted try-acquire that is still in flight', async () => {
    store.autoReply('release', () => ({ status: 'absent' }))
    const releases = vi.spyOn(store, 'release')
    const getCancellations = () => releases.mock.calls.map(([, id, options]) => [id, options?.withdraw])
    const controller = new AbortController()
    startClaim({ mode: 'counted', limit: 3 }, { ...WAIT_FOREVER, signal: controller.signal })
    startClaim({}, { waitMs: 0, signal: controller.signal })
    startClaim({ name: 'b' }, { waitMs: 0 })
    const requests = [store.take('acquire'), store.take('acquire'), store.take('acquire')]
    controller.abort()
    await flushPromises()
    expect(getCancellations()).toEqual([['session.1', true]])
    await coordinator.close()
    const expected = ['session.1', 'session.2', 'session.3'].map((id) => [id, true])
    expect(getCancellations().sort()).toEqual(expected)
    for (const request of requests) await request.reply(grantedReply())
    expect(getCancellations().sort()).toEqual(expected)
  })

  test('cancels each request that was sent for counted claims', async () => {
    for (let i = 0; i < 5; i++) startClaim({ mode: 'counted', limit: 3 })
    for (let i = 0; i < 3; i++) store.take('acquire')
    store.autoReply('release', () => ({ status: 'absent' }))
    const releases = vi.spyOn(store, 'release')
    await coordinator.close()
    expect(releases.mock.calls.map(([, id]) => id).sort()).toEqual(['session.1', 'session.2', 'session.3'])
    expectIdle()
  })
})

describe('a failed request of a slot', () => {
  test('rejects only the current claim on a permanent error; the next waiter uses its own id', async () => {
    const entries = [startClaim(), startClaim()]
    await store.take('acquire').fail(refusedFailure())
    expect(entries[0]?.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: { kind: 'refused' } })
    expect(entries[1]?.outcome).toBe('undecided')
    expect(store.take('acquire').args[0].id).toBe('session.2')
    expect(store.take('release').args[1]).toBe('session.1')
  })

  test('rejects only the current claim on a conflict', async () => {
    const permit = { mode: 'counted', limit: 1 } as const
    const entries = [startClaim(permit), startClaim(permit)]
    await store.take('acquire').reply({ status: 'conflict', limit: 3 })
    expect(entries[0]?.value).toMatchObject({ code: 'LOCK_CONFLICT' })
    expect(entries[1]?.outcome).toBe('undecided')
    expect(store.take('acquire').args[0].id).toBe('session.2')
  })

  test('rejects only the current claim if the store reports the request as canceled', async () => {
    const entries = [startClaim(), startClaim()]
    await store.take('acquire').reply({ status: 'withdrawn' })
    expect(getOutcomes(entries)).toEqual(['rejected', 'undecided'])
    expect(store.take('acquire').args[0].id).toBe('session.2')
  })

  test('marks the shared grant as in doubt even after the slot has passed to another claim', async () => {
    const controller = new AbortController()
    startClaim({}, { ...WAIT_FOREVER, signal: controller.signal })
    const second = startClaim()
    await store.take('acquire').fail(unreachableFailure())
    controller.abort()
    await clock.advance(100)
    await store.take('acquire').reply(grantedReply())
    expect(second.value).toMatchObject({ sharedGrant: { id: 'session.1', inDoubt: true } })
  })
})
