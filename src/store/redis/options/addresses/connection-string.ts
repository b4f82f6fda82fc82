/**
 * Parses Redis connection strings, in the forms common in Redis clients and `.env` files. A string may contain several comma-separated
 * addresses. Settings such as a password also apply to the addresses that follow.
 */

import { LockOptionError, REDACTED } from '../../../../errors.js'
import { findWrongSeparator } from '../../../url-parameters.js'
import {
  EMPTY_VALUE_REASON,
  isUnsetPlaceholder,
  MAX_DATABASE,
  mergeSettings,
  omitAddress,
  parseBoolean,
  parseHost,
  type RejectAddress,
  type ServerSettings,
  trimAndUnquote,
} from './server-settings.js'
import { parseUserinfo, percentDecode, splitUserinfo } from './userinfo.js'

/** Whether each scheme implies TLS. Undefined for Unix sockets. */
const SCHEMES: Readonly<Record<string, boolean | undefined>> = { redis: false, rediss: true, valkey: false, valkeys: true, unix: undefined }
const SCHEME = /^([a-z][a-z\d+.-]*):\/\/(.*)$/is
const NEXT_URL = /,(?=\s*[a-z][a-z\d+.-]*:\/\/)/i

/**
 * Returns the settings of each server in a connection string.
 *
 * @param option the option that contained the string, for error messages
 * @param previous the settings of the preceding address in the same list. An address with a scheme does not inherit them
 * @throws LockOptionError if the string contains no server or is ambiguous. The error never includes a part that may be a password
 */
export function parseConnectionString(text: string, option: 'url' | 'node', previous: ServerSettings = {}): ServerSettings[] {
  const trimmed = trimAndUnquote(text)
  if (trimmed === '') throw new LockOptionError(option, text, EMPTY_VALUE_REASON)
  const urls = trimmed.split(NEXT_URL).map((url) => url.trim())
  return urls.flatMap((url) => {
    const [, scheme, rest = ''] = SCHEME.exec(url) ?? []
    const isNode = option === 'node' && scheme === undefined
    const reject: RejectAddress = (reason, part) => {
      if (isNode) throw new LockOptionError(part ?? 'node', REDACTED, reason)
      throw new LockOptionError('url', REDACTED, part === undefined ? reason : `has a ${part} that ${reason}`)
    }
    if (scheme === undefined && urls.length > 1)
      reject('must start with a scheme if a later address has one, because the scheme selects TLS')
    const servers =
      scheme === undefined ? parseSchemeless(url, omitAddress(previous), reject) : parseUrl(scheme.toLowerCase(), rest, reject)
    // In a node list, a bare port means localhost. Anywhere else, a missing host is a mistake.
    const isHostMissing = !isNode && servers.some(({ host, path }) => host === undefined && path === undefined)
    return isHostMissing ? reject('has no host. Check for an unset environment variable, or use 127.0.0.1 for localhost') : servers
  })
}

export function hasUnknownScheme(url: string): boolean {
  const [, scheme] = SCHEME.exec(url) ?? []
  return scheme !== undefined && !Object.hasOwn(SCHEMES, scheme.toLowerCase())
}

function parseUrl(scheme: string, rest: string, reject: RejectAddress): ServerSettings[] {
  if (!Object.hasOwn(SCHEMES, scheme)) reject(`must start with ${Object.keys(SCHEMES).join('://, ')}://, or be 'host:port'`)
  const tls = SCHEMES[scheme]
  // There is no userinfo before the path, so any @ belongs to the path or the query.
  if (tls === undefined && rest.startsWith('/')) return [parseSocketPath(rest, {}, reject)]
  const [userinfo, location] = splitUserinfo(rest, reject)
  const credentials = userinfo === undefined ? {} : parseUserinfo(userinfo, reject)
  if (tls === undefined) return [parseSocketPath(location, credentials, reject)]
  return parseHostList(location, credentials, reject).map((settings) => {
    if (tls && settings.tls === false) reject(`starts with ${scheme}://, which enables TLS, but has a parameter that disables it`)
    return mergeSettings({ tls }, settings)
  })
}

function parseSchemeless(text: string, previous: ServerSettings, reject: RejectAddress): ServerSettings[] {
  if (text.startsWith('/')) return text.split(',').map((path) => parseSocketPath(path, {}, reject))
  if (text.includes('@')) reject('has credentials but no scheme. Use redis://user:password@host:port, or rediss:// for TLS')
  if (text.includes('=') && !text.includes('?')) {
    reject('has the unsupported form name=value. Use redis://user:password@host:port, or rediss:// for TLS')
  }
  return parseHostList(text, {}, reject).map((settings) => mergeSettings(previous, settings))
}

/** Parses `host:port,host:port/database?parameters`. */
function parseHostList(text: string, credentials: ServerSettings, reject: RejectAddress): ServerSettings[] {
  const [, hosts = '', path = '', query = '', fragment] = /^([^/?#]*)(?:\/([^?#]*))?(?:\?([^#]*))?(#.*)?$/s.exec(text) ?? []
  if (fragment !== undefined) reject('must not contain a #. Encode a # in the username or password as %23')
  const common = mergeConsistent([credentials, parseDatabase(path, reject), ...parseQueryParameters(query, reject)], reject)
  return hosts.split(',').map((host) => ({ ...common, ...parseHost(host, reject) }))
}

function parseSocketPath(text: string, credentials: ServerSettings, reject: RejectAddress): ServerSettings {
  const [, path = '', query = ''] = /^([^?]*)(?:\?(.*))?$/s.exec(text.trim()) ?? []
  if (!/^\/[^/]/.test(path)) reject('must have an absolute socket path, such as unix:///run/redis.sock')
  return { ...mergeConsistent([credentials, ...parseQueryParameters(query, reject)], reject), path: percentDecode(path, reject) }
}

function parseDatabase(path: string, reject: RejectAddress): ServerSettings {
  if (isUnsetPlaceholder(path)) reject('has no database number after the /. Check for an unset environment variable')
  const [, number] = /^\s*(\d*)\/*\s*$/.exec(path) ?? []
  const database = Number(number)
  if (number === undefined || database > MAX_DATABASE) {
    reject('must have a numeric database after the last host. For a Unix socket, use unix:///run/redis.sock')
  }
  return number === '' ? {} : { database }
}

/** Merges settings. A setting may be repeated only with the same value. */
function mergeConsistent(sources: readonly ServerSettings[], reject: RejectAddress): ServerSettings {
  return sources.reduce((merged, settings) => {
    for (const name of ['tls', 'username', 'password', 'database'] as const) {
      const [first, second] = [merged[name], settings[name]]
      if (first !== undefined && second !== undefined && first !== second) reject(`has two different values for the ${name}`)
    }
    return mergeSettings(merged, settings)
  }, {})
}

/** Parses the value of a parameter. Returns undefined if the value is invalid. */
type ParameterParser = (value: string) => ServerSettings | undefined

const parseDatabaseParameter: ParameterParser = (value) =>
  /^\d+$/.test(value) && Number(value) <= MAX_DATABASE ? { database: Number(value) } : undefined
const parseTlsParameter: ParameterParser = (value) => {
  const isEnabled = parseBoolean(value)
  return isEnabled === undefined ? undefined : { tls: isEnabled }
}
const credential =
  (name: 'username' | 'password'): ParameterParser =>
  (value) =>
    value === '' || isUnsetPlaceholder(value) ? undefined : { [name]: value }

/** The query parameters, with the names that most Redis clients use. */
const PARAMETERS: Readonly<Record<string, ParameterParser>> = {
  db: parseDatabaseParameter,
  database: parseDatabaseParameter,
  tls: parseTlsParameter,
  ssl: parseTlsParameter,
  username: credential('username'),
  password: credential('password'),
  // 0 means IPv4 or IPv6, which is the default. Some hosting providers recommend it because ioredis defaults to 4.
  family: (value) => (/^[046]$/.test(value) ? { socket: { family: Number(value) } } : undefined),
  protocol: (value) => (/^[23]$/.test(value) ? { client: { RESP: Number(value) } } : undefined),
}
const KNOWN_PARAMETERS = Object.keys(PARAMETERS).join(', ')

function parseQueryParameters(query: string, reject: RejectAddress): ServerSettings[] {
  const seen = new Set<string>()
  return query.split('&').flatMap((parameter) => {
    if (parameter === '') return []

    const equals = parameter.indexOf('=')
    const name = parameter.slice(0, equals === -1 ? undefined : equals).toLowerCase()
    const parse = Object.hasOwn(PARAMETERS, name) ? PARAMETERS[name] : undefined
    // Never print what may be part of a password: anything after the password, whose & may be unescaped, or a word without a value.
    const isSafeToPrint = equals !== -1 && !seen.has('password') && /^[a-z][a-z_.-]{0,30}$/.test(name)
    if (parse === undefined) reject(`has an unknown parameter${isSafeToPrint ? ` "${name}"` : ''}. Valid parameters: ${KNOWN_PARAMETERS}`)

    const settings = parse(percentDecode(parameter.slice(equals + 1), reject))
    if (settings === undefined) reject(`has an invalid value for the parameter ${name}`)

    // After a wrong separator, the next parameter becomes part of this value. That goes unnoticed only in a user name or password,
    // because the other values were validated above.
    const mistake = findWrongSeparator(`?${parameter}`, false)
    if (mistake !== undefined) reject(mistake)

    seen.add(name)
    return [settings]
  })
}
