/** Validates PostgreSQL connection URLs. */

import { LockOptionError, REDACTED } from '../../errors.js'
import { normalizeDatabaseUrl } from '../database-url.js'
import { toUrlText } from '../misplaced-options.js'

export const URL_PATTERN = /^['"]?postgres(ql)?:\/\//i

/** See {@link normalizeDatabaseUrl}. */
export function normalizePostgresUrl(option: string, value: unknown): string {
  const text = toUrlText(value) ?? `${value}`
  if (!URL_PATTERN.test(text)) throw new LockOptionError(option, REDACTED, 'must start with postgres://')
  return normalizeDatabaseUrl(option, text, 'postgres://user:password@host:5432/database')
}
