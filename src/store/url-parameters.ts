/** Finds the parameters of a URL that select the server or enable TLS, and that a driver would drop in silence. */

import { LockOptionError, REDACTED } from '../errors.js'

/** What a parameter selects. An `indirect` one refers to a file or a service that has the address. */
export type LocationPart = 'host' | 'port' | 'socket' | 'database' | 'indirect'

/** The simplified names that the clients of various languages use. */
const LOCATION_NAMES: readonly (readonly [LocationPart, RegExp])[] = [
  ['host', /^(hosts?|hostname|hostaddr|server|address)$/],
  ['port', /^port(number)?$/],
  ['socket', /^(unix|local|mysql|mariadb)?sock(et)?(path)?$/],
  ['database', /^(db|database)(name)?$/],
  ['indirect', /^(service|(read)?defaults?(extra)?(file|group)|optionfiles|loginpath|cloudsqlinstance|socketfactory|(named)?pipe|dnssrv)$/],
]
const TLS_NAME = /^(use|require)?(ssl|tls)(mode|accept|negotiation|ca|cafile|rootcert|cert|key|identity|certificatekeyfile)?$/
/** `postgres` is the default of `sslnegotiation`. */
const TLS_OFF = /^(false|no|0|disabled?|postgres)$/i
const TLS_ON = /^(true|yes|1|required?)$/i
const PARAMETER = /([?&;,#\s])([\w-]+)=([^?&;,#\s]*)/g
/** Ends inside the name of an application, which is free text such as `api;host=web1`. */
const IN_LABEL = /[?&](application_name|appname)=[^?&#]*$/i

/** Removes the differences between spellings such as `ssl-mode`, `ssl_mode` and `sslMode`. */
export const simplify = (text: string): string => text.toLowerCase().replace(/[-_]/g, '')

export function getLocationPart(name: string): LocationPart | undefined {
  return LOCATION_NAMES.find(([, pattern]) => pattern.test(simplify(name)))?.[0]
}

function requestsTls(name: string, value: string): boolean {
  return TLS_NAME.test(simplify(name)) && !TLS_OFF.test(value)
}

/** Returns the name of the first parameter that asks for TLS. */
export function findTlsRequest(parameters: Iterable<[name: string, value: string]>): string | undefined {
  return [...parameters].find(([name, value]) => value !== '' && requestsTls(name, value))?.[0]
}

export function isSameLocation(part: LocationPart, first: string, second: string): boolean {
  const toHost = (text: string) => text.toLowerCase().replace(/^(127\.0\.0\.1|::1)$/, 'localhost')
  return part === 'host' ? toHost(first) === toHost(second) : first === second
}

/** Clients disagree about which of the two values applies. */
export function createConflictError(option: string, part: LocationPart): LockOptionError {
  return new LockOptionError(option, REDACTED, `has two different values for the ${part}. Remove one of them`)
}

/** For a parameter that may select another server, but cannot be honored. Without it, `localhost` would be each machine's own server. */
export function createUnsupportedLocationError(option: string, name: string): LockOptionError {
  const remedy = `Write the server as host:port/database. To keep the current locks, only remove ${name}`
  return new LockOptionError(option, REDACTED, `selects its server or database with the unsupported parameter ${name}. ${remedy}`)
}

/** @throws LockOptionError if {@link findWrongSeparator} finds one */
export function checkSeparators(option: string, url: string, hasTls: boolean): void {
  const reason = findWrongSeparator(url, hasTls)
  if (reason !== undefined) throw new LockOptionError(option, REDACTED, reason)
}

/**
 * Finds a parameter for TLS or the server that is part of another value, the path or the fragment, as in `…?a=b?ssl=true`.
 *
 * @param url its user name and password contain no `/`, `?` or `#`
 * @param hasTls the rest of the URL has the effect of `ssl=true`
 * @returns the reason to reject the URL, unless the parameter would change nothing
 */
export function findWrongSeparator(url: string, hasTls: boolean): string | undefined {
  const text = url.replace(/^[^/?#]*\/\/([^/?#]*@)?/, '')
  const [queryStart, queryEnd] = [text.search(/[?#]|$/), text.search(/#|$/)]
  const matches = [...text.matchAll(PARAMETER)].filter(([, , name = '', value = '']) => requestsTls(name, value) || getLocationPart(name))
  const parameters = matches.map(({ 1: separator = '', 2: name = '', 3: value = '', index }) => {
    const isInPlace = index < queryEnd && (index === queryStart || (index > queryStart && separator === '&'))
    return { name, value, isInPlace, isInLabel: IN_LABEL.test(text.slice(0, index + 1)) }
  })
  for (const { name, value, isInLabel } of parameters) {
    if (parameters.some((other) => other.isInPlace && other.name === name && other.value === value)) continue
    const isTlsLost = requestsTls(name, value) && !(hasTls && TLS_ON.test(value))
    if (isTlsLost || (getLocationPart(name) !== undefined && !isInLabel)) {
      // The name is left out, because it may be part of a password.
      const subject = `a parameter that ${isTlsLost ? 'configures TLS' : 'selects the server or database'}`
      const remedy = 'Write ? before the first parameter and & before the others. In a value, write = as %3D'
      return `has a wrong separator before ${subject}. ${remedy}`
    }
  }
  return undefined
}
