/** Chooses the store that a locksmith's options mean. Each kind of server has a folder beside this file, which checks its own options. */

import { checkObject } from '../checks.js'
import { LockOptionError } from '../errors.js'
import { lazy } from '../util/lazy.js'
import { warn } from '../warnings.js'
import { adaptStore } from './deprecated-names.js'
import { parseFileUrl } from './file/url.js'
import { type ClientDetector, findMissingStoreMethod } from './misplaced-options.js'
import type { PostgresOptions } from './postgres/options.js'
import type { PostgresSettings } from './postgres/postgres-backend.js'
import { isPostgresUrl } from './postgres/url.js'
import {
  checkPrefix,
  DEFAULT_PREFIX,
  REDIS_OPTIONS,
  type RedisOptions,
  type RedisSettings,
  resolveRedisOptions,
} from './redis/options/redis-options.js'
import type { LockStore } from './store.js'

const file = lazy((): typeof import('./file/open.js') => require('./file/open.js'))
const postgres = lazy((): typeof import('./postgres/open.js') => require('./postgres/open.js'))
const postgresOptions = lazy((): typeof import('./postgres/options.js') => require('./postgres/options.js'))
const redisClients = lazy((): typeof import('./redis/clients/detect.js') => require('./redis/clients/detect.js'))
const redis = lazy((): typeof import('./redis/open.js') => require('./redis/open.js'))

/** Options that say where locks are kept. */
export interface StoreOptions extends RedisOptions {
  /** How locks are kept in PostgreSQL. Only with a `url` or `client` for PostgreSQL. */
  postgres?: PostgresOptions | undefined
  /** A store that you have made, such as a MemoryStore. The locksmith never closes it. Default: one for `url`, `client`, `nodes` or `sentinels`. */
  store?: LockStore | undefined
}

export const STORE_OPTIONS = [...REDIS_OPTIONS, 'postgres', 'store'] as const
/** At most one of these is given. */
const SOURCES = ['url', 'nodes', 'sentinels', 'client', 'store'] as const
const ON_A_STORE = 'has no effect on a store that was made already'

interface FileSettings {
  readonly dir: string
  readonly prefix: string
}

/** The settings of a store to be made, or a store that the caller has made. */
export type StoreConfig = LockStore | FileSettings | PostgresSettings | RedisSettings

export interface OpenedStore {
  readonly store: LockStore
  /** Whether the store was made here, so that the locksmith has to close it. */
  readonly ownsStore: boolean
}

/** Recognizes clients of all libraries, to find those that were passed in the wrong place. */
export const detectClient: ClientDetector = (value) => {
  if (postgresOptions().isPostgresClient(value)) return 'client'
  return typeof value === 'function' ? undefined : redisClients().recognizeClient(value)
}

/** @throws LockOptionError an option is wrong, or can't be combined with another */
export function resolveStoreOptions(options: StoreOptions): StoreConfig {
  const given = SOURCES.filter((source) => options[source] !== undefined)
  if (given.length > 1) throw new LockOptionError(given[1] as string, 'both', `can't be given together with ${given[0]}: choose one`)
  const unset = (['client', 'store'] as const).find((option) => option in options && options[option] === undefined)
  if (given.length === 0 && options.redis === undefined && unset !== undefined) {
    warn('NO_EFFECT', `${unset} is undefined: locks are kept on 127.0.0.1:6379. If that is meant, leave the option out`)
  }
  if (options.store !== undefined) return checkStore(options.store, options)
  if (isPostgresUrl(options.url) || (options.client !== undefined && postgresOptions().isPostgresClient(options.client))) {
    return postgresOptions().resolvePostgresOptions(options, options.postgres, prefixOf(options, 'PostgreSQL'))
  }
  if (options.postgres !== undefined)
    throw new LockOptionError('postgres', options.postgres, 'needs a url that begins with postgres://, or a client')
  const folder = parseFileUrl(options.url)
  return folder === undefined ? resolveRedisOptions(options, detectClient) : { dir: folder, prefix: prefixOf(options, 'a file') }
}

export function openStore(place: StoreConfig): OpenedStore {
  if ('acquire' in place) return { store: adaptStore(place), ownsStore: false }
  if ('dir' in place) return { store: file().openFileStore(place.dir, place.prefix), ownsStore: true }
  return { store: 'table' in place ? postgres().openPostgresStore(place) : redis().openRedisStore(place), ownsStore: true }
}

/** The prefix of names in a store that is not Redis. @throws LockOptionError an option that only Redis has was given */
function prefixOf(options: StoreOptions, where: string): string {
  for (const option of REDIS_OPTIONS) {
    if (option === 'url' || option === 'client' || option === 'prefix' || options[option] === undefined) continue
    throw new LockOptionError(option, options[option], `has no effect on locks in ${where}`)
  }
  return checkPrefix(options.prefix ?? DEFAULT_PREFIX)
}

/** Checks a store that the caller has made. @throws LockOptionError it is none, or an option was given that would have no effect on it */
function checkStore(store: LockStore, options: StoreOptions): LockStore {
  for (const option of ['protocol', 'pollMs', 'batchLimit', 'prefix', 'redis'] as const) {
    if (options[option] !== undefined) throw new LockOptionError(option, options[option], ON_A_STORE)
  }
  checkObject('store', store)
  const missing = findMissingStoreMethod(store)
  if (missing !== undefined) throw new LockOptionError('store', store, `must be a LockStore: it has no ${missing}()`)
  // Only a warning, because released versions accepted these.
  const ignored = (['sentinelName', 'failover', 'failoverAfterMs'] as const).filter((option) => options[option] !== undefined)
  if (ignored.length > 0) warn('NO_EFFECT', `${ignored.join(', ')}: ${ON_A_STORE}`)
  return store
}
