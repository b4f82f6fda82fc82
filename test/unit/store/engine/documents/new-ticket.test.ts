import { expect, onTestFinished, test, vi } from 'vitest'
import { dateNewTicket } from '../../../../../src/store/engine/documents/new-ticket.js'
import { ServerClock } from '../../../../../src/store/engine/optimistic/server-clock.js'
import { systemClock } from '../../../../../src/util/time/clock.js'
import { DRIFT } from '../../../../../src/util/time/lease-timing.js'

const SERVER_MS = 1_800_000_000_000
const WAITING = { status: 'waiting', ticket: 1, nextEndMs: 0 } as const

test.each([
  ['at once', 0, 0, 0],
  ['after an idle period', 0, 9_000, 9_000],
  ['after a late reply', 800, 800, 800],
  ['before a late reply', 800, 0, 800],
])("the new ticket is the server's time at a request that is made %s", (_, repliedMs, requestedMs, decidedMs) => {
  const startMs = systemClock.now()
  const now = vi.spyOn(systemClock, 'now').mockReturnValue(startMs + repliedMs)
  onTestFinished(() => now.mockRestore())
  const clock = new ServerClock(10_000)
  clock.recordSample(SERVER_MS, startMs)

  now.mockReturnValue(startMs + decidedMs)
  const { newTicket } = dateNewTicket(WAITING, clock.now(), startMs + requestedMs) as { newTicket: number }
  // Only the margin for drift during the round trip remains.
  expect(newTicket / 1_000).toBeCloseTo(SERVER_MS + requestedMs + DRIFT * repliedMs, 1)
})
