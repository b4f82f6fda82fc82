import { expect, test, vi } from 'vitest'
import { FakeClock } from '../../../../src/testing/fake-clock.js'
import { forEachYielding, TickBudget, yieldToEventLoop } from '../../../../src/util/async/yielding.js'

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

test('the callers that exhaust a TickBudget resume together', async () => {
  const budget = new TickBudget()
  expect(budget.yieldIfExhausted()).toBeUndefined()
  time.nowMs += 3
  const order: string[] = []
  const resume = async (name: string) => {
    await budget.yieldIfExhausted()
    order.push(name)
    queueMicrotask(() => order.push('microtask'))
  }
  await Promise.all([resume('first'), resume('second')])
  expect(order).toEqual(['first', 'second', 'microtask', 'microtask'])
})

test.each([
  { itemMs: 0, yields: false },
  { itemMs: 1, yields: true },
])('forEachYielding() with items of $itemMs ms yields: $yields', async ({ itemMs, yields }) => {
  let hasYielded = false
  setImmediate(() => (hasYielded = true))
  await forEachYielding(Array(200), () => (time.nowMs += itemMs))
  expect(hasYielded).toBe(yields)
})

test('a FakeClock does not advance while a TickBudget delays a caller', async () => {
  const [clock, budget] = [new FakeClock(0), new TickBudget()]
  const work = async () => {
    for (let request = 0; request < 6; request++) {
      await budget.yieldIfExhausted()
      time.nowMs += 3
    }
    return clock.now()
  }
  const [finishedAtMs] = await Promise.all([work(), clock.advance(1_000)])
  expect(finishedAtMs).toBe(0)
})
