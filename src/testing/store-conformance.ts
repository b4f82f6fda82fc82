/**
 * Tests for all stores of what `src/store/store.ts` says. Each case gets a new store and checks the result as another process would see it.
 * None relies on a pause being long enough.
 */

import type { ConformanceCase } from './case.js'
import { claimCases } from './store/claims.js'
import { dateCases } from './store/dates.js'
import { downgradeCases } from './store/downgrades.js'
import { grantCases } from './store/grants.js'
import { handOverCases } from './store/hand-over.js'
import type { StoreHarness } from './store/harness.js'
import { Lab, type StoreCase } from './store/lab.js'
import { leaseCases } from './store/leases.js'
import { limitCases } from './store/limits.js'
import { lifeCases } from './store/lives.js'
import { memoryCases } from './store/memory.js'
import { nameCases } from './store/names.js'
import { outcomeCases } from './store/outcomes.js'
import { overviewCases } from './store/overview.js'
import { queueCases } from './store/queue.js'
import { releaseCases } from './store/releases.js'
import { requestCases } from './store/requests.js'
import { TooSlow } from './store/session.js'
import { stealCases } from './store/steals.js'
import { tokenCases } from './store/tokens.js'
import { trafficCases } from './store/traffic.js'

export type { StoreHarness, StoreUnderTest } from './store/harness.js'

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
  'handing on': handOverCases,
  overview: overviewCases,
  names: nameCases,
  traffic: trafficCases,
  outcomes: outcomeCases,
  steals: stealCases,
  downgrades: downgradeCases,
  lives: lifeCases,
  dates: dateCases,
  'full memory': memoryCases,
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
  const lab = new Lab(await harness.open(), harness, pace)
  try {
    await one.run(lab)
    await lab.clear()
  } catch (error) {
    const again = error instanceof TooSlow && pace < SLOWEST_PACE
    if (again) await lab.abandon().catch(() => undefined)
    // The first error must not be hidden by one of the clean-up.
    await lab.close().catch(() => undefined)
    if (again) return runCase(one, harness, 2 * pace)
    throw error
  }
  await lab.close()
}
