/**
 * Detects clients and stores that were passed in the wrong place: instead of the options, as other lock libraries expect, or as another
 * option. Read as options they would set nothing, and the v2 API would silently use its default server.
 */

import { LockOptionError, REDACTED } from '../errors.js'

export type Options = Readonly<Record<string, unknown>>

/** Returns `client` for a supported client, a reason for an unsupported object of a client library, and undefined for any other object. */
export type ClientDetector = (value: object) => 'client' | { readonly reason: string } | undefined

/** Option names, which differ between the current API and the v2 API. */
export interface OptionNames {
  readonly client: 'client' | 'redisClient'
  readonly known: ReadonlySet<string>
}

/** Options other than the client that select the store. `sentinels` is not among them, because sentinels store no locks. */
const STORE_SELECTORS = ['url', 'nodes', 'redis', 'store']
/** Options that specify a server. */
const SERVER_OPTIONS = ['url', 'host', 'path', 'socket', 'nodes', 'sentinels', 'redisClient', 'store']
const STORE_METHODS = ['listen', 'acquire', 'renew', 'release', 'query', 'forceRelease']

export const FACTORY_FUNCTION = { reason: 'is a function or a class: pass the client that it creates' }

/** Converts the options argument to an options object. A client or a store that was passed instead becomes the corresponding option. */
export function toOptionsObject(value: object, names: OptionNames, detectClient: ClientDetector): Options {
  const kind = classify(value, detectClient)
  if (kind === undefined) return checkInstance('options', value, names.known)
  if (typeof kind === 'object') throw new LockOptionError('options', value, kind.reason)
  return { [kind === 'client' ? names.client : kind]: value }
}

/**
 * Returns the options with a misplaced client or store moved to the right option.
 *
 * @throws {LockOptionError} if it cannot be moved. The message names the right option
 */
export function relocateMisplacedOptions(options: Options, names: OptionNames, detectClient: ClientDetector): Options {
  const selectors = [...STORE_SELECTORS, names.client]
  for (const option of new Set([...selectors, ...Object.keys(options)])) {
    const value = options[option]
    const isList = Array.isArray(value)
    const isSelector = selectors.includes(option)
    const classifyItem = (item: unknown) => {
      // Instances of postgres.js and Knex are functions.
      const functionKind = typeof item === 'function' ? (detectClient(item) ?? FACTORY_FUNCTION) : undefined
      if (typeof functionKind === 'object') return isSelector ? functionKind : undefined
      // A client in the client option is validated when its adapter is created.
      return classify(item, option === names.client ? () => undefined : detectClient)
    }

    // An array may be sparse and very long. `Object.values()` skips its holes, whereas `map()` would visit every index.
    const items = isList ? Object.values(value) : [value]
    const kind = items.map(classifyItem).find(Boolean)
    if (kind === undefined) continue
    if (typeof kind === 'object') throw new LockOptionError(option, value, kind.reason)

    const correctOption = kind === 'client' ? names.client : kind
    if (correctOption === option) continue

    // The value is misplaced. It is moved only if it is a single one, in the only option that selects a store.
    if (isList && value.length > 1) {
      throw new LockOptionError(option, value, `must contain only addresses, but contains a ${kind}: pass a single one as ${correctOption}`)
    }
    if (!isSelector) throw new LockOptionError(option, value, `is a ${kind}: use the ${correctOption} option`)
    const conflicting = [...selectors, 'sentinels'].find((name) => name !== option && options[name] !== undefined)
    if (conflicting !== undefined) {
      throw new LockOptionError(option, value, `is a ${kind} and cannot be combined with ${conflicting}: use only one of them`)
    }

    rejectAmbiguousGetters(options, ['prefix', 'postgres', 'mysql', 'mongodb'])
    return { ...copyInheritedOptions(options, names.known), [option]: undefined, [correctOption]: isList ? value[0] : value }
  }
  return options
}

/** Copies the options that are inherited, such as the getters of a class, because spread syntax skips them. */
export function copyInheritedOptions(options: Options, names: Iterable<string>): Options {
  const inherited = findInherited(options, names)
  return inherited.length === 0 ? options : { ...options, ...Object.fromEntries(inherited.map((name) => [name, options[name]])) }
}

/**
 * Beside an own property that specifies the server, version 3 ignores inherited options. If one of them selects the locks, following it would
 * split a fleet, and ignoring it would lock in another place than the program says.
 *
 * @param names the options that select the locks
 * @throws {LockOptionError} if one of them is inherited, and the server is specified elsewhere
 */
export function rejectAmbiguousGetters(options: Options, names: readonly string[], isServerNamed = false): void {
  const hasOwnServer = SERVER_OPTIONS.some((name) => Object.hasOwn(options, name) && options[name] !== undefined)
  if (!isServerNamed && !hasOwnServer) return

  const ignored = findInherited(options, names).find((name) => options[name] !== undefined)
  if (ignored === undefined) return

  const remedy = 'To keep your locks, remove it. To use it, first stop all processes, and then pass a plain object'
  throw new LockOptionError(ignored, REDACTED, `is inherited, which version 3 ignores beside an address. ${remedy}`)
}

function findInherited(options: Options, names: Iterable<string>): string[] {
  return [...names].filter((name) => name in options && !Object.hasOwn(options, name))
}

/** Returns the first required store method that the object lacks, or undefined if it is a store. */
export function findMissingStoreMethod(value: object): string | undefined {
  return STORE_METHODS.find((method) => typeof (value as Options)[method] !== 'function')
}

/** Returns undefined if the value is neither a store nor an object of a client library. */
export function classify(value: unknown, detectClient: ClientDetector): 'store' | ReturnType<ClientDetector> {
  // Most options are plain data, which needs no client detection.
  if (typeof value !== 'object' || value === null || !hasMethods(value)) return undefined
  return findMissingStoreMethod(value) === undefined ? 'store' : detectClient(value)
}

/** @throws {LockOptionError} if the value is a URL, or a class instance without any known option, such as a client of an unknown library */
export function checkInstance(option: string, value: object, known: Iterable<string>): Options {
  if (isUrl(value)) throw new LockOptionError(option, REDACTED, 'must be an object. For a URL, use the url option')
  if (hasMethods(Object.getPrototypeOf(value)) && ![...known].some((name) => name in value)) {
    const hint = option === 'redis' ? '' : '. Pass connection options as redis, or a client instance as client'
    throw new LockOptionError(option, value, `must be an options object, but has no known option${hint}`)
  }
  return value as Options
}

/** Avoids `instanceof`, because in tests the global URL class may come from a browser environment. */
export function isUrl(value: unknown): value is { readonly href: string } {
  return Object.prototype.toString.call(value) === '[object URL]'
}

/** Returns the text of a string or URL, without the white space and quotes that an .env file may have left. */
export function toUrlText(url: unknown): string | undefined {
  const value = isUrl(url) ? url.href : url
  return typeof value === 'string' ? value.trim().replace(/^(['"])(.*)\1$/, '$2') : undefined
}

/** Whether an object has own or inherited methods. */
export function hasMethods(value: object | null): boolean {
  for (let object = value; object !== null; object = Object.getPrototypeOf(object)) {
    // Object.prototype, of any realm.
    if (Object.getPrototypeOf(object) === null && Object.hasOwn(object, 'hasOwnProperty')) return false
    const members = Object.entries(Object.getOwnPropertyDescriptors(object))
    if (members.some(([name, { value: method }]) => name !== 'constructor' && typeof method === 'function')) return true
  }
  return false
}
