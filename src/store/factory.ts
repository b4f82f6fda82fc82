/** Lists the stores, and selects the one that a locksmith's options specify. */

import { checkObject, checkWellFormed, readOption } from '../checks.js'
import { LockOptionError } from '../errors.js'
import type { Warnings } from '../warnings.js'
import { adaptStore } from './deprecated-names.js'
import { type ClientDetector, findMissingStoreMethod, toUrlText } from './misplaced-options.js'
import { type MongodbStoreOptions, mongodbProvider } from './mongodb/provider.js'
import { type MysqlStoreOptions, mysqlProvider } from './mysql/provider.js'
import { type PostgresStoreOptions, postgresProvider } from './postgres/provider.js'
import type { CommonStoreOptions, StoreProvider, SupportedSources } from './provider.js'
import type { RedisOptions } from './redis/options/redis-options.js'
import { redisProvider } from './redis/provider.js'
import { sqliteProvider } from './sqlite/provider.js'
import type { LockStore } from './store.js'
import { explainUnsupportedClient } from './unsupported-clients.js'

/** Redis is last, because it is the default. */
const BUILT_IN = [sqliteProvider, postgresProvider, mysqlProvider, mongodbProvider, redisProvider] as const
export const PROVIDERS: readonly StoreProvider[] = BUILT_IN
export type BuiltInProvider = (typeof BUILT_IN)[number]

/** Options that select and configure the store. */
export interface StoreOptions extends CommonStoreOptions, PostgresStoreOptions, MysqlStoreOptions, MongodbStoreOptions, RedisOptions {
  /** A store instance, such as a `MemoryStore`. The locksmith never closes it. By default, the other options select the store. */
  store?: LockStore | undefined
}

export const STORE_OPTIONS = ['url', 'client', 'prefix', 'store', ...PROVIDERS.flatMap(({ options }) => options)]
/** Mutually exclusive options that select the store. */
const SOURCES = ['url', 'nodes', 'sentinels', 'client', 'store'] as const
const MAX_PREFIX_BYTES = 512

export interface StoreConfig {
  readonly provider: Omit<StoreProvider, 'resolve' | 'options' | 'schemes'>
  readonly settings: unknown
  /** False for a store instance from the application, which the locksmith must not close. */
  readonly ownsStore: boolean
}

export type WorkerStoreConfig = { readonly name: string } & ({ readonly options: StoreOptions } | { readonly settings: unknown })

/** Detects clients of all supported libraries, in order to find those that were passed as the wrong option. */
export const detectClient: ClientDetector = (value) => {
  const kind = PROVIDERS.reduce<ReturnType<ClientDetector>>((found, provider) => found ?? provider.detectClient?.(value), undefined)
  const reason = kind === undefined && typeof value === 'function' ? explainUnsupportedClient(value) : undefined
  return reason === undefined ? kind : { reason }
}

const SUPPORTED: SupportedSources = {
  schemes: PROVIDERS.flatMap(({ schemes }) => schemes)
    .join(', ')
    .replace(/, (?=\S+$)/, ' or '),
  clients: `one of these: ${PROVIDERS.flatMap(({ clients }) => clients ?? []).join('; ')}`,
  detectClient,
}

/** Returns undefined for the addresses of Redis, which need no scheme. */
export function findUrlProvider(url: unknown): StoreProvider | undefined {
  return PROVIDERS.find(({ urlPattern }) => urlPattern?.test(toUrlText(url) ?? ''))
}

function findClientProvider(client: object): StoreProvider | undefined {
  const provider = PROVIDERS.find((candidate) => candidate.detectClient?.(client) === 'client')
  const reason = provider === undefined ? explainUnsupportedClient(client) : undefined
  if (reason !== undefined) throw new LockOptionError('client', client, reason)
  return provider
}

/** @throws {LockOptionError} if an option is invalid or conflicts with another */
export function resolveStoreOptions(options: StoreOptions, warnings: Warnings): StoreConfig {
  const [source, other] = SOURCES.filter((name) => options[name] !== undefined)
  if (other !== undefined) throw new LockOptionError(other, 'both', `cannot be combined with ${source}: use only one of them`)
  const { url, client, store, prefix } = options
  if (store !== undefined) return resolveStoreInstance(store, options, warnings)
  const selected = client === undefined ? findUrlProvider(url) : readOption('client', client, () => findClientProvider(Object(client)))
  const provider: StoreProvider = selected ?? redisProvider
  for (const owner of PROVIDERS.filter((candidate) => candidate !== provider)) {
    const [option] = findSetOptions(options, owner.options)
    const reason = `applies only to ${owner.name}, not to the ${provider.name} store. Check the url or client`
    if (option !== undefined) throw new LockOptionError(option, options[option], reason)
  }
  return { provider, settings: provider.resolve(options, checkPrefix(prefix ?? '__halocksmith:'), warnings, SUPPORTED), ownsStore: true }
}

export function openWorkerStore(config: WorkerStoreConfig, warnings: Warnings): LockStore {
  const { settings } = 'options' in config ? resolveStoreOptions(config.options, warnings) : config
  return (PROVIDERS.find(({ name }) => name === config.name) as StoreProvider).open(settings)
}

function findSetOptions(options: StoreOptions, names: readonly string[]): (keyof StoreOptions)[] {
  return (names as (keyof StoreOptions)[]).filter((name) => options[name] !== undefined)
}

/** Validates the `store` option. @throws {LockOptionError} if it is not a store, or an option is set that cannot affect it */
function resolveStoreInstance(store: LockStore, options: StoreOptions, warnings: Warnings): StoreConfig {
  const [option] = findSetOptions(options, ['protocol', 'pollMs', 'batchLimit', 'prefix', 'redis'])
  if (option !== undefined) throw new LockOptionError(option, options[option], 'cannot be combined with store, which is already configured')
  checkObject('store', store)
  const missing = findMissingStoreMethod(store)
  if (missing !== undefined) throw new LockOptionError('store', store, `must be a LockStore: it has no ${missing}() method`)
  // Only a warning, because 3.0.0 accepted these options.
  const ignored = findSetOptions(options, STORE_OPTIONS).filter((name) => name !== 'store')
  if (ignored.length > 0)
    warnings.warnOnce('NO_EFFECT', `These options have no effect with the store option: ${ignored.join(', ')}. Remove them`)
  return { provider: { name: 'custom', open: adaptStore, describe: () => ({}) }, settings: store, ownsStore: false }
}

export function checkPrefix(value: unknown): string {
  if (typeof value !== 'string') throw new LockOptionError('prefix', value, 'must be a string')
  checkWellFormed('prefix', value)
  if (/\{\}/.test(value) && value.indexOf('{') === value.indexOf('{}')) {
    const reason = "must not have an empty hash tag '{}': the keys of a lock would map to different Cluster slots"
    throw new LockOptionError('prefix', value, reason)
  }
  if (Buffer.byteLength(value) > MAX_PREFIX_BYTES) {
    throw new LockOptionError('prefix', value, `must be at most ${MAX_PREFIX_BYTES} bytes in UTF-8`)
  }
  return value
}
