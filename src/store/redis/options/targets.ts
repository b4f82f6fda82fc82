/**
 * Converts addresses, URLs and options in all their forms (`addresses/`) to options with the names of node-redis. No other code has to read a URL.
 */

import { LockOptionError, REDACTED } from '../../../errors.js'
import { checkTls, parseConnectionOptions } from './addresses/connection-options.js'
import { CONFLICTING_ADDRESS_REASON, mergeWithAddress, parseNode, parseUrlOption, rejectUnsetHost } from './addresses/node.js'
import { mergeSettings, type ServerSettings } from './addresses/server-settings.js'

/**
 * A Redis server: `'host:port'`, a URL, the path of a socket, a port on this machine, or an object with `host`, `port` and options for the client
 * (`password`, `tls`, …). Default port 6379.
 */
export type NodeAddress = string | number | { host?: string; port?: number; [option: string]: unknown }

/** Options for a connection, without `url`. `describe`: the address without credentials, for errors. */
export interface RedisTarget {
  readonly options: Record<string, unknown>
  readonly label: string
}

type Options = Readonly<Record<string, unknown>>

const DEFAULT_HOST = '127.0.0.1'
const DEFAULT_PORT = 6379

/** The server that the options for the client name. Default: 127.0.0.1:6379. */
export function targetsFromOptions(redis: Options = {}): RedisTarget[] {
  const { url, ...options } = redis
  if (url !== undefined) return targetsFromUrl(url, options)
  const settings = parseConnectionOptions(options)
  rejectUnsetHost(options, settings)
  return [toTarget(settings)]
}

/** The servers that a URL names, each with the common options. */
export function targetsFromUrl(url: unknown, redis: Options = {}): RedisTarget[] {
  const { url: another, ...options } = redis
  if (another !== undefined && another !== url) throw new LockOptionError('url', REDACTED, CONFLICTING_ADDRESS_REASON)
  const shared = parseConnectionOptions(options)
  const targets = parseUrlOption(url).map((text) => toTarget(mergeWithAddress(shared, text)))
  return checkTargets(targets, 'url', REDACTED, options)
}

/**
 * The nodes of a list, each with the common options.
 *
 * @throws LockOptionError the list is empty, a node has no address, or a node is in it twice
 */
export function targetsFromNodes(nodes: unknown, option: string, redis: Options = {}): RedisTarget[] {
  if (redis.url !== undefined && Array.isArray(nodes)) throw new LockOptionError('url', REDACTED, CONFLICTING_ADDRESS_REASON)
  return checkTargets(readList(nodes, option, parseConnectionOptions(redis)), option, nodes, redis)
}

/** The sentinels of a list. Of the common options, only those of the socket count: sentinels may refuse the primary's password, for example. */
export function targetsFromSentinels(sentinels: unknown, { url: _, ...redis }: Options = {}): RedisTarget[] {
  const { tls, socket } = parseConnectionOptions(redis)
  return checkTargets(readList(sentinels, 'sentinels', { tls, socket }), 'sentinels', sentinels, {})
}

/**
 * The options for a primary that is found by asking `nodes`. An address in them has no effect. TLS is on if the options say so; if they
 * don't say, as with the nodes.
 */
export function getPrimaryTarget({ url, ...options }: Options, nodes: readonly RedisTarget[]): RedisTarget {
  const settings = parseConnectionOptions(options)
  const all = url === undefined ? settings : mergeWithAddress(settings, parseUrlOption(url)[0] as ServerSettings)
  return toTarget({ ...all, tls: all.tls ?? nodes.some(({ options: { socket } }) => (socket as Options).tls === true) })
}

function readList(nodes: unknown, option: string, shared: ServerSettings): RedisTarget[] {
  if (!Array.isArray(nodes)) {
    const isText = typeof nodes === 'string'
    throw new LockOptionError(
      option,
      isText ? REDACTED : nodes,
      `must be an array of addresses${isText ? ': a text is the option url' : ''}`,
    )
  }
  if (nodes.length === 0) throw new LockOptionError(option, nodes, 'must name at least one node')
  let before: ServerSettings = {}
  // `map` would skip holes in the array.
  return Array.from(nodes, (node: unknown) => {
    const found = parseNode(node, before)
    if (typeof node !== 'string') return found.map((own) => toTarget(mergeSettings(shared, own)))
    before = found.at(-1) ?? before
    return found.map((text) => toTarget(mergeWithAddress(shared, text)))
  }).flat()
}

/** @throws LockOptionError a server is named twice, or the common options name another one */
function checkTargets(targets: RedisTarget[], option: string, given: unknown, redis: Options): RedisTarget[] {
  const seen = new Set<string>()
  const twice = targets.find(({ label: describe }) => seen.size === seen.add(describe).size)
  if (twice !== undefined) throw new LockOptionError(option, given, `must name each node once, and has ${twice.label} twice`)
  const { host, path } = parseConnectionOptions({ host: redis.host, path: redis.path })
  const another = host ?? path
  const isKnown = targets.some(({ options: { socket } }) => another === (socket as Options).host || another === (socket as Options).path)
  if (another !== undefined && !isKnown) throw new LockOptionError('host', another, CONFLICTING_ADDRESS_REASON)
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
  return { options, label: path ?? address(host, port) }
}

/** The same options with another address. */
export function withAddress(target: RedisTarget, host: string, port: number): RedisTarget {
  const { socket, ...others } = withoutAddress(target)
  return { options: { ...others, socket: { ...socket, host, port } }, label: address(host, port) }
}

/** The options for a server, without its address. */
export function withoutAddress({ options }: RedisTarget): Record<string, unknown> & { socket: Record<string, unknown> } {
  const { host: _, port: __, path: ___, ...socket } = options.socket as Record<string, unknown>
  return { ...options, socket }
}

/** Reads the address in `describe` of a target. Undefined: it is the path of a socket. */
export function parseHostPort(describe: string): { host: string; port: number } | undefined {
  const [, host, port] = /^\[?([^/]+?)\]?:(\d+)$/.exec(describe) ?? []
  return host === undefined ? undefined : { host, port: Number(port) }
}

function address(host: string, port: number): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}
