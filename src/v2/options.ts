/** Checks the options of the v2 API, in all forms that halocksmith 2 accepted, and makes a locksmith of them. */

import { checkInteger, MAX_DURATION_MS } from '../checks.js'
import { LockOptionError, REDACTED } from '../errors.js'
import { createV2Locksmith, type Locksmith } from '../locksmith/locksmith.js'
import { checkTtlMs } from '../options/acquire.js'
import { warnIfLongLease, warnIfShortWait } from '../options/unit-warning.js'
import { detectClient } from '../store/factory.js'
import { isFileUrl } from '../store/file/url.js'
import { copyInheritedOptions, isUrl, relocateMisplacedOptions, toOptionsObject } from '../store/misplaced-options.js'
import { isPostgresUrl } from '../store/postgres/url.js'
import type { NodeAddress } from '../store/redis/options/targets.js'
import type { LockStore } from '../store/store.js'

/** Options of the v2 API, `halocksmith(options)`. All are optional. Numbers may be texts, as environment variables are. */
export interface HalocksmithOptions {
  /**
   * The addresses of the servers, as a locksmith's `nodes`. A single one needs no array. Default `['127.0.0.1:6379']`.
   */
  nodes?: readonly NodeAddress[] | undefined
  /** The addresses of the sentinels, in place of `nodes`. Default: none. */
  sentinels?: readonly NodeAddress[] | undefined
  /** The sentinels' name for the primary. Needed if they watch several. */
  sentinelName?: string | undefined
  /** `promote`: this process promotes a replica when the primary is gone, as with a locksmith. Default `none`. */
  failover?: 'none' | 'promote' | undefined
  /** How long the primary must be gone before that, in ms. Default 10,000. */
  failoverAfterMs?: number | undefined
  /** The beginning of every key. Default `__halocksmith:`. */
  prefix?: string | undefined
  /** The lease in SECONDS, with fractions. It is not renewed. Default 120. */
  timeout?: number | undefined
  /** A claim waits up to `retries × retryTimeout`. Default 100. 0: one attempt. */
  retries?: number | undefined
  /** In ms; see `retries`. Default 1,000. */
  retryTimeout?: number | undefined
  /**
   * `'setnx'`: share locks with processes of halocksmith 2 during an upgrade. Waiting claims then ask every `retryTimeout`. Default `'queue'`. See
   * docs/upgrading.md.
   */
  protocol?: 'queue' | 'setnx' | undefined
  /** Your client, of any supported library. It is never closed. Default: a connection of our own. */
  redisClient?: unknown
  /** A store in place of servers, such as a TestStore in tests. It is never closed, and other options about where locks are kept have no effect. */
  store?: LockStore | undefined
  /**
   * Options of the connection, as of node-redis' `createClient`: `url`, `username`, `password`, `database`, `name`, `socket`. Also `host`,
   * `port`, `tls`, `auth_pass` and `db`, as other clients call them.
   */
  [redisOption: string]: unknown
}

/** All accepted forms of the options. */
export type V2OptionsInput = HalocksmithOptions | string | number | readonly NodeAddress[]

export interface V2Settings {
  readonly locksmith: Locksmith
  readonly ttlMs: number
  readonly waitMs: number
  /** Locks are shared with processes of halocksmith 2. */
  readonly usesSetnxProtocol: boolean
}

/** The shortest interval between requests of a waiter, even if `retryTimeout` is shorter. It matters with `setnx`, which has no queue. */
const SHORTEST_POLL_MS = 10

const ELSEWHERE = 'createLocksmith(), which has this option'
/** Options of the newer API, with what to write instead. The client would ignore them silently. */
const OF_LOCKSMITHS: Readonly<Record<string, string>> = {
  client: 'redisClient',
  ttlMs: 'timeout, in seconds',
  waitMs: 'retries and retryTimeout: the wait is retries × retryTimeout milliseconds',
  pollMs: 'retryTimeout',
  redis: 'its members beside the other options, and a client as redisClient',
  ...Object.fromEntries(['minReplicas', 'handOverLimit', 'handOverMs', 'batchLimit'].map((name) => [name, ELSEWHERE])),
  ...Object.fromEntries(['autoExtend', 'maxHoldMs', 'minHoldMs', 'priority', 'signal', 'metadata'].map((name) => [name, ELSEWHERE])),
}

/** The options with a meaning here. Others go to the connection. */
const NAMES = {
  client: 'redisClient',
  known: new Set([
    ...['nodes', 'sentinels', 'sentinelName', 'failover', 'failoverAfterMs', 'prefix', 'timeout', 'retries', 'retryTimeout', 'protocol'],
    ...['redisClient', 'store', 'url', 'host', 'port', 'path', 'socket', 'tls', 'username', 'password', 'auth_pass', 'database', 'db'],
  ]),
} as const

/** @throws LockOptionError an option is wrong, or one of the newer API */
export function resolveV2Options(given: V2OptionsInput | undefined): V2Settings {
  const normal = normalize(given)
  for (const [option, instead] of Object.entries(OF_LOCKSMITHS)) {
    if (normal[option] !== undefined) throw new LockOptionError(option, REDACTED, `is not an option of halocksmith(): write ${instead}`)
  }
  const options: HalocksmithOptions = relocateMisplacedOptions(normal, NAMES, detectClient)
  const { timeout = 120, retries = 100, retryTimeout = 1000, redisClient, ...others } = options
  const { nodes, sentinels, sentinelName, failover, failoverAfterMs, protocol, prefix, store, ...redis } = others
  const ttlMs = readTimeout(numberOf(timeout))
  const attempts = retries === Number.POSITIVE_INFINITY ? retries : checkInteger('retries', numberOf(retries), 0, MAX_DURATION_MS)
  const betweenMs = checkInteger('retryTimeout', numberOf(retryTimeout), 0, MAX_DURATION_MS)
  warnIfShortWait('retryTimeout', betweenMs)
  // Infinity × 0 would be NaN.
  const waitMs = betweenMs === 0 ? 0 : attempts * betweenMs
  const elsewhere = [redis.url, ...(nodes ?? [])].find((address) => isFileUrl(address) || isPostgresUrl(address)) as string | undefined
  const ofServers = elsewhere === undefined ? { nodes, sentinels, sentinelName, failover, failoverAfterMs, redis } : { url: elsewhere }
  const source = redisClient === undefined ? ofServers : { client: redisClient }
  const shared = protocol === 'setnx' && { pollMs: Math.max(SHORTEST_POLL_MS, betweenMs) }
  const servers = { ...source, ...(prefix !== undefined && { prefix }), protocol, ...shared }
  const locksmith = createV2Locksmith(store === undefined ? servers : { store })
  const isShared = store === undefined && protocol === 'setnx'
  return { locksmith, ttlMs, waitMs: waitMs > MAX_DURATION_MS ? Number.POSITIVE_INFINITY : waitMs, usesSetnxProtocol: isShared }
}

/** Checks a lease in seconds; returns milliseconds. */
function readTimeout(timeout: unknown): number {
  if (typeof timeout !== 'number' || !(timeout > 0)) throw new LockOptionError('timeout', timeout, 'must be a number of seconds above 0')
  const ttlMs = checkTtlMs(Math.round(timeout * 1000), 'timeout × 1000', true)
  warnIfLongLease('timeout', timeout)
  return ttlMs
}

/** Texts are accepted as numbers, because halocksmith 2 accepted values of environment variables. */
function numberOf(value: unknown): unknown {
  return typeof value === 'string' && /^\s*\d+(\.\d+)?\s*$/.test(value) ? Number(value) : value
}

/** Turns all accepted forms of the options into one: a new object with `nodes`. */
function normalize(given: V2OptionsInput | undefined): HalocksmithOptions {
  if (given === undefined || given === null) return {}
  if (typeof given === 'string' || typeof given === 'number') return { nodes: [given] }
  if (isUrl(given)) return { nodes: [given.href] }
  if (Array.isArray(given)) return { nodes: given }
  if (typeof given !== 'object') throw new LockOptionError('options', given, "must be an object, 'host:port', a port or an array of nodes")
  const whole = copyInheritedOptions(toOptionsObject(given, NAMES, detectClient), NAMES.known)
  const { nodes, host, port, ...rest } = whole as HalocksmithOptions & { host?: string; port?: number }
  const numbered = Object.keys(rest).filter((key) => /^\d+$/.test(key))
  const options: HalocksmithOptions = Object.fromEntries(Object.entries(rest).filter(([key]) => !/^\d+$/.test(key)))
  if (nodes !== undefined) options.nodes = Array.isArray(nodes) ? nodes : [nodes as unknown as NodeAddress]
  else if (numbered.length > 0) options.nodes = numbered.map((key) => rest[key] as NodeAddress)
  else if (host !== undefined || port !== undefined) {
    options.nodes = [{ ...(host !== undefined && { host }), ...(port !== undefined && { port }) }]
  }
  return options
}
