import { expect } from 'vitest'
import { withStandstill } from '../support/processes/standstill.js'
import { settles } from '../support/util/settles.js'

/** Resolves to the result of `work`, and asserts a time limit that the library guarantees. Machine stalls do not count toward the limit. */
export async function expectWithin<T>(limitMs: number, work: () => Promise<T>): Promise<T> {
  const startMs = performance.now()
  const { result, standstillMs } = await withStandstill(() => settles(work()))
  expect(performance.now() - startMs).toBeLessThan(limitMs + standstillMs)
  return result
}
