// Runs "A quota and a gap between calls" of docs/rate-limit-recipes.md behind a backlog, on a fake clock.

import { expect, test } from 'vitest'
import type { ControllableRateLimiter } from '../../src/rate-limit/index.js'
import { countMostInWindow, createFixture, type Send } from './rate-limit-fixture.js'

const MINUTE_MS = 60_000
const CALL_COUNT = 300

/**
 * Makes all calls at once, and returns what a provider sees that is slow in the first minute.
 *
 * @param stallMs how long the inner limiter starts no call at first, as when the store fails after the outer one has counted them
 */
async function sendBacklog(replacements = {}, stallMs = 0) {
  const { clock, delay, run } = createFixture('rate-limit-recipes')
  type Recipe = { callShop(send: Send): Promise<unknown>; gap: ControllableRateLimiter }
  const { callShop, gap } = await run<Recipe>('A quota and a gap between calls', '{ callShop, gap }', {}, replacements)
  await gap.pause(stallMs)
  const beganAtMs = clock.now()
  const startsMs: number[] = []
  let runningCount = 0
  let mostRunning = 0
  async function send(): Promise<void> {
    const elapsedMs = clock.now() - beganAtMs
    startsMs.push(elapsedMs)
    mostRunning = Math.max(mostRunning, ++runningCount)
    await delay(elapsedMs < MINUTE_MS ? 2_500 : 50)
    runningCount--
  }
  const calls = Promise.all(Array.from({ length: CALL_COUNT }, () => callShop(send)))
  await Promise.all([calls, clock.advance(20 * MINUTE_MS)])

  const lastHundredMs = startsMs.at(-1)! - startsMs.at(-101)!
  return {
    mostPerMinute: countMostInWindow(startsMs, MINUTE_MS),
    mostPerGap: countMostInWindow(startsMs, 250),
    mostRunning,
    callsPerMinute: (100 * MINUTE_MS) / lastHundredMs,
  }
}

test.for([1, 20])('keeps all three limits at nearly the full rate, with a concurrency of %i', async (concurrency) => {
  const seen = await sendBacklog({ 'concurrency: 1': `concurrency: ${concurrency}` })
  expect(seen).toMatchObject({ mostPerMinute: 100, mostPerGap: 1 })
  expect(seen.mostRunning).toBeLessThanOrEqual(concurrency)
  expect(seen.callsPerMinute).toBeGreaterThan(95)
})

test('would exceed the quota with concurrency on the inner limiter', async () => {
  const seen = await sendBacklog({ 'concurrency: 1,': '', 'maxCalls: 1 }': 'maxCalls: 1, concurrency: 1 }' })
  expect(seen.mostPerMinute).toBeGreaterThan(150)
})

test.for([
  [100, 110],
  [90, 100],
])('after a stall, a maxCalls of %i and a concurrency of 10 start %i calls in a minute', async ([maxCalls, mostPerMinute]) => {
  const replacements = { 'concurrency: 1': 'concurrency: 10', 'maxCalls: 100': `maxCalls: ${maxCalls}` }
  expect(await sendBacklog(replacements, 2 * MINUTE_MS)).toMatchObject({ mostPerMinute })
})
