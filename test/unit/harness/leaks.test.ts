import { EventEmitter } from 'node:events'
import { expect, test } from 'vitest'
import {
  activeResources,
  expectNoMoreResources,
  getIncreases,
  heapUsedAfterGc,
  listenerCounts,
  trackResources,
} from '../../support/util/leaks.js'
import { until } from '../../support/util/until.js'

test('reports only the counts that increased', () => {
  expect(getIncreases({ a: 2, b: 1 }, { a: 3, b: 1, c: 2 })).toEqual({ a: 1, c: 2 })
  expect(getIncreases({ a: 2 }, { a: 1 })).toEqual({})
})

test('detects a leaked timer', async () => {
  const before = activeResources()
  const timer = setInterval(() => {}, 60_000)
  expect(getIncreases(before, activeResources())).toEqual({ Timeout: 1 })
  // Not compared with `before`: a timer of the test runner may have fired since, which would offset the leaked one.
  await expect(expectNoMoreResources({}, 5)).rejects.toThrow(/leaked resources: .*"Timeout":\d/)
  clearInterval(timer)
  await expectNoMoreResources(before)
})

test("detects a leaked unref'd timer and records where it was created", async () => {
  const tracker = trackResources()
  const timer = setTimeout(() => {}, 60_000).unref()
  expect(tracker.alive().Timeout).toBe(1)
  expect(tracker.origins('Timeout')[0]).toContain('leaks.test.ts')
  clearTimeout(timer)
  // The destroy hook runs one tick later. The timers that until() creates in the meantime are ignored.
  await until(() => !tracker.origins('Timeout').some((stack) => /leaks\.test\.ts/.test(stack) && !/until\.ts/.test(stack)))
  tracker.stop()
})

test('counts the listeners of an emitter per event', () => {
  const emitter = new EventEmitter()
  emitter.on('error', () => {}).on('error', () => {})
  emitter.on('ready', () => {})
  expect(listenerCounts(emitter)).toEqual({ error: 2, ready: 1 })
})

test('measures retained memory and excludes garbage', () => {
  const before = heapUsedAfterGc()
  let retained: number[][] | undefined = Array.from({ length: 1_000 }, () => new Array(1_000).fill(0.5))
  const growthBytes = heapUsedAfterGc() - before
  expect(retained).toHaveLength(1_000)
  retained = undefined
  expect(growthBytes).toBeGreaterThan(7_000_000)
  expect(heapUsedAfterGc() - before).toBeLessThan(growthBytes / 4)
})
