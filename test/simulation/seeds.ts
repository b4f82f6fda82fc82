/** A seed decides its store and workload too, so that its number is all that a replay needs. */

import { Simulation, toDiceState } from './simulation.js'

export interface SeedFilter {
  readonly stores?: readonly string[] | undefined
  readonly workloads?: readonly string[] | undefined
}

/** Yields consecutive seeds, except for those with another store or workload, and those that repeat an earlier one. */
export function* selectSeeds(firstSeed: number, { stores, workloads }: SeedFilter): Iterable<number> {
  const states = new Set<number>()
  for (let seed = firstSeed; ; seed++) {
    if (states.size === states.add(toDiceState(seed)).size) continue
    const { store, workload } = new Simulation(seed).scenario
    if ((stores?.includes(store) ?? true) && (workloads?.includes(workload) ?? true)) yield seed
  }
}
