/**
 * Parses the username and password of a URL. Passwords are often pasted without percent-encoding. If only one interpretation makes sense,
 * it is used. Otherwise the error names the ambiguous character, and never includes the password.
 */

import { isUnsetPlaceholder, type RejectAddress, type ServerSettings } from './server-settings.js'

/** Splits `user:password@host:port/…` into the userinfo, if any, and the rest. */
export function splitUserinfo(text: string, reject: RejectAddress): [userinfo: string | undefined, rest: string] {
  const at = text.lastIndexOf('@')
  if (at === -1) return [undefined, text]
  const userinfo = text.slice(0, at)
  const delimiter = findAddressDelimiter(userinfo)
  if (delimiter !== undefined) reject(`${formatAmbiguity(delimiter)}, and an @ after the host as %40`)
  // `a:6379,:password@b:6379` is either a list in which one address has a password, or one address with the password `6379,:password`.
  if (userinfo.includes(',') && isAddressList(text.replace(/[/?#].*$/s, ''))) reject(formatAmbiguity(','))
  return [userinfo, text.slice(at + 1)]
}

/** Returns a character that may end the address before the last @, which would then belong to the query or the fragment. */
function findAddressDelimiter(userinfo: string): string | undefined {
  // `cache:6379/0?name=me@home`. In `:a/b@cache`, by contrast, the part before the / is not an address.
  const first = userinfo.search(/[/?#]/)
  if (first !== -1 && !userinfo.slice(0, first).includes('@') && isAddressList(userinfo.slice(0, first))) return userinfo[first]
  // `:password@cache:6379/0?name=me@home`. A query parameter has a value.
  const lastValue = userinfo.lastIndexOf('=')
  for (const { index, 1: hosts = '', 2: delimiter = '' } of userinfo.matchAll(/@([^@/?#]*)(?:\/[\s\d/]*)?([?#])/g)) {
    if (isAddressList(hosts) && (delimiter === '#' || lastValue > index)) return delimiter
  }
  return undefined
}

export function parseUserinfo(userinfo: string, reject: RejectAddress): Pick<ServerSettings, 'username' | 'password'> {
  const colon = userinfo.indexOf(':')
  const username = percentDecode(colon === -1 ? userinfo : userinfo.slice(0, colon), reject)
  const password = colon === -1 ? '' : percentDecode(userinfo.slice(colon + 1), reject)
  if (isUnsetPlaceholder(username) || isUnsetPlaceholder(password))
    reject('has no username or password before the @. Check for an unset environment variable')
  return { username: username || undefined, password: password || undefined }
}

/** Decodes a URL component. Unlike `decodeURIComponent()`, it accepts a literal % if the string contains no escape sequences. */
export function percentDecode(text: string, reject: RejectAddress): string {
  const hasLiteralPercent = /%(?![\da-f]{2})/i.test(text)
  if (hasLiteralPercent && !/%[\da-f]{2}/i.test(text)) return text
  try {
    return decodeURIComponent(text)
  } catch {
    return reject(formatAmbiguity('%'))
  }
}

function formatAmbiguity(character: string): string {
  return `is ambiguous. Encode a ${character} in the username or password as ${encodeURIComponent(character)}`
}

/** Whether each comma-separated part can be `host:port`, with or without userinfo. */
function isAddressList(text: string): boolean {
  return text.split(',').every((part, i) => {
    const at = part.lastIndexOf('@')
    // After the first part, a single word before an @ is most likely part of a password.
    if (i > 0 && at !== -1 && !part.slice(0, at).includes(':')) return false
    return /^\s*(\[[^[\]]+\]|[^:[\]\s]+)(:\d*)?\s*$/.test(part.slice(at + 1))
  })
}
