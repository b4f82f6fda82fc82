/** Checks the options of a dashboard. */

import { checkBoolean, checkObject, readOption, rejectUnknownOptions } from '../checks.js'
import { LockOptionError, type Locksmith } from '../index.js'
import { normalizeHostname } from './host-names.js'

/** Options of `createDashboard`. */
export interface DashboardOptions {
  /** Whether people can release locks of others on the page. Default false: they can only look. */
  allowRelease?: boolean | undefined
  /** A password for the page, of at least 16 characters. The page asks for it. Default none: everybody who reaches the page sees all locks. */
  token?: string | undefined
  /**
   * The names by which browsers reach the page, without ports. Requests by other names are refused, except `localhost` and IP addresses,
   * because another site could let its name lead to this server. Default: any name.
   */
  hosts?: readonly string[] | undefined
}

/** The checked options, copied so that later changes of the caller's object have no effect. */
export interface DashboardSettings {
  readonly allowRelease: boolean
  readonly token: string | undefined
  readonly hosts: readonly string[] | undefined
}

const KNOWN = new Set(['allowRelease', 'token', 'hosts'])
const SHORTEST_TOKEN = 16

export function resolveDashboardOptions(options: DashboardOptions): DashboardSettings {
  return readOption('options', options, () => {
    checkObject('options', options)
    rejectUnknownOptions(options, KNOWN, 'a dashboard')
    const { allowRelease = false, token, hosts } = options
    return {
      allowRelease: checkBoolean('allowRelease', allowRelease),
      token: token === undefined ? undefined : checkToken(token),
      hosts: hosts === undefined ? undefined : checkHosts(hosts),
    }
  })
}

export function checkLocksmith(locksmith: Locksmith): void {
  readOption('locksmith', locksmith, () => {
    checkObject('locksmith', locksmith)
    if (typeof locksmith.query === 'function' && typeof locksmith.forceRelease === 'function') return
    throw new LockOptionError('locksmith', locksmith, 'must be what createLocksmith returns')
  })
}

function checkToken(token: unknown): string {
  // The error must not show the token.
  if (typeof token !== 'string' || token.length < SHORTEST_TOKEN) {
    throw new LockOptionError('token', typeof token, `must be a text of at least ${SHORTEST_TOKEN} characters`)
  }
  // Browsers can't send other characters in a header.
  if (!/^[!-~]+$/.test(token)) throw new LockOptionError('token', typeof token, 'must have letters, digits and signs of ASCII only')
  return token
}

function checkHosts(hosts: unknown): string[] {
  if (!Array.isArray(hosts)) throw new LockOptionError('hosts', hosts, 'must be an array of names')
  return Array.from(hosts, (host: unknown) => {
    const name = typeof host === 'string' && /^[^\s/:]+$|^\[?[\da-f:.]+\]?$/i.test(host) ? normalizeHostname(host) : ''
    if (name !== '') return name
    throw new LockOptionError('hosts', host, 'must have names alone, such as locks.example.com, without port or path')
  })
}
