/**
 * Runs the conformance suite on a backend in memory, with the harness of docs/custom-stores.md. The suite and the store wait as they do on
 * a real server, but the time jumps to the next timer. Import it before the library.
 */

import { vi } from 'vitest'
import { createRecordStore, type RecordBackend } from '../../../src/store/index.js'
import { type ConformanceCase, storeConformance } from '../../../src/testing/index.js'
import { ALL_CAPABILITIES, openPair, TEST_TIMINGS } from '../../support/store/store-cases.js'
import { MemoryDatabase } from './memory-records.js'

// The library avoids the global timers, which are the ones that Vitest replaces.
vi.mock('../../../src/util/time/native-timers.js', async (original) => ({
  ...(await original<object>()),
  setTimeout: (fire: () => void, delayMs: number) => setTimeout(fire, delayMs),
  clearTimeout: (timer: NodeJS.Timeout) => clearTimeout(timer),
  setImmediate: (fire: () => void) => setTimeout(fire, 0),
  monotonicMs: () => Date.now(),
  wallMs: () => Date.now(),
  uptimeMs: () => Number.NaN,
}))

export async function runInVirtualTime(run: () => Promise<void>): Promise<void> {
  if (!vi.isFakeTimers()) vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] })
  let isRunning = true
  const running = run()
  void Promise.allSettled([running]).then(() => (isRunning = false))
  while (isRunning) {
    await new Promise(setImmediate)
    vi.advanceTimersToNextTimer()
  }
  return running
}

/** Returns the cases that apply. Each run has a new database. */
export function virtualSuite(open: (database: MemoryDatabase) => RecordBackend, roundTripMs = 2): ConformanceCase[] {
  const timings = {
    ...TEST_TIMINGS,
    claimWindowMs: Math.max(TEST_TIMINGS.claimWindowMs, 8 * roundTripMs),
    waiterLifeMs: Math.max(TEST_TIMINGS.waiterLifeMs, 50 * roundTripMs),
  }
  let database: MemoryDatabase
  const openBackend = () => open(database)
  const cases = storeConformance({
    ...timings,
    ...ALL_CAPABILITIES,
    hintsOnly: true,
    openBackend,
    open: async () => openPair((prefix) => createRecordStore(openBackend(), { ...timings, prefix })),
  })
  return cases
    .filter(({ skip }) => skip === undefined)
    .map((testCase) => ({
      ...testCase,
      run() {
        database = new MemoryDatabase(
          () => Date.now(),
          () => new Promise((resolve) => setTimeout(resolve, roundTripMs / 2)),
        )
        return runInVirtualTime(testCase.run)
      },
    }))
}
