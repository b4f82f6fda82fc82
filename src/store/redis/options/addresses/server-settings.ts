/** The settings of a connection to a server, in one form, however they were written. */

import { isIPv6 } from 'node:net'

/** A setting is undefined if it was not given. */
export interface ServerSettings {
  readonly host?: string | undefined
  readonly port?: number | undefined
  /** The path of a Unix socket, in place of host and port. */
  readonly path?: string | undefined
  readonly tls?: boolean | undefined
  readonly username?: string | undefined
  readonly password?: string | undefined
  readonly database?: number | undefined
  /** Further options of the socket, including those for TLS. */
  readonly socket?: Readonly<Record<string, unknown>> | undefined
  /** Further options of the client, unchanged. */
  readonly client?: Readonly<Record<string, unknown>> | undefined
}

/** The largest number of a database. */
export const MAX_DATABASE = 2 ** 31 - 1

/** Throws a LockOptionError with this reason, which must never show the text itself. `part`: the wrong part of an address. */
export type RejectAddress = (reason: string, part?: 'port') => never

/** The reason if a value is empty. */
export const EMPTY_VALUE_REASON = 'is empty: perhaps an environment variable is not set'

/** Whether a text comes from a variable that is not set, by a template or `String()`. */
export function isUnsetPlaceholder(text: string): boolean {
  return /^(undefined|null|nan)$/i.test(text)
}

/** The settings of `own`, and those of `base` that `own` does not have. A host in `own` replaces a path in `base`. */
export function mergeSettings(base: ServerSettings, own: ServerSettings): ServerSettings {
  const said = Object.fromEntries(Object.entries(own).filter(([, value]) => value !== undefined))
  return {
    ...base,
    ...(own.host !== undefined && { path: undefined }),
    ...said,
    socket: { ...base.socket, ...own.socket },
    client: { ...base.client, ...own.client },
  }
}

/** Settings without the address. */
export function omitAddress(settings: ServerSettings): ServerSettings {
  return { ...settings, host: undefined, port: undefined, path: undefined }
}

/** Removes blanks and quotes around a text, which may come from an `.env` file, and all tabs and line ends, as in any URL. */
export function trimAndUnquote(text: string): string {
  const plain = text.replace(/[\t\r\n]/g, '').trim()
  const quote = plain[0]
  const isQuoted = plain.length > 1 && (quote === '"' || quote === "'" || quote === '`') && plain.endsWith(quote)
  return isQuoted ? plain.slice(1, -1).trim() : plain
}

/** Reads `true` and `false` in all forms in which environment variables, URLs and other libraries have them. Undefined: it is neither. */
export function parseBoolean(value: unknown): boolean | undefined {
  if (typeof value === 'boolean') return value
  if (typeof value !== 'string') return undefined
  if (/^(true|yes|1)$/i.test(value)) return true
  return /^(false|no|0)$/i.test(value) ? false : undefined
}

const FORMS = "must be 'host:port', 'host', a port, the path of a socket, or a URL such as redis://user:password@host:6379/0"

/**
 * Reads `host:port`, `host`, `:port`, `[ipv6]:port`, an IPv6 address, or only a port. Errors don't show the text, because it may be a
 * misplaced password.
 */
export function parseHost(text: string, refuse: RejectAddress): { host?: string; port?: number } {
  const place = text.trim()
  if (place === '') refuse('has nothing where a host belongs: perhaps an environment variable is not set')
  if (/^\d+$/.test(place)) return { port: readPort(place, refuse) }
  // An IPv6 address has at least two colons. Checking that first saves 6 ms, which Node.js needs for the first call of `isIPv6`.
  if (/:.*:/.test(place) && isIPv6(place)) {
    // `::1:6379` is a valid address, but most likely somebody meant a port.
    if (/:\d{4,}$/.test(place) && isIPv6(place.slice(0, place.lastIndexOf(':')))) refuse('must have brackets: [::1]:6379')
    return { host: place }
  }
  const [, ipv6, name = '', port] = /^(?:\[([^[\]]*)\]|([^:[\]]*))(?::(.*))?$/s.exec(place) ?? refuse(FORMS)
  const rest = port === undefined ? {} : { port: readPort(port, refuse) }
  if (ipv6 !== undefined) return isIPv6(ipv6) ? { host: ipv6.replace('%25', '%'), ...rest } : refuse(FORMS)
  if (name === '') return rest
  if (isUnsetPlaceholder(name)) refuse(`has the text ${name} where a host belongs: perhaps an environment variable is not set`)
  return /^[\w.\-\u0080-\uffff]+$/.test(name) ? { host: name, ...rest } : refuse(FORMS)
}

function readPort(text: string, refuse: RejectAddress): number {
  if (text === '' || isUnsetPlaceholder(text)) refuse('has nothing where a port belongs: perhaps an environment variable is not set')
  if (!/^\d+$/.test(text)) refuse('must have a number as its port; a password stands before the host: redis://:password@host:6379')
  const port = Number(text)
  return port >= 1 && port <= 65_535 ? port : refuse('must be a whole number from 1 to 65535', 'port')
}
