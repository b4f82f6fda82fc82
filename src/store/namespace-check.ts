/**
 * Rejects a prefix, table, database or directory whose name was probably damaged on its way from an .env file or a script. Its locks would
 * not exclude the processes that have the intended name.
 */

import { LockOptionError } from '../errors.js'
import type { CommonStoreOptions } from './provider.js'

const MISTAKES: readonly (readonly [pattern: RegExp, description: string])[] = [
  [/[\r\n]/, 'contains a line break'],
  [/^[\s'"`]|[\s'"`]$/, 'has white space or quotes around it'],
  // `$locks` may be intended, and `%C3%` is part of a percent-encoded character.
  [/\$[A-Z]|\$[{(]\s*\w|%[A-Z_]\w{2,}%/, 'contains a variable, which is not expanded'],
  [/undefined/, 'seems to be built from an unset variable'],
  // `docker run --env-file` and systemd keep a comment at the end of a line. `Build #12` is a name.
  [/\s#(?!\d)/, 'seems to end with a comment'],
]

/** @throws LockOptionError if the name looks damaged, unless the options allow that */
export function checkNamespace(option: string, name: string, { allowUnusualNames }: CommonStoreOptions): void {
  if (!allowUnusualNames) rejectDamage(option, name, findDamage(name))
}

/** Says what is wrong with a name, or returns undefined. */
export function findDamage(name: string): string | undefined {
  return MISTAKES.find(([pattern]) => pattern.test(name))?.[1]
}

/** The name is not corrected, because running processes may hold locks under it. @throws LockOptionError if there is damage */
export function rejectDamage(option: string, value: string, damage: string | undefined): void {
  if (damage === undefined) return

  const remedy = 'To keep its locks and results, pass allowUnusualNames: true. To correct it, first stop all processes that use it'
  throw new LockOptionError(option, value, `${damage}. ${remedy}`)
}
