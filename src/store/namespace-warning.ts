/** Warns about a prefix, table or database whose name was probably damaged on its way from an .env file or a script. */

import { formatValue } from '../errors.js'
import type { Warnings } from '../warnings.js'

const MISTAKES: readonly (readonly [pattern: RegExp, description: string])[] = [
  [/[\r\n]/, 'contains a line break'],
  [/^[\s'"`]|[\s'"`]$/, 'has white space or quotes around it'],
  // `$locks` may be intended, and `%C3%` is part of a percent-encoded character.
  [/\$[{(A-Z]|%[A-Z_]\w{2,}%/, 'contains a variable, which is not expanded'],
  [/\bundefined\b/, 'seems to be built from an unset variable'],
]

/** The name is not corrected, because running processes may hold locks under it. */
export function warnAboutNamespace(kind: 'prefix' | 'table' | 'collection' | 'database', name: string, warnings: Warnings): void {
  const [, mistake] = MISTAKES.find(([pattern]) => pattern.test(name)) ?? []
  if (mistake === undefined) return

  const effect = `Its locks do not exclude programs that use the intended ${kind}`
  warnings.adviseOnce('NAMESPACE', `The ${kind} ${formatValue(name)} ${mistake}. ${effect}. Correct it in all processes together`)
}
