/** The options for Redis: checks them, alone and together, and fills in defaults. */

import { checkInteger, checkObject, checkWellFormed, MAX_DURATION_MS } from '../../../checks.js'
import { LockOptionError, REDACTED } from '../../../errors.js'
import { type ClientDetector, checkConnectionOptions, hasMethods, isUrl } from '../../misplaced-options.js'
import {
  getPrimaryTarget,
  type NodeAddress,
  parseHostPort,
  type RedisTarget,
  targetsFromNodes,
  targetsFromOptions,
  targetsFromSentinels,
  targetsFromUrl,
} from './targets.js'

/** Any options, because the client checks them. But no promises and no pools. */
export interface RedisClientOptions {
  // biome-ignore lint/suspicious/noExplicitAny: objects of any type can be given, also those of classes and interfaces
  [option: string]: any
  then?: undefined
  totalClients?: undefined
}

/** Options of `createLocksmith` that have to do with Redis. */
export interface RedisOptions {
  /**
   * Where the locks are:
   *
   * - a folder of this machine: `file:locks` or `file:/var/lock/app`
   * - PostgreSQL: `postgres://user:password@host:port/database`
   * - Redis: `redis://user:password@host:port/database`, `rediss://` for TLS, `unix:///path`, or `host:port`. `valkey://` and `valkeys://`
   *   mean the same. Parameters are `db`, `tls`, `username`, `password`, `family` and `protocol`. Several addresses with commas between
   *   them are the same as `nodes`.
   *
   * Default: Redis on 127.0.0.1:6379.
   */
  url?: string | undefined
  /**
   * The addresses of several servers. At the first use, the locksmith asks them what they are, and a majority must answer: independent
   * servers (a majority then decides), a primary and its replicas (the locksmith follows the primary), sentinels, or a Cluster. If they
   * don't fit together, the first use rejects with LOCK_OPTION, which names the role of each. Default: none.
   */
  nodes?: readonly NodeAddress[] | undefined
  /**
   * The addresses of sentinels, in place of `nodes`. They tell where the primary is, and one that answers is enough. An object may have the
   * `username` and `password` of the sentinels. The option `redis` is for the primary, and only its `socket` and TLS are for the sentinels
   * too. Default: none.
   */
  sentinels?: readonly NodeAddress[] | undefined
  /**
   * What happens when the primary among `nodes` is gone. `none`: somebody else promotes a replica, and the locksmith follows. `promote`:
   * one of the processes with this option promotes it, if a majority of the nodes answers. That needs three nodes or more, which reach each
   * other at these addresses. Sentinels are safer: they also watch while no program runs. Default `none`.
   */
  failover?: 'none' | 'promote' | undefined
  /** With `failover: 'promote'`: how long the primary must have been away, in milliseconds. Default 10,000; at least 1,000. */
  failoverAfterMs?: number | undefined
  /** The sentinels' name for the primary. Needed if they watch several. Default: the only one that they watch. */
  sentinelName?: string | undefined
  /** A client that you have made, of any supported library. The locksmith never closes it. Default: a connection of its own. */
  client?: unknown
  /** The beginning of all keys and channels, at most 512 bytes. Default `__halocksmith:`. */
  prefix?: string | undefined
  /**
   * Options for the connection, with the names of node-redis' `createClient`: `username`, `password`, `database`, `socket` and so on. Names
   * of other clients work too: `host`, `port`, `path`, `db`, and `tls` (true, or an object with `ca`, `servername`, …). Default: none.
   */
  redis?: RedisClientOptions | undefined
  /** How many requests of one turn of the event loop travel in one call, at most. Default 128. 1: each by itself. */
  batchLimit?: number | undefined
  /**
   * `'setnx'` shares locks with processes that still run halocksmith 2. It works on one server, for exclusive locks without priorities, and
   * waiting claims poll. See docs/upgrading.md. Default `'queue'`.
   */
  protocol?: 'queue' | 'setnx' | undefined
  /**
   * With `protocol: 'setnx'`: how often a waiting claim asks, in ms. The actual interval is up to a fifth shorter, at random. At least 10.
   * Default 1,000.
   */
  pollMs?: number | undefined
}

/** The names of these options. */
export const REDIS_OPTIONS = [
  ...(['url', 'nodes', 'sentinels', 'sentinelName', 'failover', 'failoverAfterMs', 'client', 'redis'] as const),
  ...(['prefix', 'batchLimit', 'protocol', 'pollMs'] as const),
]
const ADDRESSES = ['url', 'host', 'port', 'path', 'socket']
export const DEFAULT_PREFIX = '__halocksmith:'
const LONGEST_PREFIX_BYTES = 512
const SHORTEST_POLL_MS = 10
/** A server needs some milliseconds for so many operations, and does nothing else meanwhile. */
const LARGEST_BATCH = 1_024
/** With two nodes, no majority is left when one is gone. */
const LEAST_FOR_PROMOTION = 3
const FAILOVER_AFTER_MS = 10_000
const SHORTEST_FAILOVER_MS = 1_000
const ONE_SERVER = 'halocksmith 2 locks on one server'

/** The checked options. */
export interface RedisSettings {
  readonly prefix: string
  readonly batchLimit: number | undefined
  readonly protocol: 'queue' | 'setnx'
  readonly pollMs: number | undefined
  /** Undefined: there is a client of the caller. */
  readonly servers: RedisServers | undefined
  readonly client: unknown
  readonly sentinelName: string | undefined
  readonly promoteAfterMs: number | undefined
}

/** The servers, and the option that names them. */
export interface RedisServers {
  readonly option: 'url' | 'nodes' | 'sentinels'
  readonly nodes: readonly RedisTarget[]
  /** The options for a primary that sentinels name. Its address is not known yet. */
  readonly primary: RedisTarget
}

/** @param recognize recognizes clients, to refuse those that were passed as another option */
export function resolveRedisOptions(options: RedisOptions, recognize: ClientDetector): RedisSettings {
  const prefix = checkPrefix(options.prefix ?? DEFAULT_PREFIX)
  const batchLimit = options.batchLimit === undefined ? undefined : checkInteger('batchLimit', options.batchLimit, 1, LARGEST_BATCH)
  const pollMs = checkProtocol(options)
  const { client, protocol = 'queue', sentinelName } = options
  if (sentinelName !== undefined && (typeof sentinelName !== 'string' || sentinelName === '')) {
    throw new LockOptionError('sentinelName', sentinelName, 'must be a name')
  }
  const servers = client === undefined ? findServers(options, recognize) : undefined
  const promoteAfterMs = checkFailover(options, servers)
  if (servers === undefined) checkClient(options)
  if (protocol === 'setnx') {
    if (servers !== undefined && servers.nodes.length > 1) {
      throw new LockOptionError(servers.option, servers.nodes, `must name one node with protocol: 'setnx': ${ONE_SERVER}`)
    }
  } else if (sentinelName !== undefined && (servers === undefined || (servers.option === 'url' && servers.nodes.length === 1))) {
    throw new LockOptionError('sentinelName', sentinelName, 'has no effect without sentinels')
  }
  return { prefix, batchLimit, protocol, pollMs, servers, client, sentinelName, promoteAfterMs }
}

function findServers({ url, nodes, sentinels, redis: given = {} }: RedisOptions, recognize: ClientDetector): RedisServers {
  if (typeof given === 'string') throw new LockOptionError('redis', REDACTED, 'must be an object: an address is the option url')
  checkObject('redis', given)
  const redis = checkConnectionOptions(given, (url ?? nodes ?? sentinels) !== undefined, recognize)
  const named = (option: RedisServers['option'], targets: RedisTarget[]) => ({
    option,
    nodes: targets,
    primary: getPrimaryTarget(redis, targets),
  })
  if (nodes !== undefined) return named('nodes', targetsFromNodes(nodes, 'nodes', redis))
  if (sentinels !== undefined) return named('sentinels', targetsFromSentinels(sentinels, redis))
  return named('url', url === undefined ? targetsFromOptions(redis) : targetsFromUrl(url, redis))
}

function checkClient({ client, redis }: RedisOptions): void {
  if (typeof client === 'string' || isUrl(client))
    throw new LockOptionError('client', REDACTED, 'must be a client: an address is the option url')
  if (typeof client === 'object' && client !== null && !hasMethods(client) && ADDRESSES.some((name) => name in client)) {
    throw new LockOptionError('client', client, 'must be a client that was made, and not the options for it')
  }
  if (redis !== undefined) throw new LockOptionError('redis', redis, 'has no effect on a client that was made already')
}

/** How long a primary must have been away before a replica is promoted, in ms. Undefined: never by this process. */
function checkFailover({ failover = 'none', failoverAfterMs }: RedisOptions, servers: RedisServers | undefined): number | undefined {
  if (failover !== 'none' && failover !== 'promote') throw new LockOptionError('failover', failover, "must be 'none' or 'promote'")
  if (failover === 'none') {
    if (failoverAfterMs === undefined) return undefined
    throw new LockOptionError('failoverAfterMs', failoverAfterMs, "has no effect without failover: 'promote'")
  }
  if (servers === undefined || servers.option === 'sentinels' || servers.nodes.length < LEAST_FOR_PROMOTION) {
    throw new LockOptionError('failover', failover, 'needs at least three nodes: a majority must be left when one of them is gone')
  }
  const unnamed = servers.nodes.find(({ label: describe }) => parseHostPort(describe) === undefined)
  if (unnamed !== undefined) {
    throw new LockOptionError('failover', failover, `needs addresses that the nodes can reach each other at, and has ${unnamed.label}`)
  }
  if (failoverAfterMs === undefined) return FAILOVER_AFTER_MS
  return checkInteger('failoverAfterMs', failoverAfterMs, SHORTEST_FAILOVER_MS, MAX_DURATION_MS)
}

/** Checks `protocol` and `pollMs`, and returns the latter. */
function checkProtocol(options: RedisOptions): number | undefined {
  const { protocol, pollMs } = options
  if (protocol !== undefined && protocol !== 'queue' && protocol !== 'setnx') {
    throw new LockOptionError('protocol', protocol, "must be 'queue' or 'setnx'")
  }
  for (const option of protocol === 'setnx' ? (['sentinels', 'sentinelName', 'failover', 'failoverAfterMs'] as const) : []) {
    if (options[option] === undefined) continue
    throw new LockOptionError(option, options[option], `can't be given with protocol: 'setnx': ${ONE_SERVER}`)
  }
  if (pollMs === undefined) return undefined
  if (protocol !== 'setnx') throw new LockOptionError('pollMs', pollMs, "has no effect but with protocol: 'setnx': waiters are woken")
  return checkInteger('pollMs', pollMs, SHORTEST_POLL_MS, MAX_DURATION_MS)
}

export function checkPrefix(value: unknown): string {
  if (typeof value !== 'string') throw new LockOptionError('prefix', value, 'must be a string')
  checkWellFormed('prefix', value)
  if (/\{\}/.test(value) && value.indexOf('{') === value.indexOf('{}')) {
    throw new LockOptionError(
      'prefix',
      value,
      "must not have '{}' as its first braces: the keys of a lock would fall into different Cluster slots",
    )
  }
  if (Buffer.byteLength(value) > LONGEST_PREFIX_BYTES) {
    throw new LockOptionError('prefix', value, `must have at most ${LONGEST_PREFIX_BYTES} bytes in UTF-8`)
  }
  return value
}
