/** Reads the options of a connection from an object, with the names of node-redis, and those of ioredis, older clients and halocksmith 2. */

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

/** The longest time limit of Node's sockets. */
const LONGEST_TIMEOUT_MS = 2 ** 31 - 1
/** Options that only make sense with TLS. */
const OF_TLS = ['ca', 'cert', 'key', 'pfx', 'rejectUnauthorized']

/** Reads all options except `url`. */
export function parseConnectionOptions({ url: _, ...given }: OptionsRecord): ServerSettings {
  const { socket = {}, host, port, path, family, connectTimeout, tls, ssl, ...options } = given
  checkObject('socket', socket)
  const { host: socketHost, port: socketPort, path: socketPath, tls: socketTls, ...ofSocket } = socket
  const { user, username = user, auth_pass, password = auth_pass, db, database = db, connectionName, ...client } = options
  rejectMisnamedOptions(client)
  const secure = readTls(tls ?? ssl, 'tls')
  const secureSocket = readTls(socketTls, 'socket.tls')
  if (secure && secureSocket && secure.tls !== secureSocket.tls) {
    throw new LockOptionError('socket.tls', secureSocket.tls, `contradicts tls, which is ${secure.tls ? 'on' : 'off'}`)
  }
  const more: OptionsRecord = {
    ...(family !== undefined && { family }),
    ...(connectTimeout !== undefined && { connectTimeout }),
    ...ofSocket,
  }
  const all = { ...more, ...secure?.options, ...secureSocket?.options }
  // Checked here, because a time limit that is no number would end the process later. The client checks all others.
  if (all.connectTimeout !== undefined) checkInteger('socket.connectTimeout', all.connectTimeout, 1, LONGEST_TIMEOUT_MS)
  return {
    ...readPlace(host ?? socketHost, port ?? socketPort, path ?? socketPath),
    tls: secure?.tls ?? secureSocket?.tls,
    username: readText('username', username),
    password: readText('password', password),
    database: database === undefined ? undefined : checkInteger('db', database, 0, MAX_DATABASE),
    socket: all,
    client: { ...(connectionName !== undefined && { name: connectionName }), ...client },
  }
}

function readPlace(host: unknown, port: unknown, path: unknown): Pick<ServerSettings, 'host' | 'port' | 'path'> {
  if (path !== undefined && path !== null) {
    if (typeof path !== 'string' || /^\s*$|:\/\//.test(path)) throw new LockOptionError('path', REDACTED, 'must be the path of a socket')
    return { path }
  }
  const named = host === undefined || host === null ? {} : readName(host)
  const numbered = port === undefined || port === null ? undefined : readNumber(port)
  if (named.port !== undefined && numbered !== undefined && named.port !== numbered) {
    throw new LockOptionError('port', numbered, `contradicts the host, which has the port ${named.port} behind it`)
  }
  return { host: named.host, port: numbered ?? named.port }
}

/** Reads a host, which may have a port behind it. */
function readName(host: unknown): { host?: string; port?: number } {
  if (typeof host !== 'string') throw new LockOptionError('node.host', host, 'must be a host name or an address')
  const plain = trimAndUnquote(host)
  if (plain === '') throw new LockOptionError('node.host', host, EMPTY_VALUE_REASON)
  const refuse: RejectAddress = () => {
    throw new LockOptionError('node.host', REDACTED, 'must be a host name or an address, and nothing beside it: a URL is the option url')
  }
  const place = parseHost(plain, refuse)
  return place.host === undefined ? refuse('') : place
}

function readNumber(port: unknown): number {
  if (typeof port !== 'string') return checkInteger('port', port, 1, 65_535)
  const plain = trimAndUnquote(port)
  if (plain === '' || isUnsetPlaceholder(plain)) throw new LockOptionError('port', port, EMPTY_VALUE_REASON)
  // Don't show it if it is no number, because it may be something secret.
  return checkInteger('port', /^\d{1,5}$/.test(plain) ? Number(plain) : REDACTED, 1, 65_535)
}

/**
 * Reads a user name or a password. Numbers are accepted, as by old clients. An empty text means none: it may come from a variable that is
 * left empty.
 */
function readText(option: 'username' | 'password', value: unknown): string | undefined {
  if (value === undefined || value === null || value === '') return undefined
  if (typeof value !== 'string' && typeof value !== 'number') throw new LockOptionError(option, REDACTED, 'must be a string')
  return String(value)
}

/** Reads whether TLS is on, and its options. For ioredis and older clients, an object with options switches it on. */
function readTls(value: unknown, option: string): { tls: boolean; options?: OptionsRecord } | undefined {
  if (value === undefined || value === null) return undefined
  if (typeof value === 'object' && !Array.isArray(value)) return { tls: true, options: value as OptionsRecord }
  const tls = parseBoolean(value)
  if (tls === undefined) throw new LockOptionError(option, REDACTED, 'must be true, false, or an object with options of TLS')
  return { tls }
}

/** @throws LockOptionError there are options for TLS, but it is not switched on: a password would be sent in plain text */
export function checkTls({ tls, socket = {} }: ServerSettings): void {
  const option = OF_TLS.find((name) => socket[name] !== undefined)
  if (tls !== undefined || option === undefined) return
  throw new LockOptionError(`socket.${option}`, REDACTED, 'has no effect without TLS: add tls: true, or write rediss:// before the address')
}
