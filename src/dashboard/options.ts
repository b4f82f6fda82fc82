/** Validates the arguments of `createDashboard()`. */

import { LockOptionError, type Locksmith } from '../api.js'
import { checkBoolean, checkCallOptionsObject, checkObject, readOption, rejectUnknownOptions } from '../checks.js'
import { normalizeHostname } from './host-names.js'

/** Options for `createDashboard()`. */
export interface DashboardOptions {
  /** Lets users force-release locks and reset rate limiters. Otherwise the dashboard is read-only. @default false */
  allowRelease?: boolean | undefined
  /**
   * An access token of at least 16 characters, which the dashboard prompts for. `undefined` is rejected, because it usually comes from an
   * unset variable. If the option is omitted, every visitor sees all locks.
   */
  token?: string | undefined
  /**
   * The hostnames, without ports, at which browsers reach the dashboard. Requests for other hostnames are rejected to prevent DNS
   * rebinding, except for `localhost` and IP addresses. By default, none is listed if the dashboard is a server's own listener and has
   * no `token`. Otherwise, any hostname is accepted.
   */
  hosts?: readonly string[] | undefined
}

/** The validated options, copied so that later changes to the caller's object have no effect. */
export interface DashboardSettings {
  readonly allowRelease: boolean
  readonly token: string | undefined
  readonly hosts: readonly string[] | undefined
}

const OPTION_NAMES = new Set(['allowRelease', 'token', 'hosts'])
const MIN_TOKEN_LENGTH = 16

export function resolveDashboardOptions(options: DashboardOptions): DashboardSettings {
  return readOption('options', options, () => {
    checkCallOptionsObject(options)
    rejectUnknownOptions(options, OPTION_NAMES, 'createDashboard()')
    const { allowRelease = false, token, hosts } = options
    return {
      allowRelease: checkBoolean('allowRelease', allowRelease),
      token: 'token' in options ? checkToken(token) : undefined,
      hosts: hosts === undefined ? undefined : checkHosts(hosts),
    }
  })
}

export function checkLocksmith(locksmith: Locksmith): void {
  readOption('locksmith', locksmith, () => {
    checkObject('locksmith', locksmith)
    if (typeof locksmith.query === 'function' && typeof locksmith.forceRelease === 'function') return
    throw new LockOptionError('locksmith', locksmith, 'must be a Locksmith instance from createLocksmith()')
  })
}

function checkToken(token: unknown): string {
  if (token === undefined) {
    throw new LockOptionError('token', token, 'is not set. Check its variable. To show all locks to every visitor, remove the option')
  }
  // The error must not reveal the token.
  if (typeof token !== 'string' || token.length < MIN_TOKEN_LENGTH) {
    throw new LockOptionError('token', typeof token, `must be a string of at least ${MIN_TOKEN_LENGTH} characters`)
  }
  // Browsers cannot send other characters in a header.
  if (!/^[!-~]+$/.test(token)) throw new LockOptionError('token', typeof token, 'must contain only printable ASCII, without spaces')
  return token
}

function checkHosts(hosts: unknown): string[] {
  if (!Array.isArray(hosts)) throw new LockOptionError('hosts', hosts, 'must be an array of hostnames')
  return Array.from(hosts, (host: unknown) => {
    const name = typeof host === 'string' && /^[^\s/:]+$|^\[?[\da-f:.]+\]?$/i.test(host) ? normalizeHostname(host) : ''
    if (name !== '') return name
    throw new LockOptionError('hosts', host, 'must contain only hostnames, such as locks.example.com, without a port or path')
  })
}
