/** Parses the URL of a lock directory. Accepted forms: `file:.locks`, `file:/var/lock/app`, `file:~/locks`, `file:///var/lock/my%20app`. */

import { homedir } from 'node:os'
import { isAbsolute, join } from 'node:path'
import { LockOptionError } from '../../errors.js'
import { type Platform, resolvePath, startsWithDrive } from '../../util/platform.js'
import { toUrlText } from '../misplaced-options.js'
import { findDamage, rejectDamage } from '../namespace-check.js'

const HOME_PREFIX = /^~(?=$|[/\\])/

/** Returns an absolute path, because the working directory may change later. @throws LockOptionError the URL names no local directory */
export function parseFileUrl(url: unknown, allowUnusualNames = false, platform: Platform = process.platform): string {
  const text = toUrlText(url) ?? ''
  const rest = text.slice('file:'.length)
  // In `file://C:\locks`, the drive is not a host.
  const normalized = rest.startsWith('//') && startsWithDrive(rest.slice(2), platform) ? `/${rest}` : rest
  const [, host, absolute] = /^\/\/([^/]*)(.*)$/s.exec(normalized) ?? []
  if (host !== undefined && host !== '' && host !== 'localhost') {
    // The remedy repeats the URL, which may be that of a server with the wrong scheme.
    const mayHavePassword = /[@?=]/.test(rest)
    if (mayHavePassword) throw new LockOptionError('url', text, 'must name a local directory, but has a host')
    const remedy = `Write file:${host}${absolute} for a relative path, or file:///… for an absolute path`
    throw new LockOptionError('url', text, `must name a local directory, but has the host ${host}. ${remedy}`)
  }
  const path = absolute === undefined ? rest : decodePath(absolute)
  if (path === '' || path.includes('\0'))
    throw new LockOptionError('url', text, 'must name a directory, such as file:.locks or file:/var/lock/app')
  if (!allowUnusualNames) rejectDamage('url', text, findDamageInPath(path))

  const expanded = path.replace(HOME_PREFIX, () => join(homedir()))
  try {
    return resolvePath(expanded, platform)
  } catch (cause) {
    throw new LockOptionError('url', text, 'is a relative path, but the working directory has been deleted or is unreadable', { cause })
  }
}

/** Finds text that a shell would have expanded or removed. Programs that read an .env file do neither. */
function findDamageInPath(path: string): string | undefined {
  // `%C3%` is part of a percent-encoded character, and `C$\` is a share.
  const [variable] = /\$[{(]?[a-z_]\w*[})]?|%(?![\da-f]{2}%)[a-z_]\w*%/i.exec(path) ?? []
  if (variable !== undefined) return `contains ${variable}, which is not expanded`
  if (/^null(?=$|[/\\])/.test(path)) return 'seems to be built from an unset variable'

  const isInHome = HOME_PREFIX.test(path)
  if (isInHome && !isAbsolute(homedir())) return 'starts with ~, but HOME is not an absolute path'
  if (!isInHome && path.startsWith('~')) return 'starts with ~ and a user name, which is not expanded'

  // A directory's name may end with a quote, as long as it does not also start with one.
  const isNameQuoted = /(^|[/\\])['"`][^/\\]*$/.test(path)
  const damage = findDamage(isNameQuoted ? path : path.replace(/['"`]$/, '_'))
  return damage && `has a path that ${damage}`
}

/** Percent-decodes the path of a `file:///…` URL. A path with an invalid escape sequence is taken literally. */
function decodePath(path: string): string {
  const isWindows = /^\/[a-z]:/i.test(path)
  const local = isWindows ? path.slice(1) : path
  try {
    return decodeURIComponent(local)
  } catch {
    return local
  }
}
