/**
 * The conformance suite for the `LockStore` contract in `src/store/store.ts`. Each case opens a new store and checks the result as another
 * process would see it. No case depends on a sleep being long enough.
 */

import { rejectRenamedMembers } from '../../../store/renamed-members.js'
import { backendConformance } from '../backend/suite.js'
import type { ConformanceCase } from '../case.js'
import { batchCases } from './cases/batches.js'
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
import { replacementCases } from './cases/replacements.js'
import { requestCases } from './cases/requests.js'
import { sizeCases } from './cases/sizes.js'
import { stealCases } from './cases/steals.js'
import { stressCases } from './cases/stress.js'
import { tokenCases } from './cases/tokens.js'
import { type StoreCase, StoreFixture } from './fixture.js'
import type { StoreHarness } from './harness.js'
import { TooSlowError } from './session.js'

export type { StoreHarness, StoreUnderTest } from './harness.js'

/** The largest factor by which short leases are extended on a slow machine: 40 ms becomes 1.28 s. */
const MAX_LEASE_SCALE = 32

/** The keys are the prefixes of the case names. Users filter by them, so they must not change. */
const GROUPS = {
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
  batches: batchCases,
  sizes: sizeCases,
  traffic: stressCases,
  outcomes: cachedResultCases,
  steals: stealCases,
  downgrades: downgradeCases,
  replacements: replacementCases,
  lives: processExitCases,
  dates: clockSkewCases,
  'full memory': outOfMemoryCases,
}

/**
 * Returns the conformance test cases for a custom `LockStore`. They work with any test runner.
 *
 * @param harness opens the store under test and declares its optional capabilities
 * @throws {LockOptionError} if the harness has a member under its name of version 3
 * @example
 * const cases = storeConformance({
 *   async open() {
 *     const store = new MemoryStore()
 *     return { store, close: () => store.close() }
 *   },
 * })
 * for (const { name, skip, run } of cases) test(name, { skip }, run) // node:test
 */
export function storeConformance(harness: StoreHarness): ConformanceCase[] {
  rejectRenamedMembers('harness', harness)
  const storeCases = Object.entries(GROUPS).flatMap(([group, cases]) =>
    cases.map((storeCase) => ({
      name: `${group}: ${storeCase.name}`,
      skip: storeCase.skip?.(harness) ?? (storeCase.needsLimits ? harness.refusesLimits : undefined),
      run: () => runCase(storeCase, harness),
    })),
  )
  return harness.openBackend ? [...backendConformance(harness.openBackend.bind(harness)), ...storeCases] : storeCases
}

/** Leases that expire during a case are short, to save time. If the machine is too slow for them, retries with leases twice as long. */
async function runCase(storeCase: StoreCase, harness: StoreHarness, leaseScale = 1): Promise<void> {
  const fixture = new StoreFixture(await harness.open(), harness, leaseScale)
  try {
    rejectRenamedMembers('store', fixture.store)
    await storeCase.run(fixture)
    await fixture.clear()
  } catch (error) {
    const shouldRetry = error instanceof TooSlowError && leaseScale < MAX_LEASE_SCALE
    if (shouldRetry) await fixture.clearAfterAbort().catch(() => undefined)
    // A cleanup error must not hide the original error.
    await fixture.close().catch(() => undefined)
    if (shouldRetry) return runCase(storeCase, harness, 2 * leaseScale)
    if (error instanceof TooSlowError) error.message += ". Increase the store's claimWindowMs and waiterLifeMs"
    throw error
  }
  await fixture.close()
}
