/**
 * Reads addresses that are texts, in the forms that people know from Redis clients and `.env` files. A text may have several addresses with
 * commas between them. Settings such as a password also count for the addresses that follow.
 */

import { LockOptionError, REDACTED } from '../../../../errors.js'
import { parseQueryParameters } from './query-parameters.js'
import {
  EMPTY_VALUE_REASON,
  isUnsetPlaceholder,
  MAX_DATABASE,
  mergeSettings,
  omitAddress,
  parseHost,
  type RejectAddress,
  type ServerSettings,
  trimAndUnquote,
} from './server-settings.js'
import { parseUserinfo, percentDecode, splitUserinfo } from './userinfo.js'

/** Whether a scheme means TLS. Undefined: it is for Unix sockets. */
const SCHEMES: Readonly<Record<string, boolean | undefined>> = {
  redis: false,
  rediss: true,
  valkey: false,
  valkeys: true,
  unix: undefined,
}
const SCHEME = /^([a-z][a-z\d+.-]*):\/\/(.*)$/is
const NEXT_URL = /,(?=\s*[a-z][a-z\d+.-]*:\/\/)/i

/**
 * Reads the servers in a text.
 *
 * @param option the option that has the text, for errors
 * @param before the settings of the address before it in the same list. They don't count for an address with a scheme
 * @throws LockOptionError there is no server in it, or it can be read in several ways. The error shows no part that may be a password
 */
export function parseConnectionString(text: string, option: 'url' | 'node', before: ServerSettings = {}): ServerSettings[] {
  const plain = trimAndUnquote(text)
  if (plain === '') throw new LockOptionError(option, text, EMPTY_VALUE_REASON)
  const urls = plain.split(NEXT_URL).map((url) => url.trim())
  return urls.flatMap((url) => {
    const [, scheme, rest = ''] = SCHEME.exec(url) ?? []
    const isNode = option === 'node' && scheme === undefined
    const refuse: RejectAddress = (reason, part) => {
      if (isNode) throw new LockOptionError(part ?? 'node', REDACTED, reason)
      throw new LockOptionError('url', REDACTED, part === undefined ? reason : `has a ${part} that ${reason}`)
    }
    if (scheme === undefined && urls.length > 1)
      refuse('must begin with a scheme where one of its addresses has one: it says whether TLS is used')
    const found = scheme === undefined ? readPlain(url, omitAddress(before), refuse) : readUrl(scheme.toLowerCase(), rest, refuse)
    // In a list of nodes, a port alone means this machine. Everywhere else, the host is missing by mistake.
    const isLost = !isNode && found.some(({ host, path }) => host === undefined && path === undefined)
    return isLost ? refuse('names no host: perhaps an environment variable is not set; this machine is 127.0.0.1') : found
  })
}

function readUrl(scheme: string, rest: string, refuse: RejectAddress): ServerSettings[] {
  if (!Object.hasOwn(SCHEMES, scheme))
    refuse(`must begin with ${Object.keys(SCHEMES).join('://, ')}://, postgres:// or file:, or be 'host:port'`)
  const tls = SCHEMES[scheme]
  // There is no login before the path, so an @ belongs to the path or the query.
  if (tls === undefined && rest.startsWith('/')) return [readPath(rest, {}, refuse)]
  const [login, places] = splitUserinfo(rest, refuse)
  const user = login === undefined ? {} : parseUserinfo(login, refuse)
  if (tls === undefined) return [readPath(places, user, refuse)]
  return readPlaces(places, user, refuse).map((one) => {
    if (tls && one.tls === false) refuse(`begins with ${scheme}://, which is with TLS, and has a parameter that says the opposite`)
    return mergeSettings({ tls }, one)
  })
}

/** Reads an address without a scheme. */
function readPlain(text: string, before: ServerSettings, refuse: RejectAddress): ServerSettings[] {
  if (text.startsWith('/')) return text.split(',').map((path) => readPath(path, {}, refuse))
  if (text.includes('@')) refuse('has a user or a password and no scheme: write redis://user:password@host:port, or rediss:// for TLS')
  if (text.includes('=') && !text.includes('?')) {
    refuse('has the form name=value, as other libraries have it: write redis://user:password@host:port, or rediss:// for TLS')
  }
  return readPlaces(text, {}, refuse).map((one) => mergeSettings(before, one))
}

/** Reads `host:port,host:port/database?parameters`. */
function readPlaces(text: string, user: ServerSettings, refuse: RejectAddress): ServerSettings[] {
  const [, hosts = '', path = '', query = '', fragment] = /^([^/?#]*)(?:\/([^?#]*))?(?:\?([^#]*))?(#.*)?$/s.exec(text) ?? []
  if (fragment !== undefined) refuse('has a # in it, which means nothing here: in a user or a password it is written %23')
  const common = together([user, readDatabase(path, refuse), ...parseQueryParameters(query, refuse)], refuse)
  return hosts.split(',').map((host) => ({ ...common, ...parseHost(host, refuse) }))
}

function readPath(text: string, user: ServerSettings, refuse: RejectAddress): ServerSettings {
  const [, path = '', query = ''] = /^([^?]*)(?:\?(.*))?$/s.exec(text.trim()) ?? []
  if (!/^\/[^/]/.test(path)) refuse('must have the whole path of the socket: unix:///run/redis.sock')
  return { ...together([user, ...parseQueryParameters(query, refuse)], refuse), path: percentDecode(path, refuse) }
}

function readDatabase(path: string, refuse: RejectAddress): ServerSettings {
  if (isUnsetPlaceholder(path)) refuse('has no database behind the /: perhaps an environment variable is not set')
  const [, number] = /^\s*(\d*)\/*\s*$/.exec(path) ?? []
  const database = Number(number)
  if (number === undefined || database > MAX_DATABASE) {
    refuse("must have a number as the database, behind the last host; a socket's path is written unix:///run/redis.sock")
  }
  return number === '' ? {} : { database }
}

/** Combines settings. The same value may be given twice, but not two different ones. */
function together(said: readonly ServerSettings[], refuse: RejectAddress): ServerSettings {
  return said.reduce((all, one) => {
    for (const name of ['tls', 'username', 'password', 'database'] as const) {
      const [first, second] = [all[name], one[name]]
      if (first !== undefined && second !== undefined && first !== second) refuse(`has two different values for the ${name}`)
    }
    return mergeSettings(all, one)
  }, {})
}
