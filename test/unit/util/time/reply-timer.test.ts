import { expect, test, vi } from 'vitest'
import { FakeClock } from '../../../../src/testing/index.js'
import { setReplyTimer } from '../../../../src/util/time/reply-timer.js'

/** Sets a timer of 2 s that fires `lateMs` late. */
async function fireLate(lateMs: number, maxGraceMs?: number) {
  const clock = new FakeClock()
  let skewMs = 0
  const delaysMs: number[] = []
  const after: FakeClock['after'] = (delayMs, fire) => {
    delaysMs.push(delayMs)
    return clock.after(delayMs + 1, fire)
  }
  const fire = vi.fn()
  const timer = setReplyTimer({ now: () => clock.now() + skewMs, after }, 2_000, fire, maxGraceMs)
  skewMs = lateMs - 1
  await clock.advance(2_001)
  return { clock, timer, fire, graceMs: delaysMs[1] }
}

test('fires at once if it is on time', async () => {
  expect((await fireLate(5)).fire).toHaveBeenCalledTimes(1)
})

test.each([
  [300, undefined, 300],
  [60_000, undefined, 1_000],
  [300, 0, 0],
])('%i ms late, with a limit of %s, waits %i ms more', async (lateMs, maxGraceMs, expectedMs) => {
  const { clock, fire, graceMs } = await fireLate(lateMs, maxGraceMs)
  expect([graceMs, fire.mock.calls.length]).toEqual([expectedMs, 0])
  await clock.advance(expectedMs + 1)
  expect(fire).toHaveBeenCalledTimes(1)
})

test('can be canceled during the additional wait', async () => {
  const { clock, timer } = await fireLate(300)
  timer.cancel()
  expect(clock.pending).toBe(0)
})
