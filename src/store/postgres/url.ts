/** Validates PostgreSQL connection URLs. */

import { URLSearchParams } from 'node:url'
import { LockOptionError, REDACTED } from '../../errors.js'
import { type DatabaseUrl, normalizeDatabaseUrl, splitDatabaseUrl } from '../database-url.js'
import { toUrlText } from '../misplaced-options.js'
import { checkSeparators, createUnsupportedLocationError, findTlsRequest, getLocationPart, isSameLocation } from '../url-parameters.js'

export const URL_PATTERN = /^['"]?postgres(ql)?:\/\//i
/** The values of `PGSSLMODE` with which `pg` uses TLS. */
const TLS_MODES = ['prefer', 'require', 'verify-ca', 'verify-full', 'no-verify']

/** See {@link normalizeDatabaseUrl}. Also rejects the parameters for TLS or the server that `pg` would ignore. */
export function normalizePostgresUrl(option: string, value: unknown): string {
  const text = toUrlText(value) ?? `${value}`
  if (!URL_PATTERN.test(text)) throw new LockOptionError(option, REDACTED, 'must start with postgres://')
  const normalized = normalizeDatabaseUrl(option, text, 'postgres://user:password@host:5432/database')
  const parameters = parseParameters(normalized)
  checkSeparators(option, normalized, usesTls(parameters))
  checkLocation(option, splitDatabaseUrl(normalized))
  checkTls(option, parameters)
  return normalized
}

/** Returns the query parameters of a connection string. As in `pg`, the last of several values applies. */
export function parseParameters(url: string): Record<string, string> {
  const [, query] = /^[^?#]*\?([^#]*)/.exec(url) ?? []
  return Object.fromEntries(new URLSearchParams(query))
}

/** @throws LockOptionError if a parameter asks for TLS, but `pg` would connect without it, and `sslmode` does not say so */
export function checkTls(option: string, parameters: Record<string, string>): void {
  const name = findTlsRequest(Object.entries(parameters))
  if (name === undefined || parameters.sslmode || usesTls(parameters)) return

  const remedy = 'Add sslmode=verify-full to the URL, or sslmode=disable to keep sending plain text'
  throw new LockOptionError(option, REDACTED, `has the parameter ${name}, with which pg does not use TLS. ${remedy}`)
}

/** Follows the precedence of `pg`. */
function usesTls({ sslmode, sslcert, sslkey, sslrootcert, ssl, sslnegotiation }: Record<string, string>): boolean {
  if (sslmode) return sslmode !== 'disable'
  if (sslcert || sslkey || sslrootcert) return true
  if (ssl !== undefined) return !['', '0', 'false'].includes(ssl)
  return sslnegotiation === 'direct' || TLS_MODES.includes(process.env.PGSSLMODE ?? '')
}

/** Of the parameters that select a server or database, `pg` reads only `host` and `port`. The others must agree with what it uses. */
function checkLocation(option: string, { parameters, ...url }: DatabaseUrl): void {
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
    throw createUnsupportedLocationError(option, name)
  }
}
