/** Recognizes a `url` that was not meant for Redis. Read as a Redis address, it would cause an error about ports, or endless retries. */

import { type Stats, statSync } from 'node:fs'
import { LockOptionError, REDACTED } from '../../../errors.js'
import { type Platform, startsWithDrive } from '../../../util/platform.js'
import type { Warnings } from '../../../warnings.js'
import { toUrlText } from '../../misplaced-options.js'
import { hasUnknownScheme } from './addresses/connection-string.js'

const USE_FILE_URL = 'For the SQLite store, write file: followed by a directory, as in file:.locks or file:/var/lock/app'

const DATABASE_PORTS: Readonly<Record<string, string>> = { 3306: 'mysql', 5432: 'postgres', 27017: 'mongodb' }

/** Strings that cannot be the address of a Redis server, each with the rest of its error message. `sqlite:6379` is a host and a port. */
const MISTAKES: readonly (readonly [pattern: RegExp, reason: string])[] = [
  [
    /^(:memory:|sqlite3?:\/*:memory:|memory:\/*)$/i,
    'cannot select an in-memory store. Pass store: new MemoryStore(), which halocksmith/memory exports',
  ],
  // What the shell of a database prints or accepts: its command line, a URL after other text, or an address without a scheme.
  [
    /^(mongo(sh)?|psql|mysql(sh)?|mariadb)\s|\s["']?(mongodb(\+srv)?|postgres(ql)?|mysql):\/\/|^[^/]+(:\d+|\.mongodb\.net)\/(?!(undefined|null|nan)$)[a-z_]/i,
    'must be only a URL. For a database, it has the form mongodb://user:password@host:port/database, or starts with postgres:// or mysql://',
  ],
  [/^sqlite3?:(?!\d+($|[/,?]))/i, `must not start with sqlite:. ${USE_FILE_URL}`],
  [
    /^\.[\w.-]*$|^[\w.-]+\.sqlite3?$|^[\w.-]+\/(?!(undefined|null|nan)$)[a-z_.][\w./-]*$/i,
    `looks like a path, but has no scheme. ${USE_FILE_URL}`,
  ],
  [
    /^(jdbc:postgres|postgres(ql)?\+\w+:|prisma(\+postgres)?:\/\/)|(^|\s)dbname=/i,
    'must have the form postgres://user:password@host:5432/database for PostgreSQL',
  ],
  [/^(jdbc:(mysql|mariadb)|(mysql|mariadb)\+\w+):/i, 'must have the form mysql://user:password@host:3306/database for MySQL'],
]

/**
 * @param schemes those of the entry point's stores
 * @throws LockOptionError if the URL is certainly not that of a Redis server. If that is only likely, emits a warning
 */
export function checkIntendedForRedis(url: unknown, schemes: string, warnings: Warnings, platform: Platform = process.platform): void {
  const text = toUrlText(url) ?? ''
  if (/^(\.{1,2}|~)[/\\]/.test(text) || startsWithDrive(text, platform))
    throw new LockOptionError('url', url, `must start with file: to name a directory, as in file:${text}`)
  const [, reason] = MISTAKES.find(([pattern]) => pattern.test(text)) ?? []
  if (reason !== undefined) throw new LockOptionError('url', REDACTED, reason)
  checkScheme(text, schemes)
  const scheme = DATABASE_PORTS[/^[\w.-]+:(\d+)\/?$/.exec(text)?.[1] ?? '']
  if (scheme !== undefined) {
    const remedy = `For the database that usually has this port, write ${scheme}://${text}. For Redis, write redis://${text}`
    warnings.warnOnce('MISSING_SCHEME', `The url ${JSON.stringify(text)} has no scheme, so it names a Redis server. ${remedy}`)
  } else if (/^\/[^?,@]*$/.test(text)) checkSocketPath(text, warnings)
  // A host may have the same name as a directory, so the name must also suggest locks or a database.
  else if (/^[\w.-]+$/.test(text) && /lock|\.db$/i.test(text) && stat(text) !== undefined) warnMissingScheme(text, 'a Redis host', warnings)
}

/** Rejects what may have been meant for any store: another scheme, or credentials or settings before any scheme. */
function checkScheme(text: string, schemes: string): void {
  if (!hasUnknownScheme(text) && !/^(file:|[^/?]*[=@])/i.test(text)) return
  const remedy = /^https?:\/\//i.test(text)
    ? 'Redis requires a TCP connection: for Upstash, use the rediss:// URL'
    : "A server's URL has the form scheme://user:password@host:port/database"
  throw new LockOptionError('url', REDACTED, `must start with ${schemes}. ${remedy}`)
}

function checkSocketPath(path: string, warnings: Warnings): void {
  const stats = stat(path)
  if (stats?.isDirectory()) throw new LockOptionError('url', path, `must start with file: to name a directory, as in file:${path}`)
  if (stats?.isFile()) throw new LockOptionError('url', path, `is a regular file, not the socket of a Redis server. ${USE_FILE_URL}`)
  // The server may not have created its socket yet.
  if (stats === undefined && !/sock|redis|valkey/i.test(path)) warnMissingScheme(path, 'a Redis socket, which does not exist', warnings)
}

function warnMissingScheme(text: string, meaning: string, warnings: Warnings): void {
  const remedy = `For the SQLite store, write file:${text}. For Redis, write ${text.startsWith('/') ? 'unix' : 'redis'}://${text}`
  warnings.warnOnce('MISSING_SCHEME', `The url ${JSON.stringify(text)} has no scheme, so it names ${meaning}. ${remedy}`)
}

/** Returns undefined if the path does not exist or may not be read. */
function stat(path: string): Stats | undefined {
  try {
    return statSync(path)
  } catch {
    return undefined
  }
}
