import { expect, test } from 'vitest'
import {
  Contender,
  isReservationActive,
  type ReservationRequest,
  type UpdatePurpose,
} from '../../../../../src/store/engine/optimistic/contention.js'
import { ContentionFailure } from '../../../../../src/store/store.js'

const NOW_MS = 100_000

function createLoser(purpose: UpdatePurpose, ageMs: number, leaseLeftMs = 30_000): Contender {
  const contender = new Contender(NOW_MS - ageMs)
  contender.setPurpose(purpose, NOW_MS - ageMs, leaseLeftMs)
  for (let i = 0; i < 2; i++) contender.recordLoss(NOW_MS, 10, false)
  return contender
}

const request = (contender: Contender): ReservationRequest => contender.createRequest(NOW_MS, 1e12)
const displaces = (a: Contender, b: Contender) => request(a).rankMs < request(b).yieldsBeforeMs

test('each update displaces exactly those of lower precedence', () => {
  const displaced = createLoser('other', 500)
  displaced.recordReservation()
  const overdue = [createLoser('renewal', 100, 400), createLoser('handoff', 1_000)]
  const ascending = [createLoser('other', 0), createLoser('other', 60_000), createLoser('handoff', 0), displaced, ...overdue]
  for (const [i, a] of ascending.entries()) expect(ascending.map((b) => displaces(a, b))).toEqual(ascending.map((_, j) => i > j))
})

test('an overdue handoff does not displace a slow update for a second time', () => {
  const [slow, handoff] = [createLoser('other', 10_000), createLoser('handoff', 1_000)]
  slow.recordLoss(NOW_MS, 2_000, false)
  expect(displaces(handoff, slow)).toBe(true)
  slow.recordReservation()
  expect(displaces(handoff, slow)).toBe(false)
})

test.each([
  [2_499, 10_000, false, false],
  [2_500, 10_000, true, false],
  [5_000, 10_000, true, true],
  [2_999, 30_000, false, false],
  [3_000, 30_000, true, false],
])('a release after %i of %i ms displaces an older update: %s, and ignores reservations: %s', (ageMs, leaseMs, isFirst, ignores) => {
  const release = createLoser('other', ageMs)
  release.addRelease(NOW_MS - ageMs)
  release.setReleaseDeadline(NOW_MS - ageMs, leaseMs)
  release.recordLoss(NOW_MS, 10, true)
  expect([displaces(release, createLoser('other', 60_000)), release.ignoresReservations]).toEqual([isFirst, ignores])
  expect(release.getMaxDelayMs(NOW_MS)).toBeLessThan(10)
})

test('a slightly older update does not displace another', () => {
  expect(displaces(createLoser('other', 30), createLoser('other', 0))).toBe(false)
})

test('a reservation lasts for three of the longest rounds, but ends within the horizon', () => {
  const contender = createLoser('other', 0)
  const durationsMs = [300, 10, 60_000].map((roundMs) => {
    contender.recordLoss(NOW_MS, roundMs, false)
    return request(contender).durationMs
  })
  expect(durationsMs).toEqual([950, 950, 3_800])
})

test.each([
  ['renewal', 499, false],
  ['renewal', 500, true],
  ['handoff', 900, false],
] as const)('a %s that is refused after %i ms of a 1 s lease ignores reservations for one round: %s', (purpose, ageMs, ignores) => {
  const contender = createLoser(purpose, ageMs, 1_000)
  contender.recordLoss(NOW_MS, 10, true)
  expect([contender.ignoresReservations, contender.shouldReserve]).toEqual([ignores, !ignores])
  contender.recordLoss(NOW_MS, 10, false)
  expect([contender.ignoresReservations, contender.shouldReserve]).toEqual([false, true])
})

test('an update retries at least once a second, and fails after 100 losses', () => {
  const contender = createLoser('other', 60_000)
  for (let losses = 2; losses < 100; losses++) {
    expect(contender.getFailure(NOW_MS)).toBeUndefined()
    expect(contender.getMaxDelayMs(NOW_MS)).toBeLessThan(1_000)
    contender.recordLoss(NOW_MS, 10, true)
  }
  expect(contender.getFailure(NOW_MS)).toBeInstanceOf(ContentionFailure)
})

test('an update with releases also retries at least once a second, and fails 5 s after the first one at the earliest', () => {
  const contender = createLoser('other', 60_000)
  for (const afterMs of [0, 4_000]) contender.addRelease(NOW_MS + afterMs)
  for (let i = 0; i < 1_000; i++) contender.recordLoss(NOW_MS, 10, true)
  expect(contender.getMaxDelayMs(NOW_MS)).toBeLessThan(1_000)
  expect(contender.getFailure(NOW_MS + 4_999)).toBeUndefined()
  expect(contender.getFailure(NOW_MS + 5_000)).toBeInstanceOf(ContentionFailure)
})

test('a reservation counts until its end, unless it was made before the clock was set back', () => {
  expect([-1, 0, 4_000, 4_001].map((leftMs) => isReservationActive(NOW_MS + leftMs, NOW_MS))).toEqual([false, true, true, false])
})
