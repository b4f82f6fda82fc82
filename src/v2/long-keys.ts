/** A v2 key may be longer than a lock name. The locksmith then uses a name with a digest, while errors still report the key. */

import { isLockError } from '../errors.js'
import { isLongName, toStoredName } from '../options/names.js'

/** With `setnx`, a long key locks two names: halocksmith 2 knows only the full key, and processes without `setnx` know only the digest. */
export function getLockNames(key: string, usesSetnxProtocol: boolean): string[] {
  return usesSetnxProtocol && isLongName(key) ? [toStoredName(key), key] : [toStoredName(key)]
}

/** Replaces the stored name in `error.key` with the user's key. */
export function setErrorKey(error: unknown, key: string): unknown {
  return isLockError(error) && error.key !== undefined && error.key !== key ? Object.assign(error, { key }) : error
}
