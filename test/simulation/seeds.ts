/** A seed decides its store and workload too, so that its number is all that a replay needs. */

import { Simulation } from './simulation.js'

export interface SeedFilter {
  readonly stores?: readonly string[] | undefined
  readonly workloads?: readonly string[] | undefined
}

/** Yields consecutive seeds, except for those with another store or workload. */
export function* selectSeeds(firstSeed: number, { stores, workloads }: SeedFilter): Iterable<number> {
  for (let seed = firstSeed; ; seed++) {
    const { store, workload } = new Simulation(seed).scenario
    if ((stores?.includes(store) ?? true) && (workloads?.includes(workload) ?? true)) yield seed
  }
}
