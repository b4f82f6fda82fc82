import fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { dateNewTicket } from '../../../../../src/store/engine/documents/new-ticket.js'
import { ServerClock } from '../../../../../src/store/engine/optimistic/server-clock.js'
import { systemClock } from '../../../../../src/util/time/clock.js'
import { fuzzParams } from '../../../../support/util/fuzz.js'

const SERVER_START_MS = 1_800_000_000_000
const ROUNDING_MS = 0.01
const WAITING = { status: 'waiting', ticket: 1, nextEndMs: 0 } as const

const anyDelayMs = fc.oneof(fc.nat(2), fc.nat(2_000))
const anySample = fc.record({ idleMs: fc.nat(60_000), requestDelayMs: anyDelayMs, replyDelayMs: anyDelayMs })

test("the new ticket is the server's time at the request, plus at most the delay of the fastest request", () => {
  const startMs = systemClock.now()
  let elapsedMs = 0
  vi.spyOn(systemClock, 'now').mockImplementation(() => startMs + elapsedMs)
  vi.spyOn(systemClock, 'missedMs').mockReturnValue(0)
  onTestFinished(() => void vi.restoreAllMocks())

  const property = fc.property(fc.array(anySample, { minLength: 1 }), fc.nat(10_000), anyDelayMs, (samples, idleMs, decisionDelayMs) => {
    const clock = new ServerClock(10_000)
    elapsedMs = 0
    for (const sample of samples) {
      const sentMs = elapsedMs + sample.idleMs
      elapsedMs = sentMs + sample.requestDelayMs + sample.replyDelayMs
      clock.recordSample(SERVER_START_MS + sentMs + sample.requestDelayMs, startMs + sentMs)
    }
    elapsedMs += idleMs
    const requestedMs = elapsedMs - decisionDelayMs

    const { newTicket } = dateNewTicket(WAITING, clock.now(), startMs + requestedMs) as { newTicket: number }
    const aheadMs = newTicket / 1_000 - (SERVER_START_MS + requestedMs)
    expect(aheadMs).toBeGreaterThan(-ROUNDING_MS)
    expect(aheadMs).toBeLessThan(Math.min(...samples.map(({ requestDelayMs }) => requestDelayMs)) + ROUNDING_MS)
  })
  fc.assert(property, fuzzParams(500))
})

test.each([1, -1])('the new ticket follows a server clock that drifts by %i ms in ten seconds', (driftMs) => {
  const startMs = systemClock.now()
  const now = vi.spyOn(systemClock, 'now')
  vi.spyOn(systemClock, 'missedMs').mockReturnValue(0)
  onTestFinished(() => void vi.restoreAllMocks())
  const clock = new ServerClock(10_000)
  for (let count = 0; count <= 1_000; count += 1) {
    const localMs = startMs + count * 10_000
    now.mockReturnValue(localMs + 1)
    clock.recordSample(SERVER_START_MS + count * (10_000 + driftMs), localMs - 1)
  }

  const { newTicket } = dateNewTicket(WAITING, clock.now(), startMs + 1_000 * 10_000) as { newTicket: number }
  expect(Math.abs(newTicket / 1_000 - (SERVER_START_MS + 1_000 * (10_000 + driftMs)))).toBeLessThan(1 + ROUNDING_MS)
})
