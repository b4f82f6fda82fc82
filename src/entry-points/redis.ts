/** `halocksmith/redis`: the exports of `halocksmith` without the other stores and the v2 API, for a smaller bundle. */

import { createLocksmith as createWithStores, type Locksmith } from '../locksmith/locksmith.js'
import type { LocksmithOptions } from '../options/locksmith.js'
import { redisProvider } from '../store/redis/provider.js'
import { createSingleStoreSet } from '../store/store-set.js'
import { preloadInJest } from '../util/lazy.js'

export * from '../api.js'

const STORES = createSingleStoreSet(redisProvider, 'halocksmith/redis')
preloadInJest()

/**
 * Creates a locksmith on Redis. It connects on first use.
 *
 * @throws LockOptionError if an option is invalid, or if the options select no Redis server
 * @example
 * const locksmith = createLocksmith({ url: 'redis://localhost:6379' })
 */
export function createLocksmith(options?: LocksmithOptions): Locksmith
export function createLocksmith(options?: LocksmithOptions, second?: unknown): Locksmith {
  return createWithStores(STORES, options, second)
}
