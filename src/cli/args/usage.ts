/** Mistakes in a command line, and what was probably meant. */

/** A mistake of the user. It is shown without a stack, and the exit code is that for wrong usage. */
export class UsageError extends Error {}

/** Returns the only argument of a command. @throws UsageError there is none, or more than one, or it is empty */
export function requireSingleName(command: string, [name, ...more]: readonly string[]): string {
  if (name === undefined || more.length > 0) throw new UsageError(`${command} needs one name: halocksmith ${command} NAME`)
  return requireNonEmptyName(name)
}

/** Refuses an empty name. All scripts with this mistake would share one lock. */
export function requireNonEmptyName(name: string): string {
  if (name === '') throw new UsageError('the name is empty: perhaps a variable is not set')
  return name
}

/** Finds the known word that was probably meant. Undefined: none is similar. */
export function findClosestMatch(word: string, known: readonly string[]): string | undefined {
  const distances = known.map((one) => [distance(word, one), one] as const).sort(([a], [b]) => a - b)
  const [best] = distances
  return best !== undefined && best[0] <= Math.max(2, Math.floor(word.length / 3)) && best[0] < word.length ? best[1] : undefined
}

/** How many letters have to be changed, added or removed to turn one word into the other. */
function distance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i)
  for (let i = 1; i <= a.length; i++) {
    const next = [i]
    for (let j = 1; j <= b.length; j++) {
      const change = (row[j - 1] as number) + (a[i - 1] === b[j - 1] ? 0 : 1)
      next.push(Math.min(change, (row[j] as number) + 1, (next[j - 1] as number) + 1))
    }
    row = next
  }
  return row[b.length] as number
}
