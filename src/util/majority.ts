/** Returns the size of the smallest majority, ⌊n/2⌋ + 1. Any two majorities overlap. */
export function majoritySize(count: number): number {
  return Math.floor(count / 2) + 1
}
