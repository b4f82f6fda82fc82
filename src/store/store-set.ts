/** The stores that an entry point includes. It hands them to the core, which imports none, so that a bundle contains only those. */

import { type ClientDetector, toUrlText } from './misplaced-options.js'
import type { StoreProvider, SupportedSources } from './provider.js'

export interface StoreSet extends SupportedSources {
  readonly providers: readonly StoreProvider[]
  /** The options that select and configure these stores. */
  readonly options: readonly string[]
  /** The function that has these options, for error messages. */
  readonly factoryName: string
  /** For an object that no provider accepts: the rest of an error message, or undefined to leave that to the default store. */
  explainClient(value: object): string | undefined
}

/** @param providers the default store, which has no `urlPattern`, is the last */
export function createStoreSet(providers: readonly StoreProvider[], explainClient: StoreSet['explainClient']): StoreSet {
  // Also finds the clients that were passed as the wrong option.
  const detectClient: ClientDetector = (value) => {
    const kind = providers.reduce<ReturnType<ClientDetector>>((found, provider) => found ?? provider.detectClient?.(value), undefined)
    const reason = kind === undefined && typeof value === 'function' ? explainClient(value) : undefined
    return reason === undefined ? kind : { reason }
  }
  return {
    providers,
    options: ['url', 'client', 'prefix', 'allowUnusualNames', 'store', ...providers.flatMap(({ options }) => options)],
    factoryName: 'createLocksmith()',
    schemes: providers
      .flatMap(({ schemes }) => schemes)
      .join(', ')
      .replace(/, (?=\S+$)/, ' or '),
    clients: `one of these: ${providers.flatMap(({ clients }) => clients ?? []).join('; ')}`,
    detectClient,
    explainClient,
  }
}

/** The set of an entry point with one store. It cannot recognize the URLs and clients of the others, so its errors name the way to them. */
export function createSingleStoreSet(provider: StoreProvider, entryPoint: string): StoreSet {
  const reason = `because ${entryPoint} includes only ${provider.name}. For another store, import from halocksmith instead`
  const clients = `${provider.clients ?? 'omitted'}, ${reason}`
  // The provider has a better reason for an unsupported object of its own libraries.
  const stores = createStoreSet([provider], (value) => (provider.detectClient?.(value) ? undefined : `must be ${clients}`))
  return { ...stores, factoryName: `createLocksmith() of ${entryPoint}`, schemes: `${stores.schemes}, ${reason}`, clients }
}

/** Returns undefined for the addresses of the default store, which need no scheme. */
export function findUrlProvider({ providers }: StoreSet, url: unknown): StoreProvider | undefined {
  return providers.find(({ urlPattern }) => urlPattern?.test(toUrlText(url) ?? ''))
}
