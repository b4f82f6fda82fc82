import { expect, test, vi } from 'vitest'
import { TickBudget, yieldToEventLoop } from '../../../../src/util/async/yielding.js'

const time = vi.hoisted(() => ({ nowMs: 1_000 }))
vi.mock('../../../../src/util/time/native-timers.js', async (original) => ({
  ...(await original<typeof import('../../../../src/util/time/native-timers.js')>()),
  monotonicMs: () => time.nowMs,
}))

test('a TickBudget yields only after 3 ms in the same tick, and starts over in the next tick', async () => {
  const budget = new TickBudget()
  expect(budget.yieldIfExhausted()).toBeUndefined()
  time.nowMs += 2
  expect(budget.yieldIfExhausted()).toBeUndefined()
  time.nowMs += 1
  expect(budget.yieldIfExhausted()).toBeInstanceOf(Promise)
  await yieldToEventLoop()
  expect(budget.yieldIfExhausted()).toBeUndefined()
})
