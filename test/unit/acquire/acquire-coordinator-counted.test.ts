import { describe, expect, test } from 'vitest'
import {
  acquireGrant,
  CLAIM,
  clock,
  coordinator,
  createGrant,
  expectIdle,
  FIRST_TOKEN,
  getOutcomes,
  grantedReply,
  handOff,
  startClaim,
  store,
  WAIT_FOREVER,
  waitingReply,
} from '../../support/acquire/coordinator-fixture.js'
import { flushPromises, type PendingRequest, unreachableFailure } from '../../support/store/fake-store.js'

/** AcquireCoordinator: local queueing and handoff for readers and semaphore claims. */

describe('counted claims', () => {
  const permit = { mode: 'counted', limit: 3 } as const
  const reader = { mode: 'counted', limit: 0 } as const

  const takeRequests = () => {
    const requests = []
    while (store.pending.includes('acquire')) requests.push(store.take('acquire'))
    return requests
  }

  test('are sent immediately up to the limit: the first joins the queue, the others are try-acquires', () => {
    for (let i = 0; i < 6; i++) startClaim(permit)
    expect(takeRequests().map(({ args: [{ id, queue }] }) => [id, queue])).toEqual([
      ['session.1', true],
      ['session.2', false],
      ['session.3', false],
    ])
  })

  test('wait locally when a try-acquire finds no free permit, and are sent again with a new id at the head of the queue', async () => {
    const entries = Array.from({ length: 4 }, () => startClaim(permit))
    const [first, second, third] = takeRequests()
    await first?.reply(grantedReply())
    await second?.reply({ status: 'busy' })
    // The second claim is now at the head, so its request joins the store's queue.
    expect(store.take('acquire').args[0]).toMatchObject({ id: 'session.5', queue: true })
    await third?.reply({ status: 'busy' })
    expect(getOutcomes(entries)).toEqual(['resolved', 'undecided', 'undecided', 'undecided'])
    expect(store.pending).toEqual([])
    // A new claim sends no try-acquire while others are waiting.
    startClaim(permit)
    expect(store.pending).toEqual([])
  })

  test('send no try-acquire after a handoff, which frees no permit', async () => {
    const sharedGrant = await acquireGrant(permit)
    for (let i = 0; i < 4; i++) startClaim(permit)
    const [first, ...others] = takeRequests()
    await first?.reply(waitingReply())
    for (const request of others) await request.reply({ status: 'busy' })
    expect(await handOff(sharedGrant)).toBe(true)
    expect(store.pending).toEqual([])
  })

  test('use a new request id after their try-acquire was canceled', async () => {
    const entries = [startClaim(permit), startClaim(permit)]
    const [first, second] = takeRequests()
    await first?.reply(grantedReply())
    await second?.reply({ status: 'busy', isRepeated: true })
    const canceledIds = [store.take('release'), store.take('release')].map(({ args: [, id] }) => id)
    expect(canceledIds).toEqual(['session.2', 'session.2'])
    const retry = store.take('acquire')
    expect(retry.args[0]).toMatchObject({ id: 'session.3', queue: true })
    await retry.reply(grantedReply())
    expect(getOutcomes(entries)).toEqual(['resolved', 'resolved'])
  })

  test('trigger requests for the next waiters, up to the limit, when a reply grants a permit', async () => {
    const entries = Array.from({ length: 5 }, () => startClaim(permit))
    const [first, second, third] = takeRequests()
    await first?.reply(waitingReply())
    await second?.reply({ status: 'busy' })
    await third?.reply({ status: 'busy' })
    expect(store.pending).toEqual([])
    coordinator.onChanged('session.1')
    await store.take('acquire').reply(grantedReply())
    expect(entries[0]?.outcome).toBe('resolved')
    expect(takeRequests().map(({ args: [{ id, queue }] }) => [id, queue])).toEqual([
      ['session.6', true],
      ['session.7', false],
      ['session.4', false],
    ])
  })

  test('trigger a request for the next waiter only, when a notification grants the permits', async () => {
    Array.from({ length: 3 }, () => startClaim({ ...permit, permits: 2 }))
    await store.take('acquire').reply(waitingReply())
    coordinator.onGranted('session.1', createGrant())
    await flushPromises()
    expect(takeRequests().map(({ args: [{ id, queue }] }) => [id, queue])).toEqual([['session.2', true]])
  })

  test('send no try-acquire after a notification grants a permit, even if the limit has room for several waiters', async () => {
    Array.from({ length: 3 }, () => startClaim(permit))
    const [first, ...others] = takeRequests()
    await first?.reply(waitingReply())
    for (const request of others) await request.reply({ status: 'busy' })
    coordinator.onGranted('session.1', createGrant())
    await flushPromises()
    expect(takeRequests().map(({ args: [{ queue }] }) => queue)).toEqual([true])
  })

  test('poll again soon after a poll grants the claim ahead, because a grant does not report the next expiry', async () => {
    const entries = Array.from({ length: 2 }, () => startClaim({ ...permit, strictOrder: true }))
    const nextEndMs = clock.now() + 100
    for (const request of takeRequests()) await request.reply({ ...waitingReply(2), nextEndMs })
    await clock.advance(125)
    await store.take('acquire').reply(grantedReply())
    expect([getOutcomes(entries), store.pending]).toEqual([['resolved', 'undecided'], []])
    await clock.advance(25)
    expect(takeRequests().map(({ args: [{ id }] }) => id)).toEqual(['session.2'])
  })

  test('are all requested together after a writer if they are readers, even if a notification granted the first', async () => {
    const writer = await acquireGrant()
    const readers = Array.from({ length: 10 }, () => startClaim(reader))
    await store.take('acquire').reply(waitingReply())
    for (const request of takeRequests()) await request.reply({ status: 'busy' })
    expect(store.pending).toEqual([])
    expect(await handOff(writer)).toBe(false)
    coordinator.onGranted('session.2', createGrant())
    await flushPromises()
    const requests = takeRequests()
    expect(requests).toHaveLength(9)
    for (const request of requests) await request.reply(grantedReply())
    expect(new Set(getOutcomes(readers))).toEqual(new Set(['resolved']))
    expectIdle()
  })

  test('are sent with tickets that reflect their arrival time if they are readers that waited locally', async () => {
    startClaim(reader)
    const [first] = takeRequests()
    for (let i = 0; i < 2; i++) {
      await clock.advance(10)
      startClaim(reader)
    }
    for (const request of takeRequests()) await request.reply({ status: 'busy' })
    await first?.reply({ ...waitingReply(), newTicket: 5_000 })
    await clock.advance(980)
    coordinator.onGranted('session.1', createGrant())
    await flushPromises()
    const [second, third] = takeRequests()
    expect([second, third].map((request) => request?.args[0].ticket)).toEqual([15_000, 25_000])
    // The server's clock has jumped forward by one minute.
    await second?.reply({ ...waitingReply(), newTicket: 61_005_000 })
    await third?.reply({ status: 'busy' })
    coordinator.onGranted(`${second?.args[0].id}`, createGrant())
    await flushPromises()
    expect(store.take('acquire').args[0].ticket).toBe(60_025_000)
  })

  test('are sent without a ticket if they are readers that did not wait locally', async () => {
    startClaim(reader)
    await store.take('acquire').reply({ ...waitingReply(), newTicket: 5_000 })
    startClaim({ ...reader, strictOrder: true })
    expect(store.take('acquire').args[0]).toMatchObject({ queue: true, ticket: 0 })
  })

  test('are not requested past the next writer if they are readers', async () => {
    for (const claim of [reader, reader, CLAIM, reader]) startClaim(claim)
    const [first, second] = takeRequests()
    await first?.reply(waitingReply())
    await second?.reply({ status: 'busy' })
    coordinator.onGranted('session.1', createGrant())
    await flushPromises()
    expect(takeRequests().map(({ args: [{ id }] }) => id)).toEqual(['session.5'])
  })

  test('reject immediately with LOCK_CONFLICT if they are readers behind semaphore claims', async () => {
    startClaim(permit)
    startClaim(permit)
    const other = startClaim(reader)
    const [, , request] = takeRequests()
    expect(request?.args[0]).toMatchObject({ id: 'session.3', limit: 0, queue: true })
    await request?.reply({ status: 'conflict', limit: 3 })
    expect(other.value).toMatchObject({ code: 'LOCK_CONFLICT' })
  })

  test('with another limit are requested together, once the earlier claims are granted', async () => {
    for (const limit of [3, 4, 4, 4]) startClaim({ ...permit, limit })
    const [first, ...others] = takeRequests()
    expect(others).toEqual([])
    await first?.reply(grantedReply())
    expect(takeRequests().map(({ args: [{ limit }] }) => limit)).toEqual([4, 4, 4])
  })

  test('hand their permits off to claims for the same number of permits', async () => {
    const sharedGrant = await acquireGrant({ ...permit, permits: 2 })
    const entries = Array.from({ length: 20 }, () => startClaim({ ...permit, permits: 2 }))
    await store.take('acquire').reply(waitingReply(1))
    for (let i = 1; i <= 15; i++) {
      expect(await handOff(sharedGrant)).toBe(true)
      expect(entries[i - 1]?.value).toMatchObject({ fencingToken: FIRST_TOKEN + i, sharedGrant: { id: 'session.1' } })
    }
    // The reserved fencing tokens are exhausted.
    expect(await handOff(sharedGrant)).toBe(false)
  })

  test.each([
    ['finds the lock busy', (request: PendingRequest<'acquire'>) => request.reply({ status: 'busy' }), []],
    ['gets no reply', (request: PendingRequest<'acquire'>) => request.fail(unreachableFailure()), ['release', 'release']],
  ])('that are aborted during a try-acquire cancel it only if it is in doubt: the request %s', async (_, settle, expectedRequests) => {
    const controller = new AbortController()
    startClaim(permit)
    startClaim(permit, { ...WAIT_FOREVER, signal: controller.signal })
    const [first, second] = takeRequests()
    await first?.reply(waitingReply())
    controller.abort()
    await flushPromises()
    expect(store.pending).toEqual([])
    await settle(second as PendingRequest<'acquire'>)
    expect(store.pending).toEqual(expectedRequests)
  })

  test('cancel their in-flight requests when they receive permits by handoff', async () => {
    const sharedGrant = await acquireGrant(permit)
    const [first, second] = [startClaim(permit), startClaim(permit)]
    const requests = takeRequests()
    expect(requests).toHaveLength(2)
    await handOff(sharedGrant)
    await handOff(sharedGrant)
    expect(getOutcomes([first, second])).toEqual(['resolved', 'resolved'])
    // The queued request is canceled immediately. The try-acquire is canceled only if it is granted: a busy reply leaves no state.
    expect(store.take('release').args).toEqual(['a', 'session.2', { withdraw: true }])
    expect(store.pending).toEqual([])
    for (const request of requests) await request.reply(grantedReply())
    expect(store.take('release').args).toEqual(['a', 'session.3', { withdraw: true }])
    expect(getOutcomes([first, second])).toEqual(['resolved', 'resolved'])
    expect(first.value.fencingToken).toBe(FIRST_TOKEN + 1)
  })

  test('do not pass an in-flight try-acquire to a claim that arrives in the same tick', async () => {
    const sharedGrant = await acquireGrant(permit)
    startClaim(permit)
    startClaim(permit)
    expect(takeRequests()).toHaveLength(2)
    await clock.advance(1)
    expect([coordinator.handOff('a', sharedGrant), coordinator.handOff('a', sharedGrant)]).toEqual([true, true])
    // The queued request of the first waiter is canceled immediately.
    expect(store.take('release').args).toEqual(['a', 'session.2', { withdraw: true }])
    startClaim(permit)
    expect(store.take('acquire').args).toMatchObject([{ id: 'session.4', queue: true }])
  })
})
