/** Converts every form of address, URL and connection option (see `addresses/`) to node-redis options, so no other code parses URLs. */

import { checkInteger, checkObject } from '../../../checks.js'
import { LockOptionError, REDACTED } from '../../../errors.js'
import { isUrl } from '../../misplaced-options.js'
import { checkTls, parseConnectionOptions } from './addresses/connection-options.js'
import { parseConnectionString } from './addresses/connection-string.js'
import { EMPTY_VALUE_REASON, mergeSettings, type ServerSettings } from './addresses/server-settings.js'
import { copyConnectionOptions } from './misplaced-clients.js'

/**
 * The address of a Redis server: `'host:port'`, a URL, the path of a Unix socket, a port on localhost, or an object with `host`, `port` and
 * connection options (`password`, `tls`, …). The default port is 6379.
 */
export type NodeAddress = string | number | { host?: string; port?: number; [option: string]: unknown }

/** The connection options for one server, without `url`. `label` is its address without credentials, for error messages. */
export interface RedisTarget {
  readonly options: Record<string, unknown>
  readonly label: string
}

type Options = Readonly<Record<string, unknown>>

const DEFAULT_HOST = '127.0.0.1'
const DEFAULT_PORT = 6379
/** String options of the client that cannot be a misnamed address. */
const NON_ADDRESS_OPTIONS = new Set(['name', 'keyPrefix', 'clientInfoTag', 'maintNotifications', 'maintEndpointType'])
/** The error reason when two options specify the address of one server. */
const CONFLICTING_ADDRESS_REASON = 'cannot be combined with another address. Specify only one'

/**
 * Returns the server that the connection options specify. There is no default: with a Redis on each machine, its locks would exclude nobody.
 *
 * @throws LockOptionError if they have no URL, host or path
 */
export function targetsFromOptions(redis: Options = {}): RedisTarget[] {
  const { url, ...options } = redis
  if (url !== undefined) return targetsFromUrl(url, options)
  const settings = parseConnectionOptions(options)
  rejectUnsetHost(options, settings)
  const { host, path, port = DEFAULT_PORT } = settings
  if (host === undefined && path === undefined) {
    const remedy = `Check for an unset environment variable. For Redis on this machine, pass url: 'localhost:${port}'`
    throw new LockOptionError('url', undefined, `is required, because no other option selects a store. ${remedy}`)
  }
  return [toTarget(settings)]
}

/** Returns the servers in a URL, each merged with the shared connection options. */
export function targetsFromUrl(url: unknown, redis: Options = {}): RedisTarget[] {
  const { url: nestedUrl, ...options } = redis
  if (nestedUrl !== undefined && nestedUrl !== url) throw new LockOptionError('url', REDACTED, CONFLICTING_ADDRESS_REASON)
  const shared = parseConnectionOptions(options)
  const targets = parseUrlOption(url).map((parsed) => toTarget(mergeWithAddress(shared, parsed)))
  return checkTargets(targets, 'url', REDACTED, options)
}

/** Returns the servers in a list, each merged with the shared options. Rejects an empty list, a missing address, and duplicates. */
export function targetsFromNodes(nodes: unknown, option: string, redis: Options = {}): RedisTarget[] {
  if (redis.url !== undefined && Array.isArray(nodes)) throw new LockOptionError('url', REDACTED, CONFLICTING_ADDRESS_REASON)
  return checkTargets(parseNodeList(nodes, option, parseConnectionOptions(redis)), option, nodes, redis)
}

/** Returns the sentinels in a list. Only the shared socket options apply: a sentinel may reject the primary's password, for example. */
export function targetsFromSentinels(sentinels: unknown, { url: _, ...redis }: Options = {}): RedisTarget[] {
  const { tls, socket } = parseConnectionOptions(redis)
  return checkTargets(parseNodeList(sentinels, 'sentinels', { tls, socket }), 'sentinels', sentinels, {})
}

/** Returns the options for a primary discovered through `nodes`. Ignores a configured address. TLS defaults to on if any node uses it. */
export function getPrimaryTarget({ url, ...options }: Options, nodes: readonly RedisTarget[]): RedisTarget {
  const settings = parseConnectionOptions(options)
  const merged = url === undefined ? settings : mergeWithAddress(settings, parseUrlOption(url)[0] as ServerSettings)
  return toTarget({ ...merged, tls: merged.tls ?? nodes.some(({ options: { socket } }) => (socket as Options).tls === true) })
}

function parseNodeList(nodes: unknown, option: string, shared: ServerSettings): RedisTarget[] {
  if (typeof nodes === 'string') {
    throw new LockOptionError(option, REDACTED, 'must be an array of addresses. Pass a connection string as the url option')
  }
  if (!Array.isArray(nodes)) throw new LockOptionError(option, nodes, 'must be an array of addresses')
  if (nodes.length === 0) throw new LockOptionError(option, nodes, 'must contain at least one node')
  let previous: ServerSettings = {}
  // `map` would skip holes in the array.
  return Array.from(nodes, (node: unknown) => {
    const entries = parseNode(node, previous)
    if (typeof node !== 'string') return entries.map((entry) => toTarget(mergeSettings(shared, entry)))
    previous = entries.at(-1) ?? previous
    return entries.map((parsed) => toTarget(mergeWithAddress(shared, parsed)))
  }).flat()
}

/** Parses a list entry. A string may name several nodes. @param previous the settings of the preceding string, which it inherits */
function parseNode(entry: unknown, previous: ServerSettings): ServerSettings[] {
  if (isUrl(entry)) return parseUrlOption(entry)
  const node = typeof entry === 'object' && entry !== null ? copyConnectionOptions(entry as Options) : entry
  if (typeof node === 'string') return parseConnectionString(node, 'node', previous)
  if (typeof node === 'number') return [{ port: checkInteger('port', node, 1, 65_535) }]
  if (node === undefined || node === null) throw new LockOptionError('node', node, EMPTY_VALUE_REASON)
  checkObject('node', node)
  const settings = parseConnectionOptions(node)
  if (node.url !== undefined) {
    if ((settings.host ?? settings.port ?? settings.path) !== undefined)
      throw new LockOptionError('url', REDACTED, CONFLICTING_ADDRESS_REASON)
    return parseUrlOption(node.url).map((address) => mergeWithAddress(settings, address))
  }
  rejectUnsetHost(node, settings)
  // A port alone means localhost, but not beside a URL or path that is unset.
  const hasUnsetAddress = (settings.host ?? settings.path) === undefined && ('url' in node || 'path' in node)
  if (hasUnsetAddress || (settings.host ?? settings.port ?? settings.path) === undefined) {
    throw new LockOptionError('node', node, 'must have a host. Check for an unset environment variable')
  }
  const { client = {} } = settings
  const misnamedHost = Object.keys(client).find((name) => typeof client[name] === 'string' && !NON_ADDRESS_OPTIONS.has(name))
  if (settings.host === undefined && settings.path === undefined && misnamedHost !== undefined) {
    throw new LockOptionError('node', node, `must have a host. If ${misnamedHost} is the host, rename it to host`)
  }
  return [settings]
}

function parseUrlOption(url: unknown): ServerSettings[] {
  if (typeof url === 'string') return parseConnectionString(url, 'url')
  if (isUrl(url)) return parseConnectionString(url.href, 'url')
  throw new LockOptionError('url', url, url === null ? EMPTY_VALUE_REASON : 'must be a string such as redis://user:password@host:6379/0')
}

/** Merges options with a parsed address, which takes precedence as in node-redis. Throws if one enables TLS and the other disables it. */
function mergeWithAddress(options: ServerSettings, address: ServerSettings): ServerSettings {
  if (options.tls !== undefined && address.tls !== undefined && options.tls !== address.tls) {
    const reason = address.tls ? 'uses TLS' : 'does not use TLS. Use rediss:// for TLS'
    throw new LockOptionError('tls', options.tls, `conflicts with the address, which ${reason}`)
  }
  if (address.username === undefined && address.password === undefined) return mergeSettings(options, address)
  // Drop the provider, which would override the credentials in the address.
  const { credentialsProvider: _, ...client } = options.client ?? {}
  return mergeSettings({ ...options, client }, address)
}

/** Rejects a `host` option that is present but undefined. It most likely comes from an unset variable, and does not mean localhost. */
function rejectUnsetHost(options: Options, { host, path }: ServerSettings): void {
  if (host !== undefined || path !== undefined) return
  const isUnset = 'host' in options || 'hostname' in options || 'host' in Object(options.socket)
  if (isUnset) throw new LockOptionError('node.host', options.host, `${EMPTY_VALUE_REASON}, or use 127.0.0.1 for localhost`)
}

/** @throws LockOptionError if a server is listed twice, or the shared options specify a different server */
function checkTargets(targets: RedisTarget[], option: string, received: unknown, redis: Options): RedisTarget[] {
  const seen = new Set<string>()
  const duplicate = targets.find(({ label }) => seen.size === seen.add(label).size)
  if (duplicate !== undefined)
    throw new LockOptionError(option, received, `must not contain duplicates, but lists ${duplicate.label} twice`)
  const { host, path } = parseConnectionOptions({ host: redis.host, path: redis.path })
  const sharedAddress = host ?? path
  const isListed = targets.some(({ options: { socket } }) => [(socket as Options).host, (socket as Options).path].includes(sharedAddress))
  if (sharedAddress !== undefined && !isListed) throw new LockOptionError('host', sharedAddress, CONFLICTING_ADDRESS_REASON)
  return targets
}

function toTarget(settings: ServerSettings): RedisTarget {
  checkTls(settings)
  const { host = DEFAULT_HOST, port = DEFAULT_PORT, path, tls, username, password, database, socket, client } = settings
  const options = {
    ...client,
    ...(username !== undefined && { username }),
    ...(password !== undefined && { password }),
    ...(database !== undefined && { database }),
    socket: { ...socket, ...(tls && { tls }), ...(path === undefined ? { host, port } : { path }) },
  }
  return { options, label: path ?? formatAddress(host, port) }
}

export function withAddress(target: RedisTarget, host: string, port: number): RedisTarget {
  const { socket, ...others } = withoutAddress(target)
  return { options: { ...others, socket: { ...socket, host, port } }, label: formatAddress(host, port) }
}

export function withoutAddress({ options }: RedisTarget): Record<string, unknown> & { socket: Record<string, unknown> } {
  const { host: _, port: __, path: ___, ...socket } = options.socket as Record<string, unknown>
  return { ...options, socket }
}

/** Parses a target's `label`. Returns undefined for the path of a Unix socket. */
export function parseHostPort(label: string): { host: string; port: number } | undefined {
  const [, host, port] = /^\[?([^/]+?)\]?:(\d+)$/.exec(label) ?? []
  return host === undefined ? undefined : { host, port: Number(port) }
}

function formatAddress(host: string, port: number): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}
