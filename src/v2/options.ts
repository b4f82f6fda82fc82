/** Validates the options of the v2 API, in every form that halocksmith 2 accepted, and creates a locksmith from them. */

import { checkDuration, checkInteger, MAX_DURATION_MS, readOption } from '../checks.js'
import { LockOptionError, REDACTED } from '../errors.js'
import { createLocksmithWithPolicies, type Locksmith } from '../locksmith/locksmith.js'
import { checkTtlMs } from '../options/acquire.js'
import { warnIfLongLease, warnIfShortWait } from '../options/unit-warning.js'
import { ALL_STORES } from '../store/all-stores.js'
import {
  copyInheritedOptions,
  isUrl,
  rejectAmbiguousGetters,
  relocateMisplacedOptions,
  toOptionsObject,
} from '../store/misplaced-options.js'
import type { NodeAddress } from '../store/redis/options/targets.js'
import type { LockStore } from '../store/store.js'
import { findUrlProvider } from '../store/store-set.js'
import { lazy } from '../util/lazy.js'
import { processWarnings } from '../warnings.js'

/** Options of the v2 API, `halocksmith(options)`. Numeric options also accept strings, such as environment variables. */
export interface HalocksmithOptions {
  /** The addresses of the Redis servers. A single address does not need an array. @default ['127.0.0.1:6379'] */
  nodes?: readonly NodeAddress[] | undefined
  /** The addresses of Redis Sentinels, instead of `nodes`. */
  sentinels?: readonly NodeAddress[] | undefined
  /** The name of the primary in the Sentinel configuration. Required if the Sentinels monitor more than one. */
  sentinelName?: string | undefined
  /** With `'promote'`, this process promotes a replica when the primary is unreachable. @default 'none' */
  failover?: 'none' | 'promote' | undefined
  /** How long the primary must be unreachable before a replica is promoted, in milliseconds. @default 10_000 */
  failoverAfterMs?: number | undefined
  /** The prefix of every key. @default '__halocksmith:' */
  prefix?: string | undefined
  /** Accepts a prefix that looks damaged, such as `undefined:`. @default false */
  allowUnusualNames?: boolean | undefined
  /** The lease duration in **seconds**, which may be fractional. The lease is not renewed. @default 120 */
  timeout?: number | undefined
  /** A lock request waits up to `retries × retryTimeout` milliseconds. `0` makes a single attempt. @default 100 */
  retries?: number | undefined
  /** The wait per retry, in milliseconds. A lock request waits up to `retries × retryTimeout`. @default 1_000 */
  retryTimeout?: number | undefined
  /** For how many milliseconds no lock is granted after the server may have lost locks. `0` turns that off. @default 30_000 */
  graceMs?: number | undefined
  /** With `'queue'`, locks do not exclude halocksmith 2 processes, and a handoff takes one request less. @default 'setnx' on Redis */
  protocol?: 'queue' | 'setnx' | undefined
  /** An existing client of any supported Redis library, which is never closed. By default, halocksmith opens its own connection. */
  redisClient?: unknown
  /** A store to use instead of Redis, such as a `TestStore`. It is never closed, and the other store options are ignored. */
  store?: LockStore | undefined
  /**
   * Connection options, as for node-redis' `createClient()`: `url`, `username`, `password`, `database`, `name` and `socket`. The names that
   * other clients use are accepted too: `host`, `port`, `tls`, `auth_pass` and `db`.
   */
  [redisOption: string]: unknown
}

/** All accepted forms of the options. */
export type V2OptionsInput = HalocksmithOptions | string | number | readonly NodeAddress[]

export interface V2Settings {
  readonly locksmith: Locksmith
  readonly ttlMs: number
  readonly waitMs: number
  /** Whether locks are shared with halocksmith 2 processes. */
  readonly usesSetnxProtocol: boolean
}

/** The bounds of the polling interval while a halocksmith 2 process holds the lock. Other waiters may be queued behind the one that polls. */
const MIN_POLL_MS = 10
const MAX_POLL_MS = 200

const clients = lazy((): typeof import('../store/redis/clients/detect.js') => require('../store/redis/clients/detect.js'))

/** The v2 API has keys of any length, its own unit check and its own timeout error. `close()` waits for its locks as for callbacks. */
const V2_DEFAULTS = {
  isSection: true,
  policies: { allowLongNames: true, skipUnitWarning: true, skipHolderLookupOnTry: true, ignoresSignals: true },
}

const EMPTY_PREFIX_REASON =
  'is ambiguous. To keep the locks of halocksmith 2, which uses the default instead, remove it. To keep those of version 3, pass allowUnusualNames: true'

const USE_LOCKSMITH = 'createLocksmith(), which has this option'
/** Replacements for options of `createLocksmith()`, which the client would otherwise ignore silently. */
const REPLACEMENTS: Readonly<Record<string, string>> = {
  client: 'redisClient',
  ttlMs: 'timeout, in seconds',
  waitMs: 'retries and retryTimeout: the wait is retries × retryTimeout milliseconds',
  pollMs: 'retryTimeout',
  redis: 'its properties as top-level options, or redisClient for a client',
  ...Object.fromEntries(['minReplicas', 'handOverLimit', 'handOverMs', 'batchLimit'].map((name) => [name, USE_LOCKSMITH])),
  ...Object.fromEntries(['autoExtend', 'maxHoldMs', 'minHoldMs', 'priority', 'signal', 'metadata'].map((name) => [name, USE_LOCKSMITH])),
}

/** The options that the v2 API interprets. All others are passed to the connection. */
const NAMES = {
  client: 'redisClient',
  known: new Set([
    ...['nodes', 'sentinels', 'sentinelName', 'failover', 'failoverAfterMs', 'prefix', 'timeout', 'retries', 'retryTimeout', 'protocol'],
    ...['redisClient', 'store', 'url', 'host', 'port', 'path', 'socket', 'tls', 'username', 'password', 'auth_pass', 'database', 'db'],
    ...['allowUnusualNames', 'graceMs'],
  ]),
} as const
/** The options that select the locks. `nodes`, `host` and `port` are always read. */
const LOCATION_OPTIONS = ['url', 'path', 'socket', 'sentinels', 'sentinelName', 'redisClient', 'store', 'database', 'db', 'prefix']

/** @throws LockOptionError if an option is invalid or belongs to `createLocksmith()` */
export function resolveV2Options(input: V2OptionsInput | undefined): V2Settings {
  const normalized = normalize(input)
  for (const [option, replacement] of Object.entries(REPLACEMENTS)) {
    if (normalized[option] !== undefined)
      throw new LockOptionError(option, REDACTED, `is not an option of halocksmith(). Use ${replacement}`)
  }
  const options: HalocksmithOptions = relocateMisplacedOptions(normalized, NAMES, ALL_STORES.detectClient)
  const { timeout = 120, retries = 100, retryTimeout = 1000, graceMs, redisClient, ...rest } = options
  const {
    nodes,
    sentinels,
    sentinelName,
    failover,
    failoverAfterMs,
    protocol: givenProtocol,
    prefix,
    allowUnusualNames,
    store,
    ...redis
  } = rest
  if (prefix === '' && store === undefined && !allowUnusualNames) throw new LockOptionError('prefix', prefix, EMPTY_PREFIX_REASON)
  const ttlMs = toTtlMs(coerceNumber(timeout))
  const attempts = retries === Number.POSITIVE_INFINITY ? retries : checkInteger('retries', coerceNumber(retries), 0, MAX_DURATION_MS)
  const retryMs = checkDuration('retryTimeout', coerceNumber(retryTimeout), 0, Math.ceil)
  warnIfShortWait('retryTimeout', retryMs, processWarnings)
  // Infinity × 0 would be NaN.
  const waitMs = retryMs === 0 ? 0 : attempts * retryMs
  const nonRedisUrl = [redis.url, ...Object.values(nodes ?? [])].find((url) => findUrlProvider(ALL_STORES, url)) as string | undefined
  const addresses = { nodes, sentinels, redis: (nodes ?? sentinels) === undefined ? withDefaultHost(redis) : redis }
  const serverOptions = nonRedisUrl === undefined ? { ...addresses, sentinelName, failover, failoverAfterMs } : { url: nonRedisUrl }
  const connection = redisClient === undefined ? serverOptions : { client: redisClient }
  const canShareLocks = redisClient === undefined ? nonRedisUrl === undefined : isSingleRedisClient(redisClient)
  const protocol = givenProtocol === undefined && canShareLocks ? 'setnx' : givenProtocol
  const polling = protocol === 'setnx' && { pollMs: Math.min(Math.max(MIN_POLL_MS, retryMs), MAX_POLL_MS) }
  const storeOptions = { ...connection, ...(prefix !== undefined && { prefix }), allowUnusualNames, protocol, ...polling }
  const locksmithOptions = { ...(store === undefined ? storeOptions : { store }), graceMs: coerceNumber(graceMs) as number | undefined }
  const locksmith = createLocksmithWithPolicies(ALL_STORES, locksmithOptions, V2_DEFAULTS)
  const usesSetnxProtocol = store === undefined && protocol === 'setnx'
  return { locksmith, ttlMs, waitMs: waitMs > MAX_DURATION_MS ? Number.POSITIVE_INFINITY : waitMs, usesSetnxProtocol }
}

/** Whether a value is a client of Redis, and not of a Cluster or of another store. */
function isSingleRedisClient(client: unknown): boolean {
  return readOption('client', client, () => clients().recognizeClient(Object(client)) === 'client' && !clients().isClusterClient(client))
}

/** halocksmith 2 defaults to the local server. It has no `url`, `path` or `socket`, so an unset variable in those is still an error. */
function withDefaultHost(redis: Record<string, unknown>): Record<string, unknown> {
  const hasAddress = 'url' in redis || 'path' in redis || 'host' in Object(redis.socket)
  return hasAddress ? redis : { ...redis, host: '127.0.0.1' }
}

/** Validates a lease duration in seconds and returns it in milliseconds. */
function toTtlMs(timeout: unknown): number {
  if (typeof timeout !== 'number' || !(timeout > 0)) throw new LockOptionError('timeout', timeout, 'must be a positive number of seconds')
  const ttlMs = checkTtlMs(Math.round(timeout * 1000), undefined, 'timeout × 1000')
  warnIfLongLease('timeout', timeout, processWarnings)
  return ttlMs
}

/** Converts numeric strings, because halocksmith 2 accepted the values of environment variables. */
function coerceNumber(value: unknown): unknown {
  return typeof value === 'string' && /^\s*\d+(\.\d+)?\s*$/.test(value) ? Number(value) : value
}

/** Converts every accepted form of the options to a new object with `nodes`. */
function normalize(input: V2OptionsInput | undefined): HalocksmithOptions {
  if (input === undefined || input === null) return {}
  if (typeof input === 'string' || typeof input === 'number') return { nodes: [input] }
  if (isUrl(input)) return { nodes: [input.href] }
  if (Array.isArray(input)) return { nodes: input }
  if (typeof input !== 'object') throw new LockOptionError('options', input, "must be an object, 'host:port', a port or an array of nodes")
  const given = toOptionsObject(input, NAMES, ALL_STORES.detectClient)
  rejectAmbiguousGetters(given, LOCATION_OPTIONS)
  const flattened = copyInheritedOptions(given, NAMES.known)
  const { nodes, host, port, ...rest } = flattened as HalocksmithOptions & { host?: string; port?: number }
  const indexKeys = Object.keys(rest).filter((key) => /^\d+$/.test(key))
  const options: HalocksmithOptions = Object.fromEntries(Object.entries(rest).filter(([key]) => !/^\d+$/.test(key)))
  if (nodes !== undefined) options.nodes = Array.isArray(nodes) ? nodes : [nodes as unknown as NodeAddress]
  else if (indexKeys.length > 0) options.nodes = indexKeys.map((key) => rest[key] as NodeAddress)
  else if (host !== undefined || port !== undefined) {
    // An unset address is passed on, so that it is refused: a port alone would mean localhost.
    const unset = ['url', 'path'].filter((name) => name in rest && rest[name] === undefined).map((name) => [name, undefined])
    options.nodes = [{ ...Object.fromEntries(unset), ...(host !== undefined && { host }), ...(port !== undefined && { port }) }]
  }
  return options
}
