/** Validates PostgreSQL connection URLs. */

import { LockOptionError, REDACTED } from '../../errors.js'
import type { Warnings } from '../../warnings.js'
import { type DatabaseUrl, normalizeDatabaseUrl, splitDatabaseUrl } from '../database-url.js'
import { toUrlText } from '../misplaced-options.js'
import { checkSeparators, getLocationPart, isSameLocation, reportUnsupportedLocation, requestsTls } from '../url-parameters.js'

export const URL_PATTERN = /^['"]?postgres(ql)?:\/\//i
/** The parameters with which `pg` uses TLS. */
const TLS_PARAMETERS = ['ssl', 'sslmode', 'sslcert', 'sslkey', 'sslrootcert', 'sslnegotiation']

/** See {@link normalizeDatabaseUrl}. Also reports the parameters for TLS or the server that `pg` would ignore. */
export function normalizePostgresUrl(option: string, value: unknown, warnings: Warnings): string {
  const text = toUrlText(value) ?? `${value}`
  if (!URL_PATTERN.test(text)) throw new LockOptionError(option, REDACTED, 'must start with postgres://')
  const normalized = normalizeDatabaseUrl(option, text, 'postgres://user:password@host:5432/database')
  const url = splitDatabaseUrl(normalized)
  const tlsNames = [...url.parameters].filter(([name, setting]) => requestsTls(name, setting)).map(([name]) => name)
  const hasTls = tlsNames.some((name) => TLS_PARAMETERS.includes(name)) || requestsTls('sslmode', process.env.PGSSLMODE || 'disable')
  checkSeparators(option, normalized, hasTls)
  checkLocation(option, url, warnings)
  // Only a warning, because 3.0.0 documented that such a URL connects without TLS.
  if (tlsNames.length > 0 && !hasTls)
    warnings.warnOnce('NO_EFFECT', `The parameter ${tlsNames[0]} of the ${option} option does not enable TLS. Add sslmode=verify-full`)
  return normalized
}

/** Of the parameters that select a server or database, `pg` reads only `host` and `port`. The others must agree with what it uses. */
function checkLocation(option: string, { parameters, ...url }: DatabaseUrl, warnings: Warnings): void {
  const { PGHOST, PGPORT, PGDATABASE, PGUSER, USER } = process.env
  const host = parameters.get('host') || url.host || PGHOST || ''
  const used = {
    host: host || 'localhost',
    socket: host,
    port: parameters.get('port') || url.port || PGPORT || '5432',
    database: url.database || PGDATABASE || parameters.get('user') || url.user || PGUSER || USER || '',
    indirect: '',
  }
  for (const [name, value] of parameters) {
    const part = name === 'host' || name === 'port' ? undefined : getLocationPart(name)
    if (part === undefined || value === '' || isSameLocation(part, used[part], value)) continue
    // A server can have several addresses, but another port or database is certainly not the same.
    reportUnsupportedLocation(option, name, host !== '' && part !== 'port' && part !== 'database', warnings)
  }
}
