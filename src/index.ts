/**
 * Distributed locks on SQLite, PostgreSQL, MySQL, MongoDB or Redis: mutexes, semaphores, read-write locks and leader election.
 *
 * `require('halocksmith')` and the default export are the factory function of the v2 API. With `require`, all other exports are its properties.
 */

import type { CloseOptions, Locksmith } from './locksmith/locksmith.js'
import type { LocksmithOptions } from './options/locksmith.js'
import type { NodeAddress } from './store/redis/options/targets.js'
import { lazy, preloadInJest } from './util/lazy.js'
import type { HalocksmithOptions, LockFunction } from './v2/lock-function.js'
import type { V2OptionsInput } from './v2/options.js'

export * from './api.js'
export type { HalocksmithOptions, LockCallback, LockFunction, Release } from './v2/lock-function.js'

const core = lazy((): typeof import('./locksmith/locksmith.js') => require('./locksmith/locksmith.js'))
const stores = lazy((): typeof import('./store/all-stores.js') => require('./store/all-stores.js'))
const v2 = lazy((): typeof import('./v2/lock-function.js') => require('./v2/lock-function.js'))
preloadInJest()

/**
 * Creates a {@link Locksmith}, which acquires distributed locks in SQLite, PostgreSQL, MySQL, MongoDB or Redis. It connects on first use.
 * Create one and share it within the process; in Cloudflare Workers, create one for each request or Durable Object. A pending lock request
 * keeps the process alive; a held lock does not.
 *
 * @throws LockOptionError if no option selects a store, or if an option is invalid, unknown, or conflicts with another
 * @example
 * const locksmith = createLocksmith({ url: 'redis://localhost:6379' }) // or 'postgres://…', 'mysql://…', 'mongodb://…', 'file:.locks'
 * await locksmith.using('invoice:42', async () => sendInvoice(42))
 * await locksmith.close()
 */
export function createLocksmith(options?: LocksmithOptions): Locksmith
export function createLocksmith(options?: LocksmithOptions, second?: unknown): Locksmith {
  return core().createLocksmith(stores().ALL_STORES, options, second)
}

/**
 * Creates a {@link LockFunction} of the v2 API: `lock([key], (err, release) => …)`. For new code, use {@link createLocksmith}.
 *
 * @throws LockOptionError if an option is invalid
 */
export default function halocksmith(options?: HalocksmithOptions | string | number | readonly NodeAddress[]): LockFunction {
  return v2().createLockFunction(options)
}

/** The class form of the v2 API, as in halocksmith 2. For new code, use {@link createLocksmith}. */
export class HALocksmith {
  /** Acquires the lock on a key. See {@link LockFunction}. */
  readonly lock: LockFunction

  /** Accepts the same options as `halocksmith()`. @throws LockOptionError if an option is invalid */
  constructor(options?: V2OptionsInput) {
    this.lock = v2().createLockFunction(options)
  }

  /** The underlying {@link Locksmith}, which offers the current API on the same connection. */
  get locksmith(): Locksmith {
    return this.lock.locksmith
  }

  /** Closes the underlying locksmith. See {@link Locksmith.close}. */
  close(options?: CloseOptions): Promise<void> {
    return this.lock.close(options)
  }
}
