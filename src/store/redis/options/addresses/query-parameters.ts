/** Parses the query parameters of a Redis URL, with the names that most Redis clients use. */

import { isUnsetPlaceholder, MAX_DATABASE, parseBoolean, type RejectAddress, type ServerSettings } from './server-settings.js'
import { percentDecode } from './userinfo.js'

/** Parses the value of a parameter. Returns undefined if the value is invalid. */
type ParameterParser = (value: string) => ServerSettings | undefined

const database: ParameterParser = (value) =>
  /^\d+$/.test(value) && Number(value) <= MAX_DATABASE ? { database: Number(value) } : undefined
const tls: ParameterParser = (value) => {
  const isEnabled = parseBoolean(value)
  return isEnabled === undefined ? undefined : { tls: isEnabled }
}
const credential =
  (name: 'username' | 'password'): ParameterParser =>
  (value) =>
    value === '' || isUnsetPlaceholder(value) ? undefined : { [name]: value }

const PARAMETERS: Readonly<Record<string, ParameterParser>> = {
  db: database,
  database,
  tls,
  ssl: tls,
  username: credential('username'),
  password: credential('password'),
  // 0 means IPv4 or IPv6, which is the default. Some hosting providers recommend it because ioredis defaults to 4.
  family: (value) => (/^[046]$/.test(value) ? { socket: { family: Number(value) } } : undefined),
  protocol: (value) => (/^[23]$/.test(value) ? { client: { RESP: Number(value) } } : undefined),
}

export function parseQueryParameters(query: string, reject: RejectAddress): ServerSettings[] {
  const seen = new Set<string>()
  return query.split('&').flatMap((parameter) => {
    if (parameter === '') return []
    const equals = parameter.indexOf('=')
    const name = parameter.slice(0, equals === -1 ? undefined : equals).toLowerCase()
    const parse = Object.hasOwn(PARAMETERS, name) ? PARAMETERS[name] : undefined
    // Never print what may be part of a password: anything after the password, whose & may be unescaped, or a word without a value.
    const isSafeToPrint = equals !== -1 && !seen.has('password') && /^[a-z][a-z_.-]{0,30}$/.test(name)
    if (parse === undefined)
      reject(`has ${isSafeToPrint ? `the parameter ${name}, which is not known` : 'an unknown parameter'}; known are ${KNOWN_PARAMETERS}`)
    const settings = parse(percentDecode(parameter.slice(equals + 1), reject))
    if (settings === undefined) reject(`has a value for the parameter ${name} that is not valid`)
    seen.add(name)
    return [settings]
  })
}

const KNOWN_PARAMETERS = Object.keys(PARAMETERS).join(', ')
