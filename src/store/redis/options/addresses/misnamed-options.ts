/**
 * Rejects connection options that are misspelled or use another library's name. Clients ignore unknown options, so locks could silently end
 * up on the wrong server, or a password could be sent in plain text. All other options are passed to the client.
 */

import { LockOptionError, REDACTED } from '../../../../errors.js'

const KNOWN_OPTIONS = ['host', 'port', 'path', 'url', 'tls', 'username', 'password', 'database', 'socket']

const NODE_LIST_OPTIONS = 'the top-level nodes or sentinels option'
const suggest = (suggestion: string, names: readonly string[]) => Object.fromEntries(names.map((name) => [name, suggestion]))
const SUGGESTIONS: Readonly<Record<string, string>> = {
  ...suggest('host', ['hostname', 'server', 'address', 'addr', 'endpoint', 'ip']),
  ...suggest('url', ['connectionstring', 'redisurl']),
  ...suggest('password', ['auth', 'pass', 'passwd', 'pwd']),
  ...suggest('tls', ['secure', 'usetls', 'usessl']),
  ...suggest('it inside tls', ['ca', 'cert', 'pfx', 'rejectunauthorized', 'servername']),
  ...suggest(NODE_LIST_OPTIONS, ['hosts', 'servers', 'addresses', 'nodes', 'sentinels', 'rootnodes', 'startupnodes']),
  ...suggest('its properties directly', ['redis', 'connection', 'redisoptions', 'clientoptions', 'nodeclientoptions']),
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
