import { expect } from 'vitest'
import { withStandstill } from '../support/processes/standstill.js'
import { settles } from '../support/util/settles.js'

/** Resolves to the result of `work`, and asserts a time limit that the library promises. Time in which the machine stalls does not count. */
export async function expectWithin<T>(limitMs: number, work: () => Promise<T>): Promise<T> {
  const sinceMs = performance.now()
  const { result, standstillMs } = await withStandstill(() => settles(work()))
  expect(performance.now() - sinceMs).toBeLessThan(limitMs + standstillMs)
  return result
}
