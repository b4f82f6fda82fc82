/**
 * Finds clients and stores that were passed in the wrong place: instead of the options, as other lock libraries take them, or as another option.
 * Read as options they would say nothing, and the locks would silently be on the default server.
 */

import { LockOptionError, REDACTED } from '../errors.js'

type Options = Readonly<Record<string, unknown>>

/** Recognizes objects of client libraries: `client`, or the reason why this one can't be used. Undefined: it is of no such library. */
export type ClientDetector = (value: object) => 'client' | { readonly reason: string } | undefined

/** The names of options, which differ between the API and the v2 API. */
export interface OptionNames {
  readonly client: 'client' | 'redisClient'
  readonly known: ReadonlySet<string>
}

/** Options that say where locks are, besides the client. Not `sentinels`: there are no locks on them. */
const PLACES = ['url', 'nodes', 'redis', 'store']
/** Options of a connection in the client libraries. */
const OF_CONNECTIONS = [
  ...['url', 'host', 'port', 'path', 'socket', 'family', 'connectTimeout', 'tls', 'ssl', 'user', 'username', 'password', 'auth_pass'],
  ...['db', 'database', 'credentialsProvider', 'name', 'connectionName', 'clientInfoTag', 'disableClientInfo', 'RESP', 'readonly'],
  ...['pingInterval', 'commandsQueueMaxLength', 'disableOfflineQueue', 'commandOptions', 'clientSideCache', 'maintNotifications'],
]
/** Options that name a server. */
const OF_SERVERS = ['url', 'host', 'path', 'socket', 'nodes', 'sentinels', 'redisClient', 'store']
const OF_STORES = ['listen', 'acquire', 'renew', 'release', 'query', 'forceRelease']

const MAKER = { reason: 'is a function or a class: pass the client that it makes' }

/** The options of a caller who may have passed a client or a store instead: that becomes the option of its name. */
export function toOptionsObject(given: object, names: OptionNames, recognize: ClientDetector): Options {
  const found = whatIs(given, recognize)
  if (found === undefined) return checkInstance('options', given, names.known)
  if (typeof found === 'object') throw new LockOptionError('options', given, found.reason)
  return { [nameOf(found, names)]: given }
}

/**
 * The options, with a client or a store moved to the option where it belongs.
 *
 * @throws LockOptionError it can't be moved; the message says what to write instead
 */
export function relocateMisplacedOptions(options: Options, names: OptionNames, recognize: ClientDetector): Options {
  const places = [...PLACES, names.client]
  for (const option of new Set([...places, ...Object.keys(options)])) {
    const value = options[option]
    const isList = Array.isArray(value)
    const isPlace = places.includes(option)
    const look = (one: unknown) => {
      // Clients of postgres.js are functions.
      if (typeof one === 'function' && recognize(one) !== 'client') return isPlace ? MAKER : undefined
      // A client in its own place is checked when it is put to use.
      return whatIs(one, option === names.client ? () => undefined : recognize)
    }
    const found = (isList ? value : [value]).map(look).find(Boolean)
    if (found === undefined) continue
    if (typeof found === 'object') throw new LockOptionError(option, value, found.reason)
    const right = nameOf(found, names)
    if (right === option) continue
    if (isList && value.length > 1) {
      throw new LockOptionError(option, value, `must have addresses only, and has a ${found}: one alone is the option ${right}`)
    }
    if (!isPlace) throw new LockOptionError(option, value, `is a ${found}: write ${right}`)
    const another = [...places, 'sentinels'].find((one) => one !== option && options[one] !== undefined)
    if (another !== undefined) {
      throw new LockOptionError(option, value, `is a ${found}, and can't be given together with ${another}: choose one`)
    }
    return { ...copyInheritedOptions(options, names.known), [option]: undefined, [right]: isList ? value[0] : value }
  }
  return options
}

/**
 * Checks the options of a connection. If no other option names the server, getters of their class count too.
 *
 * @throws LockOptionError it is no object with such options, or one of them is a client or a store
 */
export function checkConnectionOptions(redis: object, isServerNamed: boolean, recognize: ClientDetector): Options {
  const options = checkInstance('redis', redis, OF_CONNECTIONS)
  for (const [name, value] of Object.entries(options)) {
    const found = whatIs(value, recognize)
    if (found === undefined) continue
    const reason = typeof found === 'string' ? `is a ${found}: write ${found}, which is an option beside redis` : found.reason
    throw new LockOptionError(`redis.${name}`, value, reason)
  }
  return isServerNamed ? options : copyInheritedOptions(options)
}

/**
 * Copies options that the object's class has as getters. Spread syntax skips them, so that locks would silently be on the default server. Options
 * that name a server by a property of their own stay as they are, because released versions ignored the getters.
 */
export function copyInheritedOptions(options: Options, names: Iterable<string> = OF_CONNECTIONS): Options {
  if (OF_SERVERS.some((name) => Object.hasOwn(options, name) && options[name] !== undefined)) return options
  const inherited = [...names].filter((name) => name in options && !Object.hasOwn(options, name))
  return inherited.length === 0 ? options : { ...options, ...Object.fromEntries(inherited.map((name) => [name, options[name]])) }
}

/** The first method that an object lacks to be a store. Undefined: it is one. */
export function findMissingStoreMethod(value: object): string | undefined {
  return OF_STORES.find((method) => typeof (value as Options)[method] !== 'function')
}

function nameOf(found: 'client' | 'store', names: OptionNames): string {
  return found === 'client' ? names.client : found
}

function whatIs(value: unknown, recognize: ClientDetector): 'store' | ReturnType<ClientDetector> {
  // Most options are plain data, which need not be compared with clients.
  if (typeof value !== 'object' || value === null || !hasMethods(value)) return undefined
  return findMissingStoreMethod(value) === undefined ? 'store' : recognize(value)
}

/** @throws LockOptionError it is an address, or an object of a class without any known option, such as a client of an unknown library */
function checkInstance(option: string, value: object, known: Iterable<string>): Options {
  if (isUrl(value)) throw new LockOptionError(option, REDACTED, 'must be an object: an address is the option url')
  if (hasMethods(Object.getPrototypeOf(value)) && ![...known].some((name) => name in value)) {
    const instead = option === 'redis' ? '' : ': how to connect is the option redis, and a client that was made the option client'
    throw new LockOptionError(option, value, `must be an object with options, and this has none that is known${instead}`)
  }
  return value as Options
}

/** Not by `instanceof`: in tests URL may be the class of a browser environment and not Node's. */
export function isUrl(value: unknown): value is { readonly href: string } {
  return Object.prototype.toString.call(value) === '[object URL]'
}

/** Whether an object has methods, or inherits any. */
export function hasMethods(value: object | null): boolean {
  for (let from = value; from !== null; from = Object.getPrototypeOf(from)) {
    // The prototype of all objects.
    if (Object.getPrototypeOf(from) === null && Object.hasOwn(from, 'hasOwnProperty')) return false
    const members = Object.entries(Object.getOwnPropertyDescriptors(from))
    if (members.some(([name, { value: method }]) => name !== 'constructor' && typeof method === 'function')) return true
  }
  return false
}
