import { expect } from 'vitest'
import type { FakeClock } from '../../../src/testing/fake-clock.js'

/** The `LeaseManager`'s timer may outlive the last lease. Asserts that it then fires without setting another timer. */
export async function expectNoTimer(clock: FakeClock): Promise<void> {
  expect(clock.pending).toBeLessThanOrEqual(1)
  await clock.advance(60_000)
  expect(clock.pending).toBe(0)
}
