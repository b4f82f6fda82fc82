/**
 * Converts a URL to the options of mysql2. The driver ignores the TLS parameters of the MySQL client and of Prisma, and would connect
 * without TLS. It also prints a warning for each parameter that it does not know.
 */

import { readFileSync } from 'node:fs'
import { URL } from 'node:url'
import { LockOptionError, REDACTED } from '../../errors.js'
import { normalizeDatabaseUrl } from '../database-url.js'
import type { ConnectionConfig } from './pool.js'

const FORM = 'mysql://user:password@host:3306/database'
/** The parameters of mysql2 that affect how it connects. Those that configure pools or results are dropped. */
const TEXT_PARAMETERS = ['socketPath', 'localAddress', 'serverPublicKey', 'password2', 'password3']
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

const simplify = (text: string): string => text.toLowerCase().replace(/[-_]/g, '')

function reject(reason: string, cause?: unknown): never {
  throw new LockOptionError('url', REDACTED, reason, { cause })
}

/** @throws LockOptionError if the URL is invalid, or has a TLS parameter that cannot be honored */
export function parseMysqlUrl(text: string): ConnectionConfig {
  const normalized = normalizeDatabaseUrl('url', text, FORM).replaceAll(' ', '%20')
  const url = new URL(URL.canParse(normalized) ? normalized : normalized.replace('@/', '@localhost/'))
  const parameters = url.searchParams
  const pick = (names: readonly string[], parse: (value: string) => unknown) =>
    Object.fromEntries([...parameters].filter(([name]) => names.includes(name)).map(([name, value]) => [name, parse(value)]))
  const options = {
    host: decode(url.hostname.replace(/^\[|\]$/g, '')) || 'localhost',
    port: Number(url.port || 3306),
    user: decode(url.username) || parameters.get('user'),
    password: decode(url.password) || parameters.get('password'),
    database: decode(url.pathname.slice(1)),
    // Prisma's names.
    socketPath: parameters.get('socket') ?? undefined,
    connectTimeout: Number(parameters.get('connect_timeout')) * 1_000 || undefined,
    ...pick(TEXT_PARAMETERS, String),
    ...pick(JSON_PARAMETERS, parseJson),
    ssl: toSslOption([...parameters].map(([name, value]) => [simplify(name), value])),
  }
  return options
}

function toSslOption(parameters: readonly (readonly [string, string])[]): object | string | undefined {
  const hasKey = parameters.some(([name]) => name === 'sslkey')
  // For Prisma, `sslcert` is the server's certificate.
  const files: Record<string, string> = { sslca: 'ca', sslrootcert: 'ca', sslcert: hasKey ? 'cert' : 'ca', sslkey: 'key' }
  let ssl: object | undefined
  for (const [name, value] of parameters.filter(([candidate]) => /ssl|tls/.test(candidate))) {
    const file = files[name]
    const own = name === 'ssl' ? parseJson(value) : undefined
    const mode = MODE_PARAMETERS.includes(name) ? MODES.get(simplify(value)) : undefined
    if (file !== undefined) ssl = { ...ssl, [file]: readCertificate(name, value) }
    else if (mode !== undefined) ssl = mode ? { ...ssl, ...mode } : ssl
    else if (typeof own === 'object') ssl = { ...ssl, ...own }
    // The name of one of the driver's profiles.
    else if (typeof own === 'string' && own !== '') return own
    else
      reject(
        'has an unsupported TLS parameter or value. Use ssl-mode=REQUIRED, VERIFY_CA or VERIFY_IDENTITY, or pass a mysql2 pool as client',
      )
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

function decode(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}
