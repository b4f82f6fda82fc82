/**
 * Converts a URL to the options of mysql2. The driver ignores the TLS parameters of the MySQL client and of Prisma, and would connect
 * without TLS. It also prints a warning for each parameter that it does not know.
 */

import { readFileSync } from 'node:fs'
import { LockOptionError, REDACTED } from '../../errors.js'
import { MAX_TIMEOUT_MS } from '../../util/time/clock.js'
import { type DatabaseUrl, normalizeDatabaseUrl, splitDatabaseUrl } from '../database-url.js'
import {
  checkSeparators,
  createConflictError,
  createUnsupportedLocationError,
  getLocationPart,
  isSameLocation,
  simplify,
} from '../url-parameters.js'
import type { ConnectionConfig } from './pool.js'

const FORM = 'mysql://user:password@host:3306/database'
/** The parameters of mysql2 that affect how it connects. Those that configure pools or results are dropped. */
const TEXT_PARAMETERS = ['localAddress', 'serverPublicKey', 'password2', 'password3']
const JSON_PARAMETERS = ['connectTimeout', 'compress', 'insecureAuth', 'enableCleartextPlugin', 'allowPublicKeyRetrieval']

const ENCRYPT = { rejectUnauthorized: false }
const VERIFY = { rejectUnauthorized: true, verifyIdentity: true }
const MODE_PARAMETERS = ['ssl', 'tls', 'usessl', 'requiressl', 'sslmode', 'sslaccept']
const MODES = new Map<string, object | false>([
  ...['disabled', 'disable', 'false', '0'].map((mode) => [mode, false] as const),
  ...['required', 'require', 'preferred', 'prefer', 'acceptinvalidcerts', 'skipverify'].map((mode) => [mode, ENCRYPT] as const),
  ...['verifyidentity', 'verifyfull', 'strict', 'true', '1'].map((mode) => [mode, VERIFY] as const),
  ['verifyca', { rejectUnauthorized: true }],
])

function reject(reason: string, cause?: unknown): never {
  throw new LockOptionError('url', REDACTED, reason, { cause })
}

/** @throws LockOptionError if the URL is invalid, or has a parameter for TLS or the server that cannot be honored */
export function parseMysqlUrl(text: string): ConnectionConfig {
  const normalized = normalizeDatabaseUrl('url', text, FORM)
  const url = splitDatabaseUrl(normalized)
  const { parameters } = url
  const ssl = toSslOption([...parameters].map(([name, value]) => [simplify(name), value]))
  checkSeparators('url', normalized, Object(ssl).verifyIdentity === true)
  const pick = (names: readonly string[], parse: (value: string) => unknown) =>
    Object.fromEntries([...parameters].filter(([name]) => names.includes(name)).map(([name, value]) => [name, parse(value)]))
  const options = {
    ...toLocation(url),
    user: url.user || parameters.get('user'),
    password: url.password || parameters.get('password'),
    // Prisma's name.
    connectTimeout: Math.min(Number(parameters.get('connect_timeout')) * 1_000, MAX_TIMEOUT_MS) || undefined,
    ...pick(TEXT_PARAMETERS, String),
    ...pick(JSON_PARAMETERS, parseJson),
    ssl,
  }
  return options
}

/** Parameters supply the parts that the rest of the URL leaves out. A socket takes precedence over the host and port, as in mysql2. */
function toLocation({ host, port, database, parameters }: DatabaseUrl): ConnectionConfig {
  const location = { host, port, database, socket: '' }
  for (const [name, value] of parameters) {
    const named = getLocationPart(name)
    const isSocketPath = named === 'host' && value.startsWith('/')
    const part = isSocketPath ? 'socket' : named
    if (part === undefined || value === '') continue

    if (part === 'indirect') throw createUnsupportedLocationError('url', name)
    if (location[part] === '') {
      location[part] = value
    } else if (!isSameLocation(part, location[part], value)) {
      throw createConflictError('url', part)
    }
  }

  const isPortValid = /^\d*$/.test(location.port) && Number(location.port) <= 65_535
  if (!isPortValid) reject('must have a port from 1 to 65535')
  return {
    host: location.host || 'localhost',
    port: Number(location.port || 3306),
    database: location.database,
    socketPath: location.socket || undefined,
  }
}

function toSslOption(parameters: readonly (readonly [string, string])[]): object | string | undefined {
  const hasKey = parameters.some(([name]) => name === 'sslkey')
  // For Prisma, `sslcert` is the server's certificate.
  const files: Record<string, string> = { sslca: 'ca', sslrootcert: 'ca', sslcert: hasKey ? 'cert' : 'ca', sslkey: 'key' }
  const tlsParameters = parameters.filter(([name]) => /ssl|tls/.test(name))
  let ssl: object | undefined
  for (const [name, value] of tlsParameters) {
    const file = files[name]
    const driverOption = name === 'ssl' ? parseJson(value) : undefined
    const mode = MODE_PARAMETERS.includes(name) ? MODES.get(simplify(value)) : undefined

    if (file !== undefined) {
      ssl = { ...ssl, [file]: readCertificate(name, value) }
    } else if (mode !== undefined) {
      // A mode that disables TLS does not undo another parameter that enables it.
      if (mode !== false) ssl = { ...ssl, ...mode }
    } else if (typeof driverOption === 'object') {
      ssl = { ...ssl, ...driverOption }
    } else if (typeof driverOption === 'string' && driverOption !== '') {
      // The name of one of the driver's profiles, which cannot be combined with other settings.
      if (tlsParameters.length > 1) {
        reject('names a profile in ssl, with which mysql2 ignores the other TLS parameters. Remove them, or replace ssl with ssl-ca')
      }
      return driverOption
    } else {
      reject(
        'has an unsupported TLS parameter or value. Use ssl-mode=REQUIRED, VERIFY_CA or VERIFY_IDENTITY, or pass a mysql2 pool as client',
      )
    }
  }
  return ssl
}

function readCertificate(name: string, path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (cause) {
    return reject(`names a file in ${name} that cannot be read. A relative path starts at the working directory`, cause)
  }
}

function parseJson(value: string): unknown {
  try {
    return JSON.parse(value)
  } catch {
    return value
  }
}
