/** Addresses of PostgreSQL. */

import { URL } from 'node:url'
import { HIDDEN, LockOptionError } from '../../errors.js'
import { isUrl } from '../misplaced.js'

export function isPostgresAddress(url: unknown): boolean {
  return /^\s*['"]?postgres(ql)?:\/\//i.test(`${isUrl(url) ? url.href : url}`)
}

/**
 * Returns the URL for the driver, which alone decides on host, user and database. Only a password that was typed without percent-encoding
 * is changed.
 *
 * @throws LockOptionError it is not a PostgreSQL URL, or it is not clear where its password ends
 */
export function addressOf(option: string, given: unknown): string {
  const text = (isUrl(given) ? given.href : `${given}`).trim().replace(/^(['"])(.*)\1$/, '$2')
  if (!isPostgresAddress(text)) throw new LockOptionError(option, HIDDEN, 'must begin with postgres://')
  const isValid = driverAccepts(text)
  const authorityStart = text.indexOf('//') + 2
  const authorityEnd = authorityStart + text.slice(authorityStart).search(/[/?#]|$/)
  const passwordStart = text.indexOf(':', authorityStart) + 1
  const lastAt = text.lastIndexOf('@')
  const mayHavePassword = passwordStart > 0 && passwordStart <= authorityEnd && text[authorityStart] !== '['
  if (mayHavePassword && lastAt > authorityEnd && isAmbiguous(text.slice(passwordStart, lastAt), text.slice(lastAt + 1), isValid)) {
    throw new LockOptionError(option, HIDDEN, AMBIGUOUS)
  }
  const passwordEnd = isValid ? text.lastIndexOf('@', authorityEnd) : lastAt
  const url =
    mayHavePassword && passwordEnd >= passwordStart
      ? text.slice(0, passwordStart) + encoded(text.slice(passwordStart, passwordEnd)) + text.slice(passwordEnd)
      : text
  if (!driverAccepts(url)) throw new LockOptionError(option, HIDDEN, 'must be like postgres://user:password@host:5432/database')
  return url
}

const AMBIGUOUS =
  'is ambiguous, because an @ follows a /, ? or #. Percent-encode the password with encodeURIComponent(), and write an @ in a parameter as %40'

/** `pg` accepts what the URL standard does, and also spaces and an empty host after the user: `postgres://user@/db?host=/socket`. */
function driverAccepts(text: string): boolean {
  const url = text.replaceAll(' ', '%20')
  return URL.canParse(url) || URL.canParse(url.replace('@/', '@host/'))
}

/**
 * Whether an `@` after the end of the authority may both end a password and belong to the path, query or fragment. The wrong choice
 * would send the login to another host, and show a part of the password in errors.
 *
 * @param password the text between the first colon and that `@`
 * @param rest the text after it
 */
function isAmbiguous(password: string, rest: string, isValid: boolean): boolean {
  const hasPortOrDatabase = /^[^?#]*[:/]/.test(rest)
  // `user:p@ss#word@host/db`, in which the driver would take `ss` for the host.
  if (isValid) return hasPortOrDatabase && !/^[^?#]*\?[^#=]*=[^#]*$/.test(password)
  // `user:a/b@host/db?user=me@home` and `user:a/b@host/my@db`.
  return follows(password, '/?=') || follows(password, '@?=') || (follows(password, '@/') && !hasPortOrDatabase)
}

/** Whether the text has these characters in this order. */
function follows(text: string, characters: string): boolean {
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
function encoded(password: string): string {
  const isLiteral = /[/?#]/.test(password) || !isDecodable(password)
  return password.replace(isLiteral ? /[%/?#\s]/g : /\s/g, encodeURIComponent)
}

function isDecodable(text: string): boolean {
  try {
    decodeURIComponent(text)
    return true
  } catch {
    return false
  }
}
