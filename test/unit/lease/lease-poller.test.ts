import { expect, test } from 'vitest'
import type { Lease } from '../../../src/lease/lease.js'
import { LeasePoller } from '../../../src/lease/lease-poller.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { FakeStore, flushPromises } from '../../support/store/fake-store.js'

const INTERVAL_MS = 2_000
const MAX_UNANSWERED = 128

/** Polls that many leases. As in `LeaseManager`, each has at most one verification in flight. */
function startPolling(leaseCount: number, isHoldingBackWaiters = true) {
  const clock = new FakeClock()
  const leases = Array.from({ length: leaseCount }, (_, index) => ({ id: String(index) }) as Lease)
  const answers: (() => void)[] = []
  const poller = new LeasePoller({ clock, store: Object.assign(new FakeStore(), { isHoldingBackWaiters }) }, (id) => {
    const lease = leases[Number(id)] as Lease
    lease.pendingRenewal ??= new Promise<void>((resolve) => answers.push(resolve)).finally(() => (lease.pendingRenewal = undefined))
  })
  for (const lease of leases) poller.add(lease)

  /** Answers the latest verifications. */
  const answer = async (count: number) => {
    for (const resolve of answers.splice(-count)) resolve()
    await flushPromises()
  }
  return { clock, poller, leases, answer, countUnanswered: () => answers.length }
}

test.each([
  { hangingCount: MAX_UNANSWERED, isHoldingBackWaiters: true },
  { hangingCount: 900, isHoldingBackWaiters: false },
])('verifies the other leases in every interval with %o', async ({ hangingCount, isHoldingBackWaiters }) => {
  const { clock, answer, countUnanswered } = startPolling(1_000, isHoldingBackWaiters)
  for (let poll = 0; poll < 5; poll += 1) {
    await clock.advance(INTERVAL_MS)
    expect(countUnanswered()).toBe(1_000)
    await answer(1_000 - hangingCount)
  }
})

test('pauses for an interval once a store that was behind has caught up, also if a lease is added', async () => {
  const { clock, poller, leases, answer, countUnanswered } = startPolling(1_000)
  await clock.advance(INTERVAL_MS)
  await answer(500)
  await clock.advance(INTERVAL_MS)
  poller.add(leases[0] as Lease)
  await clock.advance(INTERVAL_MS - 1)
  expect(countUnanswered()).toBe(500)

  await answer(500)
  await clock.advance(INTERVAL_MS - 1)
  expect(countUnanswered()).toBe(0)
  await clock.advance(1)
  expect(countUnanswered()).toBe(1_000)
})

test('sets no timer if the store catches up after stop()', async () => {
  const { clock, poller, answer } = startPolling(1_000)
  await clock.advance(2 * INTERVAL_MS)
  poller.stop()
  await answer(1_000)
  expect(clock.pending).toBe(0)
})
