/** The normalized connection settings of one Redis server, and the helpers that all address parsers share. */

import { isIPv6 } from 'node:net'

/** A setting is undefined if it was not specified. */
export interface ServerSettings {
  readonly host?: string | undefined
  readonly port?: number | undefined
  /** The path of a Unix socket, instead of host and port. */
  readonly path?: string | undefined
  readonly tls?: boolean | undefined
  readonly username?: string | undefined
  readonly password?: string | undefined
  readonly database?: number | undefined
  /** Other socket options, including TLS options. */
  readonly socket?: Readonly<Record<string, unknown>> | undefined
  /** Other client options, passed through unchanged. */
  readonly client?: Readonly<Record<string, unknown>> | undefined
}

export const MAX_DATABASE = 2 ** 31 - 1

/** Throws a LockOptionError. `reason` must never include the address itself. `part` names the invalid part of the address. */
export type RejectAddress = (reason: string, part?: 'port') => never

export const EMPTY_VALUE_REASON = 'is empty. Check for an unset environment variable'

/** Whether a string is what a template literal or `String()` produces for an unset variable. */
export function isUnsetPlaceholder(text: string): boolean {
  return /^(undefined|null|nan)$/i.test(text)
}

/** Returns `base` with the defined settings of `overrides` applied. A host in `overrides` replaces a path in `base`. */
export function mergeSettings(base: ServerSettings, overrides: ServerSettings): ServerSettings {
  const defined = Object.fromEntries(Object.entries(overrides).filter(([, value]) => value !== undefined))
  return {
    ...base,
    ...(overrides.host !== undefined && { path: undefined }),
    ...defined,
    socket: { ...base.socket, ...overrides.socket },
    client: { ...base.client, ...overrides.client },
  }
}

export function omitAddress(settings: ServerSettings): ServerSettings {
  return { ...settings, host: undefined, port: undefined, path: undefined }
}

/** Removes surrounding whitespace and quotes, which may come from an `.env` file, and all tabs and newlines, as URL parsers do. */
export function trimAndUnquote(text: string): string {
  const trimmed = text.replace(/[\t\r\n]/g, '').trim()
  const quote = trimmed[0]
  const isQuoted = trimmed.length > 1 && (quote === '"' || quote === "'" || quote === '`') && trimmed.endsWith(quote)
  return isQuoted ? trimmed.slice(1, -1).trim() : trimmed
}

/** Parses the spellings of `true` and `false` used in environment variables, URLs and other libraries. Otherwise returns undefined. */
export function parseBoolean(value: unknown): boolean | undefined {
  if (typeof value === 'boolean') return value
  if (typeof value !== 'string') return undefined
  if (/^(true|yes|1)$/i.test(value)) return true
  return /^(false|no|0)$/i.test(value) ? false : undefined
}

const INVALID_ADDRESS_REASON = "must be 'host:port', 'host', a port, a Unix socket path, or a URL such as redis://user:password@host:6379/0"

/** Parses `host:port`, `host`, `:port`, `[ipv6]:port`, an IPv6 address or a port. Errors omit the input, which may be a password. */
export function parseHost(text: string, reject: RejectAddress): { host?: string; port?: number } {
  const address = text.trim()
  if (address === '') reject('has an empty host. Check for an unset environment variable')
  if (/^\d+$/.test(address)) return { port: parsePort(address, reject) }
  // An IPv6 address has at least two colons. Checking that first avoids the 6 ms that the first call of `isIPv6` takes.
  if (/:.*:/.test(address) && isIPv6(address)) {
    // `::1:6379` is a valid address, but its last group was most likely meant as a port.
    if (/:\d{4,}$/.test(address) && isIPv6(address.slice(0, address.lastIndexOf(':'))))
      reject('must enclose an IPv6 address in brackets, as in [::1]:6379')
    return { host: address }
  }
  const [, ipv6, name = '', port] = /^(?:\[([^[\]]*)\]|([^:[\]]*))(?::(.*))?$/s.exec(address) ?? reject(INVALID_ADDRESS_REASON)
  const portSetting = port === undefined ? {} : { port: parsePort(port, reject) }
  if (ipv6 !== undefined) return isIPv6(ipv6) ? { host: ipv6.replace('%25', '%'), ...portSetting } : reject(INVALID_ADDRESS_REASON)
  if (name === '') return portSetting
  if (isUnsetPlaceholder(name)) reject(`has "${name}" as its host. Check for an unset environment variable`)
  return /^[\w.\-\u0080-\uffff]+$/.test(name) ? { host: name, ...portSetting } : reject(INVALID_ADDRESS_REASON)
}

function parsePort(text: string, reject: RejectAddress): number {
  if (text === '' || isUnsetPlaceholder(text)) reject('has an empty port. Check for an unset environment variable')
  if (!/^\d+$/.test(text)) reject('must have a numeric port. Put a password before the host, as in redis://:password@host:6379')
  const port = Number(text)
  return port >= 1 && port <= 65_535 ? port : reject('must be an integer from 1 to 65535', 'port')
}
