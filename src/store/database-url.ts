/** Validates the URLs of SQL servers, and repairs passwords that are not percent-encoded. */

import { URL } from 'node:url'
import { LockOptionError, REDACTED } from '../errors.js'

/**
 * Returns the URL for the driver to parse. Changes only a password that was typed without percent-encoding.
 *
 * @param form an example of a valid URL
 * @throws LockOptionError the URL is invalid, or the end of its password is ambiguous
 */
export function normalizeDatabaseUrl(option: string, text: string, form: string): string {
  const [start, end] = findPassword(option, text) ?? [0, 0]
  const url = text.slice(0, start) + encodePassword(text.slice(start, end)) + text.slice(end)
  if (!driverAccepts(url)) throw new LockOptionError(option, REDACTED, `must have the form ${form}`)
  return url
}

export interface DatabaseUrl extends Readonly<Record<'host' | 'port' | 'user' | 'password' | 'database', string>> {
  readonly parameters: URL['searchParams']
}

/** Splits and decodes a result of {@link normalizeDatabaseUrl}. A missing part is empty. */
export function splitDatabaseUrl(normalized: string): DatabaseUrl {
  const text = normalized.replaceAll(' ', '%20')
  const isStandard = URL.canParse(text)
  const url = new URL(isStandard ? text : text.replace('@/', '@host/'))
  const decode = (part: string) => (isDecodable(part) ? decodeURIComponent(part) : part)
  return {
    host: isStandard ? decode(url.hostname.replace(/^\[|\]$/g, '')) : '',
    port: url.port,
    user: decode(url.username),
    password: decode(url.password),
    database: decode(url.pathname.slice(1)),
    parameters: url.searchParams,
  }
}

const AMBIGUOUS =
  'is not a valid URL, and the @ that ends the password is ambiguous. Check the host and port, percent-encode the password with encodeURIComponent(), and write any @ in a query parameter as %40'

/** `pg` accepts what the URL standard does, and also spaces and an empty host after the user: `postgres://user@/db?host=/socket`. */
function driverAccepts(text: string): boolean {
  const url = text.replaceAll(' ', '%20')
  return URL.canParse(url) || URL.canParse(url.replace('@/', '@host/'))
}

/** Returns the position of the password, or undefined if there is none before the host. */
function findPassword(option: string, text: string): [start: number, end: number] | undefined {
  const authorityStart = text.indexOf('//') + 2
  const authorityEnd = authorityStart + text.slice(authorityStart).search(/[/?#]|$/)
  const start = text.indexOf(':', authorityStart) + 1
  if (start === 0 || start > authorityEnd || text[authorityStart] === '[') return undefined
  const end = driverAccepts(text) ? findEndInValidUrl(text, authorityEnd) : findEndInInvalidUrl(option, text, start)
  return end < start ? undefined : [start, end]
}

/**
 * Finds the same end as the driver, except for URLs like `user:p@ss/word@host/db`, where the driver would send the credentials to the host
 * `ss` with the database `word@host/db`. An `@` in the value of a query parameter never ends the password.
 */
function findEndInValidUrl(text: string, authorityEnd: number): number {
  const query = text.indexOf('?')
  const firstValue = query === -1 ? -1 : text.indexOf('=', query)
  const at = text.lastIndexOf('@', firstValue === -1 ? text.length : firstValue)
  return hasPortOrDatabase(text.slice(at + 1)) ? at : text.lastIndexOf('@', authorityEnd)
}

/** Returns the last `@`. Throws if it may be in the query or the database name: `user:a/b@host/db?user=me@home`, `user:a/b@host/my@db`. */
function findEndInInvalidUrl(option: string, text: string, start: number): number {
  const at = text.lastIndexOf('@')
  const password = text.slice(start, Math.max(start, at))
  const mayBeInQuery = hasSubsequence(password, '/?=') || hasSubsequence(password, '@?=')
  const mayBeInPath = hasSubsequence(password, '@/') && !hasPortOrDatabase(text.slice(at + 1))
  if (mayBeInQuery || mayBeInPath) throw new LockOptionError(option, REDACTED, AMBIGUOUS)
  return at
}

/** @param rest the text after an `@` */
function hasPortOrDatabase(rest: string): boolean {
  return /^[^?#=]*[:/]/.test(rest)
}

/** Whether `text` contains these characters in this order, not necessarily adjacent. */
function hasSubsequence(text: string, characters: string): boolean {
  let position = 0
  return [...characters].every((character) => {
    position = text.indexOf(character, position) + 1
    return position > 0
  })
}

/**
 * A password that has a delimiter or an invalid escape sequence was not percent-encoded, and is taken literally. Encodes as little as
 * possible, because `pg` does not decode sequences such as `%2B` if the URL has a space anywhere.
 */
function encodePassword(password: string): string {
  const isLiteral = /[/?#]/.test(password) || !isDecodable(password)
  return password.replace(isLiteral ? /[%/?#\s]/g : /\s/g, encodeURIComponent)
}

function isDecodable(text: string): boolean {
  try {
    // Uses the result, because a bundler may otherwise remove the call.
    return decodeURIComponent(text).length <= text.length
  } catch {
    return false
  }
}
