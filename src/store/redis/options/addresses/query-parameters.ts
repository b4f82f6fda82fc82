/** Reads the parameters of a URL, with the names that most Redis clients use. */

import { isUnsetPlaceholder, MAX_DATABASE, parseBoolean, type RejectAddress, type ServerSettings } from './server-settings.js'
import { percentDecode } from './userinfo.js'

/** Reads the value of a parameter. Undefined: the value is not valid. */
type ParameterParser = (value: string) => ServerSettings | undefined

const database: ParameterParser = (value) =>
  /^\d+$/.test(value) && Number(value) <= MAX_DATABASE ? { database: Number(value) } : undefined
const tls: ParameterParser = (value) => {
  const on = parseBoolean(value)
  return on === undefined ? undefined : { tls: on }
}
const text =
  (name: 'username' | 'password'): ParameterParser =>
  (value) =>
    value === '' || isUnsetPlaceholder(value) ? undefined : { [name]: value }

const PARAMETERS: Readonly<Record<string, ParameterParser>> = {
  db: database,
  database,
  tls,
  ssl: tls,
  username: text('username'),
  password: text('password'),
  // 0 means both, as by default. Some hosting services recommend it because of ioredis, whose default is 4.
  family: (value) => (/^[046]$/.test(value) ? { socket: { family: Number(value) } } : undefined),
  protocol: (value) => (/^[23]$/.test(value) ? { client: { RESP: Number(value) } } : undefined),
}

/** Reads all parameters. */
export function parseQueryParameters(query: string, refuse: RejectAddress): ServerSettings[] {
  const seen = new Set<string>()
  return query.split('&').flatMap((parameter) => {
    if (parameter === '') return []
    const equals = parameter.indexOf('=')
    const name = parameter.slice(0, equals === -1 ? undefined : equals).toLowerCase()
    const read = Object.hasOwn(PARAMETERS, name) ? PARAMETERS[name] : undefined
    // Don't show text that may be part of a password: what follows a password, if its & was not escaped, and a word without a value.
    const isName = equals !== -1 && !seen.has('password') && /^[a-z][a-z_.-]{0,30}$/.test(name)
    if (read === undefined)
      refuse(`has ${isName ? `the parameter ${name}, which is not known` : 'an unknown parameter'}; known are ${KNOWN}`)
    const settings = read(percentDecode(parameter.slice(equals + 1), refuse))
    if (settings === undefined) refuse(`has a value for the parameter ${name} that is not valid`)
    seen.add(name)
    return [settings]
  })
}

const KNOWN = Object.keys(PARAMETERS).join(', ')
