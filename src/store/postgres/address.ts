/** Addresses of PostgreSQL. */

import { URL } from 'node:url'
import { HIDDEN, LockOptionError } from '../../errors.js'
import { isUrl } from '../misplaced.js'

export function isPostgresAddress(url: unknown): boolean {
  return /^\s*['"]?postgres(ql)?:\/\//i.test(`${isUrl(url) ? url.href : url}`)
}

/** The address as a valid URL. People type passwords without escaping them. @throws LockOptionError it is no address of PostgreSQL */
export function addressOf(option: string, given: unknown): string {
  const text = (isUrl(given) ? given.href : `${given}`).trim().replace(/^(['"])(.*)\1$/, '$2')
  if (!isPostgresAddress(text)) throw new LockOptionError(option, HIDDEN, 'must begin with postgres://')
  const [, scheme, user, password, rest] = /^(postgres(?:ql)?:\/\/)([^:@/]*):(.*)@([^@]*)$/i.exec(text) ?? []
  const url = password === undefined || isEscaped(password) ? text : `${scheme}${user}:${encodeURIComponent(password)}@${rest}`
  if (!URL.canParse(url)) throw new LockOptionError(option, HIDDEN, 'must be like postgres://user:password@host:5432/database')
  return url
}

function isEscaped(password: string): boolean {
  return /^(%[0-9a-f]{2}|[^%@:/?#[\]\s])*$/i.test(password)
}
