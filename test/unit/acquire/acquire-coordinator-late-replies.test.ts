import { describe, expect, test } from 'vitest'
import type { WaitOptions } from '../../../src/acquire/claim.js'
import { safetyMarginMs } from '../../../src/util/time/lease-timing.js'
import {
  CLAIM,
  clock,
  coordinator,
  expectIdle,
  grantedReply,
  startClaim,
  store,
  WAIT_FOREVER,
  waitingReply,
} from '../../support/acquire/coordinator-fixture.js'
import { flushPromises } from '../../support/store/fake-store.js'

/** AcquireCoordinator: grants and replies that arrive too late to be used. */

const validFor = (validForMs: number) => ({ validUntilMs: clock.now() + validForMs })

/** Creates a claim that is queued in the store. */
async function enqueue(waitOptions: WaitOptions = WAIT_FOREVER) {
  const entry = startClaim({}, waitOptions)
  const request = store.take('acquire')
  await request.reply(waitingReply())
  return Object.assign(entry, { id: request.args[0].id })
}

describe('a stale grant', () => {
  test.each([
    [0.45, 'undecided'],
    [0.55, 'resolved'],
  ])('in a notification with %d of the claim window left is %s', async (share, outcome) => {
    const entry = await enqueue()
    coordinator.onGranted(entry.id, { fencingToken: 9, ...validFor(share * store.claimWindowMs + safetyMarginMs(CLAIM.ttlMs)) })
    await flushPromises()
    expect([entry.outcome, store.pending.length]).toEqual([outcome, outcome === 'undecided' ? 1 : 0])
  })

  test('in a notification is ignored, and the request is resent', async () => {
    const entry = await enqueue()
    coordinator.onGranted(entry.id, { fencingToken: 9, validUntilMs: clock.now() + 20 })
    expect(entry.outcome).toBe('undecided')
    await store.take('acquire').reply(grantedReply())
    expect(entry.outcome).toBe('resolved')
  })

  test('is one whose remaining lease does not exceed the safety margin', async () => {
    const entry = await enqueue()
    const marginMs = safetyMarginMs(CLAIM.ttlMs)
    coordinator.onGranted(entry.id, { fencingToken: 9, validUntilMs: clock.now() + marginMs })
    expect(entry.outcome).toBe('undecided')
    await store.take('acquire').reply(grantedReply(validFor(marginMs + 1)))
    expect(entry.outcome).toBe('resolved')
  })

  test('in a reply is ignored, and the request is resent after a delay', async () => {
    const entry = startClaim()
    await store.take('acquire').reply(grantedReply(validFor(20)))
    expect(entry.outcome).toBe('undecided')
    await clock.advance(90)
    await store.take('acquire').reply(grantedReply())
    expect(entry.outcome).toBe('resolved')
  })

  test('is released, and fails a try-acquire with LOCK_UNAVAILABLE', async () => {
    const entry = startClaim({}, { waitMs: 0 })
    await store.take('acquire').reply(grantedReply(validFor(20)))
    expect(entry.value).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('arrived too late') })
    expect(store.pending).toEqual(['release'])
  })
})

describe('after a claim was canceled', () => {
  test('releases a late grant', async () => {
    const controller = new AbortController()
    const { id } = await enqueue({ ...WAIT_FOREVER, signal: controller.signal })
    controller.abort()
    await store.take('release').reply({ status: 'absent' })
    coordinator.onGranted(id, { fencingToken: 9, validUntilMs: clock.now() + 500 })
    // A plain release: a second cancellation that found no request would leave a tombstone.
    expect(store.take('release').args).toEqual(['a', id, undefined])
  })

  test('ignores change and grant notifications for unknown request ids', async () => {
    coordinator.onChanged('session.99')
    coordinator.onGranted('session.99', { fencingToken: 9, validUntilMs: clock.now() + 500 })
    expect(store.pending).toEqual([])
  })

  test('ignores a late reply', async () => {
    const entry = startClaim({}, { waitMs: 300 })
    const request = store.take('acquire')
    await clock.advance(300)
    expect(entry.outcome).toBe('rejected')
    await store.take('release').reply({ status: 'released' })
    await request.reply(grantedReply())
    expectIdle()
  })

  test('remembers only the last 1,000 canceled request ids', async () => {
    const [requested, released]: [string[], string[]] = [[], []]
    store.autoReply('release', (_, id) => ({ status: released.push(id) > 0 ? 'absent' : 'released' }))
    store.autoReply('acquire', ({ id }) => ({ ...waitingReply(), asked: requested.push(id) }))
    for (let i = 0; i < 1_500; i++) startClaim({ name: `name${i}` }, { waitMs: 10 })
    await clock.advance(10)
    released.splice(0)
    for (const id of requested) coordinator.onGranted(id, { fencingToken: 9, validUntilMs: clock.now() + 500 })
    await flushPromises()
    expect(released).toEqual(requested.slice(-1_000))
    expectIdle()
  })
})

describe('a notification of a lease end', () => {
  /** Advances the clock to just after the lease end, at which the only request must be sent. */
  async function expectPollAfter(delayMs: number): Promise<void> {
    await clock.advance(delayMs)
    expect(store.pending).toEqual([])
    await clock.advance(25)
    await store.take('acquire').reply(waitingReply())
    await clock.advance(1_000)
    expect(store.pending).toEqual([])
  }

  test('is not replaced by the reply that it has overtaken', async () => {
    startClaim()
    const request = store.take('acquire')
    coordinator.onLeaseEnd(request.args[0].id, clock.now() + 300)
    await request.reply(waitingReply())
    await expectPollAfter(300)
  })

  test('causes a poll after that reply if the lease has ended by then', async () => {
    const entry = startClaim()
    const request = store.take('acquire')
    coordinator.onLeaseEnd(request.args[0].id, clock.now() + 10)
    await clock.advance(100)
    await request.reply(waitingReply())
    await store.take('acquire').reply(grantedReply())
    expect(entry.outcome).toBe('resolved')
  })

  test('is not replaced by an older notification', async () => {
    const { id } = await enqueue()
    coordinator.onLeaseEnd(id, clock.now() + 300)
    coordinator.onLeaseEnd(id, clock.now() + 5_000)
    await expectPollAfter(300)
  })

  test('does not replace the time of a newer reply', async () => {
    startClaim()
    const request = store.take('acquire')
    await request.reply({ ...waitingReply(), nextEndMs: clock.now() + 300 })
    coordinator.onLeaseEnd(request.args[0].id, clock.now() + 5_000)
    await expectPollAfter(300)
  })
})
