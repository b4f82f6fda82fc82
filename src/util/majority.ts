/** Returns the size of the smallest majority, ⌊n/2⌋ + 1. Any two majorities overlap. */
export function majoritySize(count: number): number {
  return Math.floor(count / 2) + 1
}

/** Returns the largest value that a majority of `count` members reach. `values` must be those of at least a majority. */
export function getMajorityValue(values: readonly number[], count: number): number {
  return values.toSorted((a, b) => b - a)[majoritySize(count) - 1] as number
}
