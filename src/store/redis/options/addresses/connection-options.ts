/** Parses a connection options object. Accepts the option names of node-redis, ioredis, older clients and halocksmith 2. */

import { checkInteger, checkObject } from '../../../../checks.js'
import { LockOptionError, REDACTED } from '../../../../errors.js'
import { rejectMisnamedOptions } from './misnamed-options.js'
import {
  EMPTY_VALUE_REASON,
  isUnsetPlaceholder,
  MAX_DATABASE,
  parseBoolean,
  parseHost,
  type RejectAddress,
  type ServerSettings,
  trimAndUnquote,
} from './server-settings.js'

type OptionsRecord = Readonly<Record<string, unknown>>

/** The maximum socket timeout in Node.js. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1
/** Options that have no effect without TLS. */
const TLS_OPTIONS = ['ca', 'cert', 'key', 'pfx', 'rejectUnauthorized']

/** Parses all options except `url`. */
export function parseConnectionOptions({ url: _, ...input }: OptionsRecord): ServerSettings {
  const { socket = {}, host, port, path, family, connectTimeout, tls, ssl, ...options } = input
  checkObject('socket', socket)
  const { host: socketHost, port: socketPort, path: socketPath, tls: socketTls, ...otherSocketOptions } = socket
  const { user, username = user, auth_pass, password = auth_pass, db, database = db, connectionName, ...client } = options
  rejectMisnamedOptions(client)
  const topLevelTls = parseTls(tls ?? ssl, 'tls')
  const nestedTls = parseTls(socketTls, 'socket.tls')
  if (topLevelTls && nestedTls && topLevelTls.tls !== nestedTls.tls) {
    throw new LockOptionError('socket.tls', nestedTls.tls, `conflicts with tls, which is ${topLevelTls.tls ? 'enabled' : 'disabled'}`)
  }
  const baseSocketOptions: OptionsRecord = {
    ...(family !== undefined && { family }),
    ...(connectTimeout !== undefined && { connectTimeout }),
    ...otherSocketOptions,
  }
  const socketOptions = { ...baseSocketOptions, ...topLevelTls?.options, ...nestedTls?.options }
  // Validated here because a non-numeric timeout would crash the process later. The client validates all other options.
  if (socketOptions.connectTimeout !== undefined) checkInteger('socket.connectTimeout', socketOptions.connectTimeout, 1, MAX_TIMEOUT_MS)
  return {
    ...parseAddress(host ?? socketHost, port ?? socketPort, path ?? socketPath),
    tls: topLevelTls?.tls ?? nestedTls?.tls,
    username: parseCredential('username', username),
    password: parseCredential('password', password),
    database: database === undefined ? undefined : checkInteger('db', database, 0, MAX_DATABASE),
    socket: socketOptions,
    client: { ...(connectionName !== undefined && { name: connectionName }), ...client },
  }
}

function parseAddress(host: unknown, port: unknown, path: unknown): Pick<ServerSettings, 'host' | 'port' | 'path'> {
  if (path !== undefined && path !== null) {
    if (typeof path !== 'string' || /^\s*$|:\/\//.test(path)) throw new LockOptionError('path', REDACTED, 'must be a Unix socket path')
    return { path }
  }
  const parsedHost = host === undefined || host === null ? {} : parseHostOption(host)
  const parsedPort = port === undefined || port === null ? undefined : parsePortOption(port)
  if (parsedHost.port !== undefined && parsedPort !== undefined && parsedHost.port !== parsedPort) {
    throw new LockOptionError('port', parsedPort, `conflicts with port ${parsedHost.port} in the host option`)
  }
  return { host: parsedHost.host, port: parsedPort ?? parsedHost.port }
}

/** Parses the `host` option, which may include a port. */
function parseHostOption(host: unknown): { host?: string; port?: number } {
  if (typeof host !== 'string') throw new LockOptionError('node.host', host, 'must be a host name or an IP address')
  const trimmed = trimAndUnquote(host)
  if (trimmed === '') throw new LockOptionError('node.host', host, EMPTY_VALUE_REASON)
  const reject: RejectAddress = () => {
    throw new LockOptionError('node.host', REDACTED, 'must be only a host name or an IP address. Pass a URL as the url option')
  }
  const address = parseHost(trimmed, reject)
  return address.host === undefined ? reject('') : address
}

function parsePortOption(port: unknown): number {
  if (typeof port !== 'string') return checkInteger('port', port, 1, 65_535)
  const trimmed = trimAndUnquote(port)
  if (trimmed === '' || isUnsetPlaceholder(trimmed)) throw new LockOptionError('port', port, EMPTY_VALUE_REASON)
  // Redact a value that is not a number, because it may be a secret.
  return checkInteger('port', /^\d{1,5}$/.test(trimmed) ? Number(trimmed) : REDACTED, 1, 65_535)
}

/** Parses a username or password. Accepts numbers, as older clients do. An empty string, as from an empty variable, means none. */
function parseCredential(option: 'username' | 'password', value: unknown): string | undefined {
  if (value === undefined || value === null || value === '') return undefined
  if (typeof value !== 'string' && typeof value !== 'number') throw new LockOptionError(option, REDACTED, 'must be a string')
  return String(value)
}

/** Parses the TLS flag and options. As in ioredis and older clients, an options object enables TLS. */
function parseTls(value: unknown, option: string): { tls: boolean; options?: OptionsRecord } | undefined {
  if (value === undefined || value === null) return undefined
  if (typeof value === 'object' && !Array.isArray(value)) return { tls: true, options: value as OptionsRecord }
  const tls = parseBoolean(value)
  if (tls === undefined) throw new LockOptionError(option, REDACTED, 'must be true, false, or an object with TLS options')
  return { tls }
}

/** @throws LockOptionError if TLS options are set without enabling TLS, because the password would be sent in plain text */
export function checkTls({ tls, socket = {} }: ServerSettings): void {
  const option = TLS_OPTIONS.find((name) => socket[name] !== undefined)
  if (tls !== undefined || option === undefined) return
  throw new LockOptionError(`socket.${option}`, REDACTED, 'has no effect without TLS. Add tls: true, or use a rediss:// URL')
}
