/** `halocksmith/sqlite`: the exports of `halocksmith` without the other stores and the v2 API, for a smaller bundle. */

import { createLocksmith as createWithStores, type Locksmith } from '../locksmith/locksmith.js'
import type { LocksmithOptions } from '../options/locksmith.js'
import { sqliteProvider } from '../store/sqlite/provider.js'
import { createSingleStoreSet } from '../store/store-set.js'
import { preloadInJest } from '../util/lazy.js'

export * from '../api.js'

const STORES = createSingleStoreSet(sqliteProvider, 'halocksmith/sqlite')
preloadInJest()

/**
 * Creates a locksmith on SQLite. It needs the `url` of a local directory.
 *
 * @throws LockOptionError if an option is invalid, or selects another store
 * @example
 * const locksmith = createLocksmith({ url: 'file:.locks' })
 */
export function createLocksmith(options?: LocksmithOptions): Locksmith
export function createLocksmith(options?: LocksmithOptions, second?: unknown): Locksmith {
  return createWithStores(STORES, options, second)
}
