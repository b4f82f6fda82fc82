import { expect } from 'vitest'
import { measureStall } from '../processes/stall.js'
import { settles } from './settles.js'

/** Resolves to the result of `work`, and asserts a time limit that the library guarantees. Machine stalls do not count toward the limit. */
export async function expectWithin<T>(limitMs: number, work: () => Promise<T>): Promise<T> {
  const startMs = performance.now()
  const { result, stallMs } = await measureStall(() => settles(work()))
  expect(performance.now() - startMs).toBeLessThan(limitMs + stallMs)
  return result
}
