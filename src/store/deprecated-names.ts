/**
 * Keeps the deprecated names of the store, client and harness interfaces working. All other code uses only the current names.
 *
 * Objects that the application implements are read through a view that accepts both names. Objects that the application receives have both.
 */

import { poolingStores } from './pools.js'
import type {
  CachedResult,
  ClaimReply,
  ClaimRequest,
  Grant,
  HolderUpdate,
  LockStore,
  OwnerBinding,
  SessionListener,
  StoreSnapshot,
} from './store.js'

/** @deprecated Use {@link OwnerBinding}. */
export type Life = OwnerBinding
/** @deprecated Use {@link CachedResult}. */
export type SectionOutcome = CachedResult
/** @deprecated Use {@link StoreSnapshot}. */
export type StoreOverview = StoreSnapshot
/** @deprecated Use {@link HolderUpdate}. */
export type Successor = HolderUpdate

/** Maps current member names to deprecated ones. The fields of requests and replies are converted by the last four functions of this file. */
const RENAMED = {
  store: { detectsProcessExit: 'knowsDeath', canAcquireBeforeSubscribe: 'listensLater', lastError: 'problem' },
  harness: {
    detectsProcessExit: 'knowsDeath',
    detectsDeadWaiters: 'seesWhoIsGone',
    polls: 'asksRegularly',
    cachesResults: 'knowsOutcomes',
  },
  client: {
    isShardingProxy: 'hidesServers',
    followsPrimary: 'follows',
    lastError: 'problem',
    refreshTopology: 'lookAgain',
    pinDatabase: 'keepDatabase',
    sendOnExit: 'commandLast',
  },
}

type Kind = keyof typeof RENAMED
type Members = Record<PropertyKey, unknown>

/** Instances of MemoryStore itself, not of subclasses. */
export const builtinStores = new WeakSet<LockStore>()

/** Defines the deprecated names on the prototype of a built-in class, as accessors that forward to the current names. */
export function defineDeprecatedNames(prototype: object, kind: Kind): void {
  for (const [name, deprecatedName] of Object.entries(RENAMED[kind])) {
    if (deprecatedName in prototype) return
    Object.defineProperty(prototype, deprecatedName, {
      configurable: true,
      get() {
        return this[name]
      },
      set(value) {
        Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true })
      },
    })
  }
}

/**
 * Returns a live, read-only view of `source` with the current names of `kind`, and with `overrides` in place of its own members. The source is
 * neither copied nor modified and stays the receiver of its getters and methods, so it may be frozen or have private fields.
 *
 * A deprecated name takes precedence, because it is either an override or an inherited accessor that forwards to the current name. So a Proxy
 * around a built-in object that overrides a current name must pass its receiver to `Reflect.get()`.
 */
export function createView<T extends object>(source: T, kind: Kind | undefined, overrides: Partial<T> = {}): T {
  const names: Members = kind === undefined ? {} : RENAMED[kind]
  const read = (key: PropertyKey): unknown => {
    if (!Object.hasOwn(names, key)) return (source as Members)[key]
    const deprecatedName = names[key] as string
    const value = (source as Members)[deprecatedName]
    return value !== undefined || deprecatedName in source ? value : (source as Members)[key]
  }
  const get = (_: T, key: PropertyKey): unknown => {
    if (Object.hasOwn(overrides, key)) return (overrides as Members)[key]
    const value = read(key)
    // bind() preserves `length`, which tells whether a method supports its optional parameter.
    return typeof value === 'function' ? value.bind(source) : value
  }
  // The target is empty, because a Proxy must report the frozen properties of its target unchanged.
  return new Proxy({} as T, {
    get,
    has: (_, key) => key in source,
    ownKeys: () => [...new Set([...Reflect.ownKeys(source), ...Object.keys(overrides)])],
    getOwnPropertyDescriptor: (target, key) => ({ value: get(target, key), enumerable: true, configurable: true }),
  })
}

/** Adapts a store that the application has passed. An unmodified built-in store is returned as it is. */
export function adaptStore(store: LockStore): LockStore {
  if (builtinStores.has(store) && !['acquire', 'listen', ...Object.values(RENAMED.store)].some((key) => Object.hasOwn(store, key)))
    return store
  return createView(store, 'store', {
    // A clock may be a class with static methods, which must not be bound.
    clock: store.clock,
    // A wrapper forwards these members of a built-in store, although it may change the requests or the replies.
    ...(!poolingStores.has(store) && { hasPools: false, leaseWatchers: undefined }),
    acquire: (request) => Promise.resolve(store.acquire(withDeprecatedRequestFields(request))).then(normalizeReply),
    listen(session, listener) {
      const granted: SessionListener['granted'] = (id, grant) => listener.granted(id, normalizeReply(grant))
      return store.listen(session, createView(listener, undefined, { granted }))
    },
  })
}

/** Whether `forceRelease` accepts a holder id. Otherwise it would remove all holders. */
export function supportsReleaseByHolder({ capabilities, forceRelease }: LockStore): boolean {
  return acceptsSecondArgument(forceRelease, capabilities?.releaseByHolder)
}

/** Whether `forget` accepts the expected result. Otherwise it would invalidate any cached result. */
export function supportsConditionalForget({ capabilities, forget }: LockStore): boolean {
  return forget !== undefined && acceptsSecondArgument(forget, capabilities?.conditionalForget)
}

/**
 * Stores that predate `capabilities` indicate support by their parameter count. Such a store may also inherit the declaration from a
 * MemoryStore that it extends or wraps, so a method with exactly one parameter overrides the declaration.
 */
function acceptsSecondArgument({ length }: { readonly length: number }, isDeclared: boolean | undefined): boolean {
  return length !== 1 && (isDeclared ?? length >= 2)
}

function withDeprecatedRequestFields(request: ClaimRequest): ClaimRequest {
  return request.acceptCachedResult === true ? { ...request, orOutcome: true } : request
}

/** Adds the deprecated fields to a reply or pushed grant that a built-in store has just created. */
export function addDeprecatedReplyFields<T extends ClaimReply | Grant>(reply: T): T {
  const fields = reply as Members
  if (fields.allowsHandoff !== undefined) fields.canHandOn = fields.allowsHandoff
  else if (fields.pollMultiplier !== undefined) fields.patience = fields.pollMultiplier
  return reply
}

/** A wrapper may copy a request that has both names and change only one of them. So either name can turn the flag off. */
export function normalizeRequest(request: ClaimRequest): ClaimRequest {
  if (!('orOutcome' in request) || request.acceptCachedResult === false) return request
  return createView(request, undefined, { acceptCachedResult: request.orOutcome })
}

/** As with requests, either name can turn handoff off, and either can raise the multiplier, which is always 1 in a MemoryStore. */
function normalizeReply<T extends ClaimReply | Grant>(reply: T): T {
  const { allowsHandoff, canHandOn, pollMultiplier, patience } = reply as Grant & Extract<ClaimReply, { status: 'waiting' }>
  const override = (fields: object): T => createView(reply, undefined, fields)
  if ('canHandOn' in reply && canHandOn !== allowsHandoff && allowsHandoff !== false) return override({ allowsHandoff: canHandOn })
  return patience !== undefined && patience > (pollMultiplier ?? 0) ? override({ pollMultiplier: patience }) : reply
}
