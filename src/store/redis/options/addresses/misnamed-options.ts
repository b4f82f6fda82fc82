/**
 * Rejects connection options that are misspelled or use another library's name. Clients ignore unknown options, so locks could silently end
 * up on the wrong server, or a password could be sent in plain text. All other options are passed to the client.
 */

import { LockOptionError, REDACTED } from '../../../../errors.js'

const KNOWN_OPTIONS = ['host', 'port', 'path', 'url', 'tls', 'username', 'password', 'database', 'socket']

const USE_NODE_LIST = 'the top-level nodes or sentinels option'
const USE_PROPERTIES = 'its properties directly'
const SUGGESTIONS: Readonly<Record<string, string>> = {
  ...Object.fromEntries(['hostname', 'server', 'address', 'addr', 'endpoint', 'ip'].map((name) => [name, 'host'])),
  ...Object.fromEntries(['connectionstring', 'redisurl'].map((name) => [name, 'url'])),
  ...Object.fromEntries(['auth', 'pass', 'passwd', 'pwd'].map((name) => [name, 'password'])),
  ...Object.fromEntries(['secure', 'usetls', 'usessl'].map((name) => [name, 'tls'])),
  ...Object.fromEntries(['ca', 'cert', 'pfx', 'rejectunauthorized', 'servername'].map((name) => [name, 'it inside tls'])),
  ...Object.fromEntries(
    ['hosts', 'servers', 'addresses', 'nodes', 'sentinels', 'rootnodes', 'startupnodes'].map((name) => [name, USE_NODE_LIST]),
  ),
  ...Object.fromEntries(
    ['redis', 'connection', 'redisoptions', 'clientoptions', 'nodeclientoptions'].map((name) => [name, USE_PROPERTIES]),
  ),
}

/** @throws LockOptionError if an option is a misspelling or another library's name of a known option */
export function rejectMisnamedOptions(options: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined) continue
    const normalized = name.toLowerCase().replace(/[-_]/g, '')
    const suggestion = Object.hasOwn(SUGGESTIONS, normalized)
      ? SUGGESTIONS[normalized]
      : KNOWN_OPTIONS.find((known) => isTypo(normalized, known))
    if (suggestion === undefined) continue
    throw new LockOptionError(name, typeof value === 'string' ? REDACTED : value, `is not a Redis connection option. Use ${suggestion}`)
  }
}

/** Whether two words differ by at most one inserted, deleted or replaced letter, or one transposition. */
function isTypo(a: string, b: string): boolean {
  let i = 0
  while (i < a.length && a[i] === b[i]) i += 1
  const [restA, restB] = [a.slice(i), b.slice(i)]
  const isTransposed = restA[0] === restB[1] && restA[1] === restB[0] && restA.slice(2) === restB.slice(2)
  return restA.slice(1) === restB.slice(1) || restA === restB.slice(1) || restA.slice(1) === restB || isTransposed
}
