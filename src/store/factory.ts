/** Selects and opens the store that a locksmith's options specify. Each store validates its own options, in its own subdirectory. */

import { checkObject, readOption } from '../checks.js'
import { LockOptionError } from '../errors.js'
import { lazy } from '../util/lazy.js'
import { warnOnce } from '../warnings.js'
import { adaptStore } from './deprecated-names.js'
import { parseFileUrl } from './file/url.js'
import { type ClientDetector, findMissingStoreMethod } from './misplaced-options.js'
import type { PostgresSettings } from './postgres/connection/store-connections.js'
import type { PostgresOptions } from './postgres/options.js'
import { isPostgresUrl } from './postgres/url.js'
import { checkIntendedForRedis } from './redis/options/mistaken-urls.js'
import {
  checkPrefix,
  DEFAULT_PREFIX,
  REDIS_OPTIONS,
  type RedisOptions,
  type RedisSettings,
  resolveRedisOptions,
} from './redis/options/redis-options.js'
import type { LockStore } from './store.js'
import { explainUnsupportedClient } from './unsupported-clients.js'

const file = lazy((): typeof import('./file/open.js') => require('./file/open.js'))
const postgres = lazy((): typeof import('./postgres/open.js') => require('./postgres/open.js'))
const postgresOptions = lazy((): typeof import('./postgres/options.js') => require('./postgres/options.js'))
const redisClients = lazy((): typeof import('./redis/clients/detect.js') => require('./redis/clients/detect.js'))
const redis = lazy((): typeof import('./redis/open.js') => require('./redis/open.js'))

/** Options that select and configure the store. */
export interface StoreOptions extends RedisOptions {
  /** Options for the PostgreSQL store. Requires a PostgreSQL `url` or `client`. */
  postgres?: PostgresOptions | undefined
  /** A store instance, such as a `MemoryStore`. The locksmith never closes it. By default, the other options select the store. */
  store?: LockStore | undefined
}

export const STORE_OPTIONS = [...REDIS_OPTIONS, 'postgres', 'store'] as const
/** Mutually exclusive options that select the store. */
const SOURCES = ['url', 'nodes', 'sentinels', 'client', 'store'] as const

interface FileSettings {
  readonly dir: string
  readonly prefix: string
}

/** The settings of a store to open, or a store instance from the application. */
export type StoreConfig = LockStore | FileSettings | PostgresSettings | RedisSettings

export interface OpenedStore {
  readonly store: LockStore
  /** Whether the store was opened here, in which case the locksmith must close it. */
  readonly ownsStore: boolean
}

/** Detects clients of all supported libraries, in order to find those that were passed as the wrong option. */
export const detectClient: ClientDetector = (value) => {
  if (postgresOptions().isPostgresClient(value)) return 'client'
  if (typeof value !== 'function') return redisClients().recognizeClient(value)
  const reason = explainUnsupportedClient(value)
  return reason === undefined ? undefined : { reason }
}

/** @throws {LockOptionError} if an option is invalid or conflicts with another */
export function resolveStoreOptions(options: StoreOptions): StoreConfig {
  const sources = SOURCES.filter((source) => options[source] !== undefined)
  if (sources.length > 1)
    throw new LockOptionError(sources[1] as string, 'both', `cannot be combined with ${sources[0]}: use only one of them`)
  if (options.store !== undefined) return checkStore(options.store, options)
  if (isPostgresUrl(options.url) || (options.client !== undefined && postgresOptions().isPostgresClient(options.client))) {
    return postgresOptions().resolvePostgresOptions(options, options.postgres, resolvePrefix(options, 'PostgreSQL'))
  }
  const reason = readOption('client', options.client, () => explainUnsupportedClient(options.client))
  if (reason !== undefined && detectClient(options.client as object) !== 'client')
    throw new LockOptionError('client', options.client, reason)
  if (options.postgres !== undefined)
    throw new LockOptionError('postgres', options.postgres, 'requires a postgres:// url or a PostgreSQL client')
  const dir = parseFileUrl(options.url)
  if (dir !== undefined) return { dir, prefix: resolvePrefix(options, 'SQLite') }
  checkIntendedForRedis(options.url)
  return resolveRedisOptions(options, detectClient)
}

export function openStore(config: StoreConfig): OpenedStore {
  if ('acquire' in config) return { store: adaptStore(config), ownsStore: false }
  if ('dir' in config) return { store: file().openFileStore(config.dir, config.prefix), ownsStore: true }
  return { store: 'table' in config ? postgres().openPostgresStore(config) : redis().openRedisStore(config), ownsStore: true }
}

/** Returns the name prefix for a store other than Redis. @throws {LockOptionError} if a Redis-only option is set */
function resolvePrefix(options: StoreOptions, storeName: string): string {
  for (const option of REDIS_OPTIONS) {
    if (option === 'url' || option === 'client' || option === 'prefix' || options[option] === undefined) continue
    throw new LockOptionError(option, options[option], `applies only to Redis, not to the ${storeName} store`)
  }
  return checkPrefix(options.prefix ?? DEFAULT_PREFIX)
}

/** Validates the `store` option. @throws {LockOptionError} if it is not a store, or an option is set that cannot affect it */
function checkStore(store: LockStore, options: StoreOptions): LockStore {
  for (const option of ['protocol', 'pollMs', 'batchLimit', 'prefix', 'redis'] as const) {
    if (options[option] !== undefined)
      throw new LockOptionError(option, options[option], 'cannot be combined with store, which is already configured')
  }
  checkObject('store', store)
  const missing = findMissingStoreMethod(store)
  if (missing !== undefined) throw new LockOptionError('store', store, `must be a LockStore: it has no ${missing}() method`)
  // Only a warning, because released versions accepted these options.
  const ignored = (['sentinelName', 'failover', 'failoverAfterMs', 'postgres'] as const).filter((option) => options[option] !== undefined)
  if (ignored.length > 0) warnOnce('NO_EFFECT', `These options have no effect with the store option: ${ignored.join(', ')}. Remove them`)
  return store
}
