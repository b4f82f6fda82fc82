/** Checks names of locks. */

import { createHash } from 'node:crypto'
import { checkWellFormed, readOption } from '../checks.js'
import { LockOptionError } from '../errors.js'

const LONGEST_NAME_BYTES = 512

/** @throws LockOptionError it is no well-formed text of at most 512 bytes in UTF-8. Names of the v2 API may be longer */
export function checkName(name: unknown, option = 'name', isOfV2 = false): string {
  if (typeof name !== 'string') throw new LockOptionError(option, name, 'must be a string')
  if (isLongName(name) && !isOfV2) {
    const bytes = Buffer.byteLength(name)
    throw new LockOptionError(option, name, `must have at most ${LONGEST_NAME_BYTES} bytes in UTF-8, this one has ${bytes}`)
  }
  checkWellFormed(option, name)
  return name
}

/** Whether a text is longer than a name may be. */
export function isLongName(text: string): boolean {
  // UTF-8 needs at most three bytes for each UTF-16 unit, so the bytes of short names need not be counted.
  return text.length * 3 > LONGEST_NAME_BYTES && Buffer.byteLength(text) > LONGEST_NAME_BYTES
}

/**
 * The stored name of a Web Lock or of a key of the v2 API, both of which may have any length: a long one is replaced by its beginning, for
 * people who read it, and a digest. Processes of different versions must agree on it, so it can't be changed.
 */
export function toStoredName(name: string): string {
  if (!isLongName(name)) return name
  const beginning = name.slice(0, 80).replace(/[\uD800-\uDBFF]$/, '')
  return `${beginning}…${createHash('sha256').update(name).digest('hex')}`
}

/** Checks one name, or an array of at least one. */
export function checkNames(names: unknown, isOfV2 = false): string[] {
  return readOption('names', names, () => {
    if (!Array.isArray(names)) return [checkName(names, 'name', isOfV2)]
    if (names.length === 0) throw new LockOptionError('names', names, 'must name at least one lock')
    // `map` would skip holes in the array.
    return Array.from(names, (name) => checkName(name, 'name', isOfV2))
  })
}
