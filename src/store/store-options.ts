/** The type of the options of all stores. It is the same for every entry point, and adds no code to a bundle. */

import type { MongodbStoreOptions } from './mongodb/provider.js'
import type { MysqlStoreOptions } from './mysql/provider.js'
import type { PostgresStoreOptions } from './postgres/provider.js'
import type { CommonStoreOptions } from './provider.js'
import type { RedisOptions } from './redis/options/redis-options.js'
import type { LockStore } from './store.js'

/** Options that select and configure the store. */
export interface StoreOptions extends CommonStoreOptions, PostgresStoreOptions, MysqlStoreOptions, MongodbStoreOptions, RedisOptions {
  /** A store instance, such as a `MemoryStore`. The locksmith never closes it. By default, the other options select the store. */
  store?: LockStore | undefined
}
