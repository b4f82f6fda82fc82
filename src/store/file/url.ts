/** Addresses of folders, as people write them: `file:locks`, `file:/var/lock/app`, `file:~/locks`, `file:///var/lock/my%20app`. */

import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import { LockOptionError } from '../../errors.js'
import { isUrl } from '../misplaced-options.js'

/** Whether a `url` names a folder and not a server. */
export function isFileUrl(value: unknown): boolean {
  return /^\s*['"]?file:/i.test(`${isUrl(value) ? value.href : value}`)
}

/**
 * The absolute path of the folder that an address names, because the working directory may change later. Undefined: the address has another scheme.
 *
 * @throws LockOptionError the address names no folder of this machine
 */
export function parseFileUrl(url: unknown): string | undefined {
  const given = isUrl(url) ? url.href : url
  if (typeof given !== 'string') return undefined
  // Quotes may be left from a line of an .env file.
  const text = given.trim().replace(/^(['"])(.*)\1$/, '$2')
  const [, rest] = /^file:(.*)$/is.exec(text) ?? []
  if (/^(\.{1,2}|~)[/\\]/.test(text)) throw new LockOptionError('url', given, `must begin with file: if it names a folder, as file:${text}`)
  if (rest === undefined) return undefined
  const [, host, absolute] = /^\/\/([^/]*)(.*)$/s.exec(rest) ?? []
  if (host !== undefined && host !== '' && host !== 'localhost') {
    throw new LockOptionError(
      'url',
      given,
      `names the machine ${host}: for a folder here, write file:${host}${absolute}, or file:///… from the root`,
    )
  }
  const path = absolute === undefined ? rest : decoded(absolute)
  if (path === '' || path.includes('\0'))
    throw new LockOptionError('url', given, 'must name a folder, such as file:locks or file:/var/lock/app')
  return resolve(path.replace(/^~(?=$|[/\\])/, () => join(homedir())))
}

/** Decodes the path of `file:///…`. A path with a % that begins no escape is taken as it is. */
function decoded(path: string): string {
  const isWindows = /^\/[a-z]:/i.test(path)
  const local = isWindows ? path.slice(1) : path
  try {
    return decodeURIComponent(local)
  } catch {
    return local
  }
}
