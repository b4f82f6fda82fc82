import { describe, expect, test, vi } from 'vitest'
import {
  clock,
  enter,
  expectEmpty,
  FOREVER,
  grant,
  granted,
  handOver,
  hold,
  outcomes,
  room,
  store,
  waiting,
} from '../../support/acquire/room-scene.js'
import { claimId } from '../../support/store/claims.js'
import { refused, turn, unreachable } from '../../support/store/fake-store.js'

/** QueueSlot: the request that represents local claims in the store, and which claim owns it after another one settles. */

describe('a queue slot', () => {
  test('passes to the next waiter after a handoff, which polls with the same id and its own info', async () => {
    const sharedGrant = await hold()
    const [first, second] = [enter({ info: 'first' }), enter({ info: 'second' })]
    const request = store.take('acquire')
    expect(request.args[0]).toMatchObject({ id: 'session.2', info: 'first', ticket: 0 })
    await request.reply(waiting())
    await handOver(sharedGrant)
    expect(outcomes([first, second])).toEqual(['resolved', 'undecided'])
    expect(store.open).toEqual([])
    await clock.advance(1_900)
    expect(store.take('acquire').args[0]).toMatchObject({ id: 'session.2', info: 'second', ticket: 5, queue: true })
  })

  test('delivers a grant notification to its current claim, not its original one', async () => {
    const controller = new AbortController()
    const [first, second] = [enter({ info: 'first' }, { ...FOREVER, signal: controller.signal }), enter({ info: 'second' })]
    await store.take('acquire').reply(waiting())
    controller.abort('reason')
    room.onGranted('session.1', grant({ fencingToken: 5 }))
    await turn()
    expect(first).toMatchObject({ outcome: 'rejected', value: 'reason' })
    expect(second.value).toMatchObject({ claimId: claimId('session.2'), fencingToken: 5, tenure: { id: 'session.1', info: 'first' } })
    expectEmpty()
  })

  test('delivers the reply to an in-flight request to its current claim', async () => {
    const controller = new AbortController()
    const [first, second] = [enter({}, { ...FOREVER, signal: controller.signal }), enter()]
    const request = store.take('acquire')
    controller.abort('reason')
    await request.reply(granted())
    expect(first.outcome).toBe('rejected')
    expect(second.value).toMatchObject({ claimId: claimId('session.2'), tenure: { id: 'session.1', stray: false } })
    expectEmpty()
  })

  test('does not pass to a claim with different parameters, which sends its own request', async () => {
    const controller = new AbortController()
    enter({}, { ...FOREVER, signal: controller.signal })
    enter({ ttlMs: 500 })
    await store.take('acquire').reply(waiting())
    controller.abort()
    await turn()
    expect(store.take('release').args).toEqual(['a', 'session.1', { withdraw: true }])
    expect(store.take('acquire').args[0]).toMatchObject({ id: 'session.2', ttlMs: 500, ticket: 0 })
  })

  test('does not pass to a claim with a different priority, which has a different queue position', async () => {
    const controller = new AbortController()
    enter({ priority: 1 }, { ...FOREVER, signal: controller.signal })
    enter({ priority: 0 })
    await store.take('acquire').reply(waiting())
    controller.abort()
    await turn()
    expect(store.take('release').args[1]).toBe('session.1')
    expect(store.take('acquire').args[0]).toMatchObject({ id: 'session.2', priority: 0 })
  })
})

describe('a parked slot, whose claim was the last waiter and got the lock by handoff', () => {
  /** Hands a held lock off to the only waiter, which parks its slot. Returns within the same event loop tick. */
  async function parkSlot() {
    const sharedGrant = await hold()
    const nextWaiter = enter()
    const request = store.take('acquire')
    await request.reply(waiting())
    await clock.advance(1)
    expect(room.handOver('a', sharedGrant)).toBe(true)
    return { sharedGrant, nextWaiter, id: request.args[0].id }
  }

  test('is reused by a claim in the same tick, so two alternating claims send no requests', async () => {
    const { sharedGrant } = await parkSlot()
    for (let i = 0; i < 100; i++) {
      const next = enter()
      await clock.advance(1)
      expect(room.handOver('a', sharedGrant)).toBe(true)
      await Promise.resolve()
      expect(next.outcome).toBe('resolved')
    }
    expect(store.open).toEqual([])
    await turn()
    expect(store.open).toEqual(['release'])
  })

  test('is canceled at the end of the tick', async () => {
    const { id } = await parkSlot()
    expect(store.open).toEqual([])
    await turn()
    const cancellation = store.take('release')
    expect(cancellation.args).toEqual(['a', id, { withdraw: true }])
    await cancellation.reply({ status: 'absent' })
    expectEmpty()
  })

  test('is canceled before the lock is released, so that the store does not grant it', async () => {
    const { sharedGrant, id } = await parkSlot()
    expect(room.handOver('a', sharedGrant)).toBe(false)
    expect(store.take('release').args).toEqual(['a', id, { withdraw: true }])
    await turn()
    expect(store.open).toEqual([])
  })

  test('is not reused by a claim with different parameters', async () => {
    const { id } = await parkSlot()
    enter({ ttlMs: 20_000 })
    expect(store.take('acquire').args[0]).toMatchObject({ ttlMs: 20_000 })
    await turn()
    expect(store.take('release').args).toEqual(['a', id, { withdraw: true }])
  })

  test.each(['granted', 'withdrawn', 'refused'] as const)('is canceled immediately if the store reports "%s"', async (result) => {
    const sharedGrant = await hold()
    const nextWaiter = enter()
    const request = store.take('acquire')
    await clock.advance(1)
    expect(room.handOver('a', sharedGrant)).toBe(true)
    if (result === 'granted') room.onGranted(request.args[0].id, grant())
    else if (result === 'refused') void request.fail(refused())
    else void request.reply({ status: 'withdrawn' })
    for (let i = 0; i < 5; i++) await Promise.resolve()
    expect(store.take('release').args).toEqual(['a', request.args[0].id, { withdraw: true }])
    expect(nextWaiter.outcome).toBe('resolved')
    await turn()
    expect(store.open).toEqual([])
  })

  test('is canceled by close()', async () => {
    const { id } = await parkSlot()
    const closed = room.close()
    const cancellation = store.take('release')
    expect(cancellation.args).toEqual(['a', id, { withdraw: true }])
    await cancellation.reply({ status: 'released' })
    await closed
    expectEmpty()
  })
})

describe('aborting a claim', () => {
  const createControllers = () => [new AbortController(), new AbortController(), new AbortController()] as const

  async function enqueueThree() {
    const controllers = createControllers()
    const entries = controllers.map(({ signal }) => enter({}, { ...FOREVER, signal }))
    await store.take('acquire').reply(waiting())
    return { signals: controllers, entries }
  }

  test('at the head of the queue passes its slot to the next waiter', async () => {
    const { signals: controllers, entries } = await enqueueThree()
    controllers[0].abort('reason')
    await turn()
    expect(outcomes(entries)).toEqual(['rejected', 'undecided', 'undecided'])
    expect(store.open).toEqual([])
    room.onGranted('session.1', grant())
    await turn()
    expect(outcomes(entries)).toEqual(['rejected', 'resolved', 'undecided'])
  })

  test.each([1, 2])('behind the head does not affect the other waiters: index %d', async (index) => {
    const { signals: controllers, entries } = await enqueueThree()
    controllers[index]?.abort('reason')
    await turn()
    expect(store.open).toEqual([])
    expect(entries[index]).toMatchObject({ outcome: 'rejected', value: 'reason' })
    room.onGranted('session.1', grant())
    await turn()
    expect(entries[0]?.outcome).toBe('resolved')
    const nextId = index === 1 ? 3 : 2
    expect(store.take('acquire').args[0].id).toBe(`session.${nextId}`)
  })

  test('cancels the slot if no waiter remains', async () => {
    const { signals: controllers } = await enqueueThree()
    for (const controller of controllers.toReversed()) controller.abort('reason')
    await turn()
    await store.take('release').reply({ status: 'released' })
    expectEmpty()
  })

  test('with a signal that all waiters share sends one cancellation', async () => {
    const controller = new AbortController()
    const entries = Array.from({ length: 1_000 }, () => enter({}, { ...FOREVER, signal: controller.signal }))
    await store.take('acquire').reply(waiting())
    controller.abort('reason')
    await turn()
    expect(new Set(outcomes(entries))).toEqual(new Set(['rejected']))
    expect(store.take('release').args[1]).toBe('session.1')
    expect(store.open).toEqual([])
  })

  test('excludes it from the next handoff', async () => {
    const sharedGrant = await hold()
    const controller = new AbortController()
    const entries = [enter({}, { ...FOREVER, signal: controller.signal }), enter()]
    await store.take('acquire').reply(waiting())
    controller.abort('reason')
    await handOver(sharedGrant)
    expect(outcomes(entries)).toEqual(['rejected', 'resolved'])
  })
})

describe('when waitMs elapses', () => {
  test('a local-only claim resolves to null if the store reported the lock busy', async () => {
    const entries = [enter(), enter({}, { waitMs: 100 }), enter({}, { waitMs: 200 })]
    await store.take('acquire').reply(waiting())
    await clock.advance(100)
    expect(outcomes(entries)).toEqual(['undecided', 'resolved', 'undecided'])
    expect(entries[1]?.value).toBeNull()
    await clock.advance(100)
    expect(entries[2]).toMatchObject({ outcome: 'resolved', value: null })
    expect(store.open).toEqual([])
  })

  test('a local-only claim rejects with LOCK_UNAVAILABLE if the store is unreachable', async () => {
    const entries = [enter(), enter({}, { waitMs: 150 })]
    await store.take('acquire').fail(unreachable('connect ECONNREFUSED'))
    await clock.advance(100)
    await store.take('acquire').fail(unreachable('connect ECONNREFUSED'))
    await clock.advance(50)
    expect(entries[1]?.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: { message: 'connect ECONNREFUSED' } })
    expect(entries[0]?.outcome).toBe('undecided')
  })

  test('a local-only claim rejects with LOCK_UNAVAILABLE if the store has not replied yet', async () => {
    const entries = [enter(), enter({}, { waitMs: 150 })]
    await clock.advance(150)
    expect(entries[1]?.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('no answer') })
  })

  test('the first claim passes its slot, including the last reply, to the next waiter', async () => {
    const entries = [enter({}, { waitMs: 100 }), enter({}, { waitMs: 500 })]
    await store.take('acquire').reply(waiting())
    await clock.advance(100)
    expect(entries[0]).toMatchObject({ outcome: 'resolved', value: null })
    expect(store.open).toEqual([])
    await clock.advance(400)
    expect(entries[1]).toMatchObject({ outcome: 'resolved', value: null })
    await store.take('release').reply({ status: 'released' })
    expectEmpty()
  })

  test('a claim that already got the lock by handoff is not affected', async () => {
    const sharedGrant = await hold()
    const entry = enter({}, { waitMs: 100 })
    await store.take('acquire').reply(waiting())
    store.answer('release', () => ({ status: 'released' }))
    await handOver(sharedGrant)
    await clock.advance(100)
    expect(entry.value).toMatchObject({ claimId: claimId('session.2') })
    expectEmpty()
  })
})

describe('close()', () => {
  test('rejects all claims, cancels the shared slot and stops handoffs', async () => {
    const sharedGrant = await hold()
    const entries = [enter(), enter(), enter()]
    await store.take('acquire').reply(waiting())
    const closing = room.close()
    expect(room.handOver('a', sharedGrant)).toBe(false)
    await turn()
    expect(entries.map(({ value }) => value?.code)).toEqual(['LOCK_CLOSED', 'LOCK_CLOSED', 'LOCK_CLOSED'])
    await store.take('release').reply({ status: 'released' })
    await closing
    expectEmpty()
  })

  test('cancels an aborted try-acquire that is still in flight', async () => {
    store.answer('release', () => ({ status: 'absent' }))
    const releases = vi.spyOn(store, 'release')
    const getCancellations = () => releases.mock.calls.map(([, id, options]) => [id, options?.withdraw])
    const controller = new AbortController()
    enter({ mode: 'counted', limit: 3 }, { ...FOREVER, signal: controller.signal })
    enter({}, { waitMs: 0, signal: controller.signal })
    enter({ name: 'b' }, { waitMs: 0 })
    const requests = [store.take('acquire'), store.take('acquire'), store.take('acquire')]
    controller.abort()
    await turn()
    expect(getCancellations()).toEqual([['session.1', true]])
    await room.close()
    const expected = ['session.1', 'session.2', 'session.3'].map((id) => [id, true])
    expect(getCancellations().sort()).toEqual(expected)
    for (const request of requests) await request.reply(granted())
    expect(getCancellations().sort()).toEqual(expected)
  })

  test('cancels each request that was sent for counted claims', async () => {
    for (let i = 0; i < 5; i++) enter({ mode: 'counted', limit: 3 })
    for (let i = 0; i < 3; i++) store.take('acquire')
    store.answer('release', () => ({ status: 'absent' }))
    const releases = vi.spyOn(store, 'release')
    await room.close()
    expect(releases.mock.calls.map(([, id]) => id).sort()).toEqual(['session.1', 'session.2', 'session.3'])
    expectEmpty()
  })
})

describe('a failed request of a slot', () => {
  test('rejects only the current claim on a permanent error; the next waiter uses its own id', async () => {
    const entries = [enter(), enter()]
    await store.take('acquire').fail(refused())
    expect(entries[0]?.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: { kind: 'refused' } })
    expect(entries[1]?.outcome).toBe('undecided')
    expect(store.take('acquire').args[0].id).toBe('session.2')
    expect(store.take('release').args[1]).toBe('session.1')
  })

  test('rejects only the current claim on a conflict', async () => {
    const permit = { mode: 'counted', limit: 1 } as const
    const entries = [enter(permit), enter(permit)]
    await store.take('acquire').reply({ status: 'conflict', limit: 3 })
    expect(entries[0]?.value).toMatchObject({ code: 'LOCK_CONFLICT' })
    expect(entries[1]?.outcome).toBe('undecided')
    expect(store.take('acquire').args[0].id).toBe('session.2')
  })

  test('rejects only the current claim if the store reports the request as canceled', async () => {
    const entries = [enter(), enter()]
    await store.take('acquire').reply({ status: 'withdrawn' })
    expect(outcomes(entries)).toEqual(['rejected', 'undecided'])
    expect(store.take('acquire').args[0].id).toBe('session.2')
  })

  test('marks the shared grant as in doubt even after the slot has passed to another claim', async () => {
    const controller = new AbortController()
    enter({}, { ...FOREVER, signal: controller.signal })
    const second = enter()
    await store.take('acquire').fail(unreachable())
    controller.abort()
    await clock.advance(100)
    await store.take('acquire').reply(granted())
    expect(second.value).toMatchObject({ tenure: { id: 'session.1', stray: true } })
  })
})
