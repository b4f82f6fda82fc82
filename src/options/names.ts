/** Validates lock names, and shortens those that are too long to store. */

import { createHash } from 'node:crypto'
import { checkWellFormed, MAX_NAME_COUNT, readOption } from '../checks.js'
import { LockOptionError } from '../errors.js'

const MAX_NAME_BYTES = 512
/** For a Web Lock or a v2 key: see {@link toStoredName}. */
const MAX_LONG_NAME_BYTES = 1_048_576
/** A longer list is refused unread. */
const MAX_NAMES_WITH_REPEATS = 200_000

/** @throws LockOptionError unless the name is a well-formed string of at most 512 UTF-8 bytes, or of 1 MiB with `allowLong` */
export function checkName(name: unknown, option = 'name', allowLong = false): string {
  if (typeof name !== 'string') throw new LockOptionError(option, name, 'must be a string')
  const maxBytes = allowLong ? MAX_LONG_NAME_BYTES : MAX_NAME_BYTES
  if (isLongName(name, maxBytes)) {
    throw new LockOptionError(option, name, `must be at most ${maxBytes} bytes in UTF-8, but is ${Buffer.byteLength(name)}`)
  }
  checkWellFormed(option, name)
  return name
}

export function isLongName(name: string, maxBytes = MAX_NAME_BYTES): boolean {
  // A UTF-16 code unit needs at most three UTF-8 bytes, so short names skip the count.
  return name.length * 3 > maxBytes && Buffer.byteLength(name) > maxBytes
}

/**
 * Returns the stored name for a Web Lock or a v2 key, which may be longer than other names. A long name becomes a readable prefix plus a digest.
 * Processes of different versions must agree on this format, so it cannot change.
 */
export function toStoredName(name: string): string {
  if (!isLongName(name)) return name
  const prefix = name.slice(0, 80).replace(/[\uD800-\uDBFF]$/, '')
  return `${prefix}…${createHash('sha256').update(name).digest('hex')}`
}

export function checkNames(names: unknown, allowLong = false): string[] {
  return readOption('names', names, () => {
    if (!Array.isArray(names)) return [checkName(names, 'name', allowLong)]
    if (names.length === 0) throw new LockOptionError('names', names, 'must contain at least one name')
    if (hasTooManyNames(names)) {
      throw new LockOptionError(
        'names',
        names,
        `must contain at most ${MAX_NAME_COUNT} names. Lock one name for the whole batch, or split it`,
      )
    }
    // `map` would skip holes in the array.
    return Array.from(names, (name) => checkName(name, 'name', allowLong))
  })
}

function hasTooManyNames(names: readonly unknown[]): boolean {
  if (names.length <= MAX_NAME_COUNT) return false
  if (names.length > MAX_NAMES_WITH_REPEATS) return true
  return new Set(names).size > MAX_NAME_COUNT
}
