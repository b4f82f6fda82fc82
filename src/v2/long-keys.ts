/** Keys of the v2 API may be longer than names. The locksmith then gets a name with a digest, and errors still have the key. */

import { isLockError } from '../errors.js'
import { isLongName, toStoredName } from '../options/names.js'

/**
 * The names to acquire for a key.
 *
 * @param isShared processes of halocksmith 2 lock the same key. They know only the whole key; the digest is for newer ones that no longer share
 */
export function getLockNames(key: string, isShared: boolean): string[] {
  return isShared && isLongName(key) ? [toStoredName(key), key] : [toStoredName(key)]
}

/** Makes an error about the name say the key. */
export function setErrorKey(error: unknown, key: string): unknown {
  return isLockError(error) && error.key !== undefined && error.key !== key ? Object.assign(error, { key }) : error
}
