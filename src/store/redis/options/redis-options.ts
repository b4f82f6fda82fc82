/** Declares the Redis options of `createLocksmith`, validates them individually and in combination, and applies defaults. */

import { checkDuration, checkInteger, checkObject, readOption } from '../../../checks.js'
import { LockOptionError, REDACTED } from '../../../errors.js'
import { lazy } from '../../../util/lazy.js'
import type { Warnings } from '../../../warnings.js'
import { type ClientDetector, hasMethods, isUrl } from '../../misplaced-options.js'
import type { CommonStoreOptions, SupportedSources } from '../../provider.js'
import { explainUnknownClient } from '../../unsupported-clients.js'
import { checkConnectionOptions } from './misplaced-clients.js'
import { checkIntendedForRedis } from './mistaken-urls.js'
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

const detect = lazy((): typeof import('../clients/detect.js') => require('../clients/detect.js'))

/** Connection options for Redis. Any object is accepted, because the client validates it, except a promise or a connection pool. */
export interface RedisClientOptions {
  // biome-ignore lint/suspicious/noExplicitAny: must accept objects of any type, including class instances and interfaces
  [option: string]: any
  then?: undefined
  totalClients?: undefined
}

/** The options of `createLocksmith` that select and configure Redis. */
export interface RedisOptions extends CommonStoreOptions {
  /**
   * The addresses of several Redis servers. Their topology is detected on first use, which needs replies from a majority: independent
   * servers (used as a quorum), a primary and its replicas (the primary is tracked), sentinels, or a Cluster. If the servers match none of
   * these, the first call rejects with a `LOCK_OPTION` error that lists the role of each.
   */
  nodes?: readonly NodeAddress[] | undefined
  /**
   * The addresses of Redis sentinels, as an alternative to `nodes`. One reachable sentinel is enough to find the primary. An object entry
   * may contain the sentinel's `username` and `password`. The `redis` option configures the connection to the primary; only its `socket`
   * and TLS settings also apply to the sentinels.
   */
  sentinels?: readonly NodeAddress[] | undefined
  /**
   * What to do when the primary among `nodes` is down. `'none'`: wait until a replica is promoted externally, then switch to it.
   * `'promote'`: one of the processes with this option promotes a replica, if a majority of the nodes is reachable. That requires at least
   * three nodes that can reach each other at the listed addresses. Sentinels are safer: they also run while the application does not.
   * @default 'none'
   */
  failover?: 'none' | 'promote' | undefined
  /**
   * With `failover: 'promote'`: how long the primary must be unreachable before a replica is promoted, in milliseconds. At least 1,000.
   * @default 10_000
   */
  failoverAfterMs?: number | undefined
  /** The name under which the sentinels monitor the primary. Required only if they monitor more than one. */
  sentinelName?: string | undefined
  /**
   * Redis connection options, named as in node-redis' `createClient`: `username`, `password`, `database`, `socket` and so on. The names of
   * other clients also work: `host`, `port`, `path`, `db`, and `tls` (`true`, or an object with `ca`, `servername`, …).
   */
  redis?: RedisClientOptions | undefined
  /**
   * The maximum number of requests from one event loop tick that are batched into one Redis call. 1 disables batching.
   * @default 128
   */
  batchLimit?: number | undefined
  /**
   * With `'setnx'`, exclusive locks also exclude processes that still run halocksmith 2, except on a Cluster. See docs/upgrading.md.
   * @default 'queue'
   */
  protocol?: 'queue' | 'setnx' | undefined
  /**
   * With `protocol: 'setnx'`: how often a waiter polls while a halocksmith 2 process holds the lock, in milliseconds. At least 10.
   * @default 1_000
   */
  pollMs?: number | undefined
}

const ADDRESS_OPTIONS = ['url', 'host', 'port', 'path', 'socket']
const MIN_POLL_MS = 10
/** A server needs a few milliseconds for this many operations, and is blocked meanwhile. */
const MAX_BATCH_LIMIT = 1_024
/** With two nodes, no majority remains when one fails. */
const MIN_PROMOTION_NODES = 3
const DEFAULT_FAILOVER_MS = 10_000
const MIN_FAILOVER_MS = 1_000

/** The validated options. They are also sent to the renewal worker. */
export interface RedisSettings {
  readonly prefix: string
  readonly batchLimit: number | undefined
  readonly protocol: 'queue' | 'setnx'
  readonly pollMs: number | undefined
  /** Undefined if an external client is used. */
  readonly servers: RedisServers | undefined
  readonly client: unknown
  /** Warns about the external client, if one is used. */
  readonly warnOnce?: ((code: string, message: string) => void) | undefined
  readonly sentinelName: string | undefined
  readonly promoteAfterMs: number | undefined
}

/** The servers, and the option that listed them. */
export interface RedisServers {
  readonly option: 'url' | 'nodes' | 'sentinels'
  readonly nodes: readonly RedisTarget[]
  /** The connection options for a primary that sentinels report. Its address is not known yet. */
  readonly primary: RedisTarget
}

export function resolveRedisOptions(options: RedisOptions, prefix: string, warnings: Warnings, supported: SupportedSources): RedisSettings {
  checkIntendedForRedis(options.url, supported.schemes, warnings)
  const batchLimit = options.batchLimit === undefined ? undefined : checkInteger('batchLimit', options.batchLimit, 1, MAX_BATCH_LIMIT)
  const pollMs = checkProtocol(options)
  const { client, protocol = 'queue', sentinelName } = options
  if (sentinelName !== undefined && (typeof sentinelName !== 'string' || sentinelName === '')) {
    throw new LockOptionError('sentinelName', sentinelName, 'must be a non-empty string')
  }
  const servers = client === undefined ? resolveServers(options, supported.detectClient) : undefined
  const promoteAfterMs = checkFailover(options, servers)
  if (servers === undefined) checkClient(options, supported)
  if (sentinelName !== undefined && (servers === undefined || (servers.option === 'url' && servers.nodes.length === 1))) {
    throw new LockOptionError('sentinelName', sentinelName, 'has no effect without sentinels')
  }
  if (options.prefix === undefined) rejectIgnoredKeyPrefix(servers, client)
  const warnOnce = client === undefined ? undefined : (code: string, message: string) => warnings.warnOnce(code, message)
  return { prefix, batchLimit, protocol, pollMs, servers, client, warnOnce, sentinelName, promoteAfterMs }
}

function resolveServers({ url, nodes, sentinels, redis: rawOptions = {} }: RedisOptions, detectClient: ClientDetector): RedisServers {
  if (typeof rawOptions === 'string')
    throw new LockOptionError('redis', REDACTED, 'must be an object. Pass a connection string as the url option')
  checkObject('redis', rawOptions)
  const redis = checkConnectionOptions(rawOptions, (url ?? nodes ?? sentinels) !== undefined, detectClient)
  const toServers = (option: RedisServers['option'], targets: RedisTarget[]): RedisServers => {
    return { option, nodes: targets, primary: getPrimaryTarget(redis, targets) }
  }
  if (nodes !== undefined) return toServers('nodes', targetsFromNodes(nodes, 'nodes', redis))
  if (sentinels !== undefined) return toServers('sentinels', targetsFromSentinels(sentinels, redis))
  return toServers('url', url === undefined ? targetsFromOptions(redis) : targetsFromUrl(url, redis))
}

/** Applications that rely on `keyPrefix` to keep their keys apart would get each other's locks and results. */
function rejectIgnoredKeyPrefix(servers: RedisServers | undefined, client: unknown): void {
  const targets = servers === undefined ? [] : [servers.primary, ...servers.nodes]
  const clientPrefix = servers === undefined ? detect().findIgnoredKeyPrefix(client) : undefined
  const keyPrefix = targets.find(({ options }) => options.keyPrefix)?.options.keyPrefix ?? clientPrefix
  if (!keyPrefix) return

  const remedy = "To keep your locks, pass prefix: '__halocksmith:'. To separate applications instead, give each its own prefix"
  throw new LockOptionError('keyPrefix', keyPrefix, `does not apply to locks. ${remedy}`)
}

function checkClient({ client, redis }: RedisOptions, { clients, detectClient }: SupportedSources): void {
  if (typeof client === 'string' || isUrl(client))
    throw new LockOptionError('client', REDACTED, 'must be a client instance. Pass a connection string as the url option')
  if (typeof client === 'object' && client !== null && !hasMethods(client) && ADDRESS_OPTIONS.some((name) => name in client)) {
    throw new LockOptionError(
      'client',
      client,
      'must be a client instance. Pass connection options as the redis option, or for another store as a url',
    )
  }
  if (redis !== undefined) throw new LockOptionError('redis', redis, 'has no effect on an existing client')
  readOption('client', client, () => {
    if (detectClient(Object(client)) === undefined)
      throw new LockOptionError('client', client, explainUnknownClient(client, clients, detectClient))
  })
}

/** Validates the failover options. Returns how long the primary must be down before a promotion, or undefined if that is disabled. */
function checkFailover({ failover = 'none', failoverAfterMs }: RedisOptions, servers: RedisServers | undefined): number | undefined {
  if (failover !== 'none' && failover !== 'promote') throw new LockOptionError('failover', failover, "must be 'none' or 'promote'")
  if (failover === 'none') {
    if (failoverAfterMs === undefined) return undefined
    throw new LockOptionError('failoverAfterMs', failoverAfterMs, "has no effect without failover: 'promote'")
  }
  if (servers === undefined || servers.option === 'sentinels' || servers.nodes.length < MIN_PROMOTION_NODES) {
    throw new LockOptionError('failover', failover, 'requires at least three nodes, so that a majority remains when one fails')
  }
  const unixSocketNode = servers.nodes.find(({ label }) => parseHostPort(label) === undefined)
  if (unixSocketNode !== undefined) {
    throw new LockOptionError('failover', failover, `requires TCP addresses, but ${unixSocketNode.label} is a Unix socket`)
  }
  if (failoverAfterMs === undefined) return DEFAULT_FAILOVER_MS
  return checkDuration('failoverAfterMs', failoverAfterMs, MIN_FAILOVER_MS, Math.ceil)
}

/** Validates `protocol` and `pollMs`, and returns `pollMs`. */
function checkProtocol({ protocol, pollMs }: RedisOptions): number | undefined {
  if (protocol !== undefined && protocol !== 'queue' && protocol !== 'setnx') {
    throw new LockOptionError('protocol', protocol, "must be 'queue' or 'setnx'")
  }
  if (pollMs === undefined) return undefined
  if (protocol !== 'setnx') throw new LockOptionError('pollMs', pollMs, "requires protocol: 'setnx'. Otherwise waiters are notified")
  return checkDuration('pollMs', pollMs, MIN_POLL_MS, Math.ceil)
}
