import fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { dateNewTicket } from '../../../../../src/store/engine/documents/new-ticket.js'
import { ServerClock } from '../../../../../src/store/engine/optimistic/server-clock.js'
import { systemClock } from '../../../../../src/util/time/clock.js'
import { fuzzParams } from '../../../../support/util/fuzz.js'

const SERVER_START_MS = 1_800_000_000_000
const ROUNDING_MS = 0.01
const WAITING = { status: 'waiting', ticket: 1, nextEndMs: 0 } as const

const anyDelayMs = fc.oneof(fc.nat(2), fc.nat(2_000))
const anySample = fc.record({ idleMs: fc.nat(60_000), requestDelayMs: anyDelayMs, replyDelayMs: anyDelayMs })
const anySamples = fc.array(anySample, { minLength: 1 })

type Sample = typeof anySample extends fc.Arbitrary<infer Value> ? Value : never

let nowMs = 0

beforeEach(() => {
  vi.spyOn(systemClock, 'now').mockImplementation(() => nowMs)
  vi.spyOn(systemClock, 'missedMs').mockReturnValue(0)
})

afterEach(() => {
  vi.restoreAllMocks()
})

/** Takes samples of a server's clock that gains `driftPpm`. Time starts at 0. */
function sampleClock(samples: readonly Sample[], driftPpm = 0) {
  const clock = new ServerClock(10_000)
  const toServerMs = (localMs: number) => SERVER_START_MS + localMs * (1 + driftPpm / 1_000_000)
  nowMs = 0
  for (const { idleMs, requestDelayMs, replyDelayMs } of samples) {
    const sentMs = nowMs + idleMs
    nowMs = sentMs + requestDelayMs + replyDelayMs
    clock.recordSample(toServerMs(sentMs + requestDelayMs), sentMs)
  }

  /** By how much the new ticket is ahead of the server's time at the request. */
  const getLeadMs = (requestedAtMs: number) => {
    const { newTicket } = dateNewTicket(WAITING, clock.now(), requestedAtMs) as { newTicket: number }
    return newTicket / 1_000 - toServerMs(requestedAtMs)
  }
  return { getLeadMs, lastSentAtMs: clock.requestedAtMs }
}

test('with a sample from after the request, the new ticket is late by the delay of that sample, whatever the earlier drift', () => {
  const anyDriftPpm = fc.integer({ min: -5_000, max: 5_000 })
  const property = fc.property(anySamples, anyDriftPpm, anyDelayMs, (samples, driftPpm, queuedMs) => {
    const { getLeadMs, lastSentAtMs } = sampleClock(samples, driftPpm)
    const { requestDelayMs } = samples.at(-1) as Sample
    const driftSinceRequestMs = ((queuedMs + requestDelayMs) * Math.abs(driftPpm)) / 1_000_000

    const leadMs = getLeadMs(lastSentAtMs - queuedMs)
    expect(Math.abs(leadMs - requestDelayMs)).toBeLessThan(driftSinceRequestMs + ROUNDING_MS)
  })
  fc.assert(property, fuzzParams(500))
})

test('with earlier samples only, the new ticket is late by at most the delay of the fastest', () => {
  const property = fc.property(anySamples, fc.integer({ min: 1, max: 10_000 }), anyDelayMs, (samples, idleMs, decisionDelayMs) => {
    const { getLeadMs } = sampleClock(samples)
    const requestedAtMs = nowMs + idleMs
    nowMs = requestedAtMs + decisionDelayMs

    const leadMs = getLeadMs(requestedAtMs)
    expect(leadMs).toBeGreaterThan(-ROUNDING_MS)
    expect(leadMs).toBeLessThan(Math.min(...samples.map(({ requestDelayMs }) => requestDelayMs)) + ROUNDING_MS)
  })
  fc.assert(property, fuzzParams(500))
})

test.each([100, -100])('with earlier samples only, the new ticket follows a drift of %i ppm to within one delay', (driftPpm) => {
  const samples = Array.from({ length: 1_000 }, () => ({ idleMs: 10_000, requestDelayMs: 1, replyDelayMs: 1 }))
  const { getLeadMs } = sampleClock(samples, driftPpm)
  expect(Math.abs(getLeadMs(nowMs))).toBeLessThan(1 + ROUNDING_MS)
})
