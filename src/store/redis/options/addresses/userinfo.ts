/**
 * Reads user and password from a URL. People often paste a password as it is, although some characters have a meaning in a URL. If only one
 * reading makes sense, that is used. Otherwise an error names the character, and never shows the password.
 */

import { isUnsetPlaceholder, type RejectAddress, type ServerSettings } from './server-settings.js'

/** Splits `user:password@host:port/…` into the login, if there is one, and the rest. */
export function splitUserinfo(text: string, refuse: RejectAddress): [login: string | undefined, rest: string] {
  const at = text.lastIndexOf('@')
  if (at === -1) return [undefined, text]
  const login = text.slice(0, at)
  const end = endOfAddress(login)
  if (end !== undefined) refuse(`${escapeOf(end)}, and an @ behind the host %40`)
  // `a:6379,:password@b:6379`: a list of which one has a login, or the password `6379,:password`.
  if (login.includes(',') && isAddresses(text.replace(/[/?#].*$/s, ''))) refuse(escapeOf(','))
  return [login, text.slice(at + 1)]
}

/** Finds a character that may end the address before the last @, which then belongs to a parameter or a comment. Undefined: there is none. */
function endOfAddress(login: string): string | undefined {
  // `cache:6379/0?name=me@home`. But `:a/b@cache` is no address before the /.
  const first = login.search(/[/?#]/)
  if (first !== -1 && !login.slice(0, first).includes('@') && isAddresses(login.slice(0, first))) return login[first]
  // `:password@cache:6379/0?name=me@home`. A parameter has a value.
  const lastValue = login.lastIndexOf('=')
  for (const { index, 1: hosts = '', 2: end = '' } of login.matchAll(/@([^@/?#]*)(?:\/[\s\d/]*)?([?#])/g)) {
    if (isAddresses(hosts) && (end === '#' || lastValue > index)) return end
  }
  return undefined
}

export function parseUserinfo(login: string, refuse: RejectAddress): Pick<ServerSettings, 'username' | 'password'> {
  const colon = login.indexOf(':')
  const username = percentDecode(colon === -1 ? login : login.slice(0, colon), refuse)
  const password = colon === -1 ? '' : percentDecode(login.slice(colon + 1), refuse)
  if (isUnsetPlaceholder(username) || isUnsetPlaceholder(password))
    refuse('has no user or password before the @: perhaps an environment variable is not set')
  return { username: username || undefined, password: password || undefined }
}

/** Decodes a part of a URL. Unlike `decodeURIComponent()`, it accepts a plain % if the text has no escapes. */
export function percentDecode(text: string, refuse: RejectAddress): string {
  const hasOthers = /%(?![\da-f]{2})/i.test(text)
  if (hasOthers && !/%[\da-f]{2}/i.test(text)) return text
  try {
    return decodeURIComponent(text)
  } catch {
    return refuse(escapeOf('%'))
  }
}

function escapeOf(character: string): string {
  return `can be read in two ways: a ${character} in a user or a password is written ${encodeURIComponent(character)}`
}

/** Whether each part between commas can be `host:port`, with or without a login before it. */
function isAddresses(text: string): boolean {
  return text.split(',').every((one, i) => {
    const at = one.lastIndexOf('@')
    // In the middle of a list, a single word before an @ is most likely part of a password.
    if (i > 0 && at !== -1 && !one.slice(0, at).includes(':')) return false
    return /^\s*(\[[^[\]]+\]|[^:[\]\s]+)(:\d*)?\s*$/.test(one.slice(at + 1))
  })
}
