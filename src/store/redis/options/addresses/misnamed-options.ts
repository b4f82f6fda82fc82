/**
 * Refuses options with names from other libraries, and misspelt ones. A client ignores unknown options, so a lock could silently be on
 * another server, or a password could be sent in plain text. All other options are passed to the client.
 */

import { LockOptionError, REDACTED } from '../../../../errors.js'

const READ = ['host', 'port', 'path', 'url', 'tls', 'username', 'password', 'database', 'socket']

const SEVERAL = 'nodes or sentinels, which are options beside these'
const WHAT_IS_IN_IT = 'its members without it'
const OTHERS: Readonly<Record<string, string>> = {
  ...Object.fromEntries(['hostname', 'server', 'address', 'addr', 'endpoint', 'ip'].map((name) => [name, 'host'])),
  ...Object.fromEntries(['connectionstring', 'redisurl'].map((name) => [name, 'url'])),
  ...Object.fromEntries(['auth', 'pass', 'passwd', 'pwd'].map((name) => [name, 'password'])),
  ...Object.fromEntries(['secure', 'usetls', 'usessl'].map((name) => [name, 'tls'])),
  ...Object.fromEntries(['ca', 'cert', 'pfx', 'rejectunauthorized', 'servername'].map((name) => [name, 'it as a member of tls'])),
  ...Object.fromEntries(
    ['hosts', 'servers', 'addresses', 'nodes', 'sentinels', 'rootnodes', 'startupnodes'].map((name) => [name, SEVERAL]),
  ),
  ...Object.fromEntries(['redis', 'connection', 'redisoptions', 'clientoptions', 'nodeclientoptions'].map((name) => [name, WHAT_IS_IN_IT])),
}

/** @throws LockOptionError one of these options has another name here */
export function rejectMisnamedOptions(options: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined) continue
    const plain = name.toLowerCase().replace(/[-_]/g, '')
    const meant = Object.hasOwn(OTHERS, plain) ? OTHERS[plain] : READ.find((known) => isSlip(plain, known))
    if (meant === undefined) continue
    throw new LockOptionError(
      name,
      typeof value === 'string' ? REDACTED : value,
      `is not an option of a connection to Redis: write ${meant}`,
    )
  }
}

/** Whether two words differ only in one letter, or in two letters that have changed places. */
function isSlip(a: string, b: string): boolean {
  let i = 0
  while (i < a.length && a[i] === b[i]) i += 1
  const [restA, restB] = [a.slice(i), b.slice(i)]
  const hasChanged = restA[0] === restB[1] && restA[1] === restB[0] && restA.slice(2) === restB.slice(2)
  return restA.slice(1) === restB.slice(1) || restA === restB.slice(1) || restA.slice(1) === restB || hasChanged
}
