/** Usage errors, and "did you mean" suggestions for misspelled commands and options. */

/** An invalid command line. It is printed without a stack trace, and the exit code is 64. */
export class UsageError extends Error {}

/** Returns the only positional argument. @throws UsageError unless there is exactly one, and it is not empty */
export function requireSingleName(command: string, [name, ...extra]: readonly string[]): string {
  if (name === undefined || extra.length > 0) throw new UsageError(`${command} requires exactly one lock name: halocksmith ${command} NAME`)
  return requireNonEmptyName(name)
}

/** Rejects an empty name, usually from an unset variable: all scripts with that mistake would share one lock. */
export function requireNonEmptyName(name: string): string {
  if (name === '') throw new UsageError('the name is empty. Check for an unset shell variable')
  return name
}

/** Omits the value from an unknown command or option, such as `--url=…` before the command. It may contain a password. */
export const formatUnknownWord = (word: string): string => word.replace(/([=:]).+/s, '$1…')

/** Returns the candidate that is most similar to `word`, or undefined if none is close. */
export function findClosestMatch(word: string, candidates: readonly string[]): string | undefined {
  const distances = candidates.map((candidate) => [editDistance(word, candidate), candidate] as const).sort(([a], [b]) => a - b)
  const [best] = distances
  return best !== undefined && best[0] <= Math.max(2, Math.floor(word.length / 3)) && best[0] < word.length ? best[1] : undefined
}

/** Returns the Levenshtein distance between two strings. */
function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i)
  for (let i = 1; i <= a.length; i++) {
    const next = [i]
    for (let j = 1; j <= b.length; j++) {
      const substitution = (row[j - 1] as number) + (a[i - 1] === b[j - 1] ? 0 : 1)
      next.push(Math.min(substitution, (row[j] as number) + 1, (next[j - 1] as number) + 1))
    }
    row = next
  }
  return row[b.length] as number
}
