/** The smallest majority: ⌊n/2⌋ + 1. Any two majorities have a member in common. */
export function majoritySize(count: number): number {
  return Math.floor(count / 2) + 1
}
