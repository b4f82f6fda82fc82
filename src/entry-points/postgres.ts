/** `halocksmith/postgres`: the exports of `halocksmith` without the other stores and the v2 API, for a smaller bundle. */

import { createLocksmith as createWithStores, type Locksmith } from '../locksmith/locksmith.js'
import type { LocksmithOptions } from '../options/locksmith.js'
import { postgresProvider } from '../store/postgres/provider.js'
import { createSingleStoreSet } from '../store/store-set.js'
import { preloadInJest } from '../util/lazy.js'

export * from '../api.js'

const STORES = createSingleStoreSet(postgresProvider, 'halocksmith/postgres')
preloadInJest()

/**
 * Creates a locksmith on PostgreSQL. It needs `url` or `client`, and connects on first use.
 *
 * @throws LockOptionError if an option is invalid, or selects another store
 * @example
 * const locksmith = createLocksmith({ url: 'postgres://localhost/app' })
 */
export function createLocksmith(options?: LocksmithOptions): Locksmith
export function createLocksmith(options?: LocksmithOptions, second?: unknown): Locksmith {
  return createWithStores(STORES, options, second)
}
