import { beforeEach, describe, expect, test } from 'vitest'
import { HandoffThrottle } from '../../../src/acquire/handoff-throttle.js'
import { flushPromises } from '../../support/store/fake-store.js'

const MAX_STEPS = 32

let throttle: HandoffThrottle
let executed: number[]

beforeEach(() => {
  throttle = new HandoffThrottle()
  executed = []
})

const range = (count: number) => Array.from({ length: count }, (_, i) => i)

/** Submits `count` steps with the same timestamp. */
function submitSteps(count: number, nowMs = 0): void {
  for (const i of range(count)) throttle.runOrDefer(nowMs, () => executed.push(i))
}

describe('within one event loop tick', () => {
  test('runs 32 steps synchronously', () => {
    submitSteps(MAX_STEPS)
    expect(executed).toEqual(range(MAX_STEPS))
  })

  test('defers further steps to the next tick, in order', async () => {
    submitSteps(MAX_STEPS + 3)
    expect(executed).toEqual(range(MAX_STEPS))
    await Promise.resolve()
    expect(executed).toHaveLength(MAX_STEPS)
    await flushPromises()
    expect(executed).toEqual(range(MAX_STEPS + 3))
  })

  test.each([
    [0.99, 2],
    [1, 1],
  ])('%d ms after the first step, %d of two steps run synchronously', async (laterMs, count) => {
    throttle.runOrDefer(10, () => executed.push(0))
    throttle.runOrDefer(10 + laterMs, () => executed.push(1))
    expect(executed).toHaveLength(count)
    await flushPromises()
    expect(executed).toEqual([0, 1])
  })
})

describe('the next tick', () => {
  test('resets the budget even if the previous tick did not exceed it', async () => {
    for (let round = 0; round < 3; round++) {
      executed = []
      submitSteps(MAX_STEPS, round * 100)
      expect(executed).toHaveLength(MAX_STEPS)
      await flushPromises()
    }
  })

  test('interrupts an endless chain of steps, so that timers and I/O are not starved', async () => {
    let steps = 0
    let stopped = false
    const step = () => {
      steps += 1
      // Mimics a chain of handoffs: each new holder runs one microtask later and hands the lock off again.
      if (!stopped) void Promise.resolve().then(() => throttle.runOrDefer(0, step))
    }
    throttle.runOrDefer(0, step)
    for (let round = 1; round <= 5; round++) {
      await flushPromises()
      expect(steps).toBeGreaterThan((round - 1) * MAX_STEPS)
      expect(steps).toBeLessThanOrEqual((round + 1) * (MAX_STEPS + 1))
    }
    stopped = true
    await flushPromises()
  })
})

test('flush() runs deferred steps synchronously and only once', async () => {
  submitSteps(MAX_STEPS + 2)
  throttle.flush()
  expect(executed).toEqual(range(MAX_STEPS + 2))
  await flushPromises()
  expect(executed).toHaveLength(MAX_STEPS + 2)
})
