/** A seed decides its store and workload too, so that its number is all that a replay needs. */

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
