/** A seed decides its store and workload too, so that its number is all that a replay needs. */

import { usesPools } from './invariants/limiter-size.js'
import type { Scenario } from './scenario.js'
import { Simulation, toDiceState } from './simulation.js'

export interface SeedFilter {
  readonly stores?: readonly string[] | undefined
  readonly workloads?: readonly string[] | undefined
  readonly accepts?: (scenario: Scenario) => boolean
}

/** Yields consecutive seeds, except for those that the filter excludes, and those that repeat an earlier one. */
export function* selectSeeds(firstSeed: number, { stores, workloads, accepts }: SeedFilter): Iterable<number> {
  const states = new Set<number>()
  for (let seed = firstSeed; ; seed++) {
    if (states.size === states.add(toDiceState(seed)).size) continue
    const { scenario } = new Simulation(seed)
    const { store, workload } = scenario
    if ((stores?.includes(store) ?? true) && (workloads?.includes(workload) ?? true) && (accepts?.(scenario) ?? true)) yield seed
  }
}

export const RARE_SEED_COUNT = 20

/**
 * Yields `count` seeds, and then the next ones with a large limit and without pools. Only about one seed in 450 is such a one, but it has
 * all cases of "permits are merged" and many of "concurrency". Alone, it would decide their shares by the faults that it happens to draw.
 */
export function* addRareSeeds(firstSeed: number, count: number, filter: SeedFilter): Iterable<number> {
  let nextSeed = firstSeed
  let yieldedCount = 0
  for (const seed of selectSeeds(firstSeed, filter)) {
    if (yieldedCount === count) break
    yield seed
    yieldedCount += 1
    nextSeed = seed + 1
  }
  yield* selectSeeds(nextSeed, { workloads: ['largeLimit'], accepts: (scenario) => !usesPools(scenario) })
}
