/**
 * Tests for all stores of what `src/store/store.ts` says. Each case gets a new store and checks the result as another process would see it.
 * None relies on a pause being long enough.
 */

import type { ConformanceCase } from '../case.js'
import { cachedResultCases } from './cases/cached-results.js'
import { claimCases } from './cases/claims.js'
import { clockSkewCases } from './cases/clock-skew.js'
import { downgradeCases } from './cases/downgrades.js'
import { grantCases } from './cases/grants.js'
import { handoffCases } from './cases/handoff.js'
import { leaseCases } from './cases/leases.js'
import { limitCases } from './cases/limits.js'
import { nameCases } from './cases/names.js'
import { outOfMemoryCases } from './cases/out-of-memory.js'
import { processExitCases } from './cases/process-exit.js'
import { queryCases } from './cases/query.js'
import { queueCases } from './cases/queue.js'
import { releaseCases } from './cases/releases.js'
import { requestCases } from './cases/requests.js'
import { stealCases } from './cases/steals.js'
import { stressCases } from './cases/stress.js'
import { tokenCases } from './cases/tokens.js'
import { type StoreCase, StoreFixture } from './fixture.js'
import type { StoreHarness } from './harness.js'
import { TooSlowError } from './session.js'

export type { StoreHarness, StoreUnderTest } from './harness.js'

/** How much longer leases may become on a slow machine: 40 ms then are 1.28 s. */
const SLOWEST_PACE = 32

const TOPICS = {
  claims: claimCases,
  limits: limitCases,
  requests: requestCases,
  queue: queueCases,
  tokens: tokenCases,
  leases: leaseCases,
  grants: grantCases,
  releases: releaseCases,
  'handing on': handoffCases,
  overview: queryCases,
  names: nameCases,
  traffic: stressCases,
  outcomes: cachedResultCases,
  steals: stealCases,
  downgrades: downgradeCases,
  lives: processExitCases,
  dates: clockSkewCases,
  'full memory': outOfMemoryCases,
}

/**
 * All cases of the suite, for any test runner.
 *
 * ```js
 * for (const { name, skip, run } of storeConformance({ open: () => openMyStore() })) test(name, { skip }, run) // as in node:test
 * ```
 */
export function storeConformance(harness: StoreHarness): ConformanceCase[] {
  return Object.entries(TOPICS).flatMap(([topic, cases]) =>
    cases.map((one) => ({
      name: `${topic}: ${one.name}`,
      skip: one.skip?.(harness) ?? (one.needsLimits ? harness.refusesLimits : undefined),
      run: () => runCase(one, harness),
    })),
  )
}

/** Leases that end during a case are short, to save time. If the machine is too slow for that, the case is repeated with leases twice as long. */
async function runCase(one: StoreCase, harness: StoreHarness, pace = 1): Promise<void> {
  const lab = new StoreFixture(await harness.open(), harness, pace)
  try {
    await one.run(lab)
    await lab.clear()
  } catch (error) {
    const again = error instanceof TooSlowError && pace < SLOWEST_PACE
    if (again) await lab.clearAfterAbort().catch(() => undefined)
    // The first error must not be hidden by one of the clean-up.
    await lab.close().catch(() => undefined)
    if (again) return runCase(one, harness, 2 * pace)
    throw error
  }
  await lab.close()
}
