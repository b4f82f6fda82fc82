/** Selects the store that a locksmith's options specify, among those of its entry point. */

import { checkBoolean, checkObject, checkWellFormed, readOption } from '../checks.js'
import { LockOptionError, REDACTED } from '../errors.js'
import type { Warnings } from '../warnings.js'
import { findMissingStoreMethod } from './misplaced-options.js'
import { checkNamespace } from './namespace-check.js'
import type { StoreProvider, WorkerStart } from './provider.js'
import { rejectRenamedMembers } from './renamed-members.js'
import type { LockStore } from './store.js'
import type { StoreOptions } from './store-options.js'
import { findUrlProvider, type StoreSet } from './store-set.js'

export const DEFAULT_PREFIX = '__halocksmith:'

/** Mutually exclusive options that select the store. */
const SOURCES = ['url', 'nodes', 'sentinels', 'client', 'store'] as const
const MAX_PREFIX_BYTES = 512

export interface StoreConfig {
  readonly provider: Omit<StoreProvider, 'resolve' | 'options' | 'schemes'>
  readonly settings: unknown
  /** False for a store instance from the application, which the locksmith must not close. */
  readonly ownsStore: boolean
}

export type WorkerStoreConfig = WorkerStart & { readonly name: string } & (
    | { readonly options: StoreOptions }
    | { readonly settings: unknown }
  )

/** @throws {LockOptionError} if an option is invalid or conflicts with another */
export function resolveStoreOptions(stores: StoreSet, options: StoreOptions, warnings: Warnings): StoreConfig {
  const [source, other] = SOURCES.filter((name) => options[name] !== undefined)
  if (other !== undefined) throw new LockOptionError(other, 'both', `cannot be combined with ${source}: use only one of them`)
  const { url, client, store, prefix } = options
  if (store !== undefined) return resolveStoreInstance(stores, store, options)
  const selected =
    client === undefined ? findUrlProvider(stores, url) : readOption('client', client, () => findClientProvider(stores, client))
  const provider = selected ?? getDefaultProvider(stores, url)
  for (const owner of stores.providers.filter((candidate) => candidate !== provider)) {
    const [option] = findSetOptions(options, owner.options)
    const reason = `applies only to ${owner.name}, not to the ${provider.name} store. Check the url or client`
    if (option !== undefined) throw new LockOptionError(option, options[option], reason)
  }

  const checkedPrefix = checkPrefix(prefix ?? DEFAULT_PREFIX)
  checkBoolean('allowUnusualNames', options.allowUnusualNames ?? false)
  checkNamespace('prefix', checkedPrefix, options)
  return { provider, settings: provider.resolve(options, checkedPrefix, warnings, stores), ownsStore: true }
}

export function openWorkerStore(stores: StoreSet, config: WorkerStoreConfig, warnings: Warnings): LockStore {
  // The main thread has already accepted the names.
  const { settings } = 'options' in config ? resolveStoreOptions(stores, { ...config.options, allowUnusualNames: true }, warnings) : config
  return (stores.providers.find(({ name }) => name === config.name) as StoreProvider).open(settings)
}

function findClientProvider({ providers, explainClient }: StoreSet, client: unknown): StoreProvider | undefined {
  const provider = providers.find((candidate) => candidate.detectClient?.(Object(client)) === 'client')
  const reason = provider === undefined ? explainClient(Object(client)) : undefined
  // A string may be a URL with a password.
  if (reason !== undefined) throw new LockOptionError('client', typeof client === 'string' ? REDACTED : client, reason)
  return provider
}

/** Returns the store for options that select no other. @throws {LockOptionError} if the entry point has none */
function getDefaultProvider({ providers, schemes, factoryName }: StoreSet, url: unknown): StoreProvider {
  const provider = providers.find(({ urlPattern }) => urlPattern === undefined)
  if (provider !== undefined) return provider
  if (url !== undefined && url !== '') throw new LockOptionError('url', REDACTED, `must start with ${schemes}`)
  throw new LockOptionError('url', url, `is required: ${factoryName} has no default address. Check for an unset environment variable`)
}

function findSetOptions(options: StoreOptions, names: readonly string[]): (keyof StoreOptions)[] {
  return (names as (keyof StoreOptions)[]).filter((name) => options[name] !== undefined)
}

/** Validates the `store` option. @throws {LockOptionError} if it is not a store, or an option is set that cannot affect it */
function resolveStoreInstance(stores: StoreSet, store: LockStore, options: StoreOptions): StoreConfig {
  const option = findSetOptions(options, stores.options).find((name) => name !== 'store')
  const reason = 'cannot be combined with store, which is already configured. Remove it'
  if (option !== undefined) throw new LockOptionError(option, options[option], reason)
  checkObject('store', store)
  const missing = findMissingStoreMethod(store)
  if (missing !== undefined) throw new LockOptionError('store', store, `must be a LockStore: it has no ${missing}() method`)
  rejectRenamedMembers('store', store)
  return { provider: { name: 'custom', open: () => store, describe: () => ({}) }, settings: store, ownsStore: false }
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
