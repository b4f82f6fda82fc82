/** Reads one entry of a list of nodes, in any of its forms. */

import { checkInteger, checkObject } from '../../../../checks.js'
import { LockOptionError, REDACTED } from '../../../../errors.js'
import { copyInheritedOptions, isUrl } from '../../../misplaced-options.js'
import { parseConnectionOptions } from './connection-options.js'
import { parseConnectionString } from './connection-string.js'
import { EMPTY_VALUE_REASON, mergeSettings, type ServerSettings } from './server-settings.js'

/** Options of the client that are texts, but can't be meant as an address. */
const OTHER_TEXTS = new Set(['name', 'keyPrefix', 'clientInfoTag', 'maintNotifications', 'maintEndpointType'])

/** For errors about two addresses for one server. */
export const CONFLICTING_ADDRESS_REASON = "can't be given together with another address: choose one"

/** Reads an entry. A text may name several nodes. @param before the settings of the text before it in the list, which also count here */
export function parseNode(given: unknown, before: ServerSettings): ServerSettings[] {
  if (isUrl(given)) return parseUrlOption(given)
  const node = typeof given === 'object' && given !== null ? copyInheritedOptions(given as Record<string, unknown>) : given
  if (typeof node === 'string') return parseConnectionString(node, 'node', before)
  if (typeof node === 'number') return [{ port: checkInteger('port', node, 1, 65_535) }]
  if (node === undefined || node === null) throw new LockOptionError('node', node, EMPTY_VALUE_REASON)
  checkObject('node', node)
  const own = parseConnectionOptions(node)
  if (node.url !== undefined) {
    if ((own.host ?? own.port ?? own.path) !== undefined) throw new LockOptionError('url', REDACTED, CONFLICTING_ADDRESS_REASON)
    return parseUrlOption(node.url).map((text) => mergeWithAddress(own, text))
  }
  rejectUnsetHost(node, own)
  if ((own.host ?? own.port ?? own.path) === undefined) {
    throw new LockOptionError('node', node, 'must have a host: perhaps an environment variable is not set')
  }
  const lost = Object.keys(own.client ?? {}).find((name) => typeof own.client?.[name] === 'string' && !OTHER_TEXTS.has(name))
  if (own.host === undefined && own.path === undefined && lost !== undefined) {
    throw new LockOptionError('node', node, `must have a host, and ${lost} is no name of it`)
  }
  return [own]
}

/** Reads the value of an option `url`. */
export function parseUrlOption(url: unknown): ServerSettings[] {
  if (typeof url === 'string') return parseConnectionString(url, 'url')
  if (isUrl(url)) return parseConnectionString(url.href, 'url')
  throw new LockOptionError('url', url, url === null ? EMPTY_VALUE_REASON : 'must be a text such as redis://user:password@host:6379/0')
}

/**
 * Combines options with an address. The address takes precedence, as in node-redis.
 *
 * @throws LockOptionError one says that TLS is on, and the other that it is off
 */
export function mergeWithAddress(options: ServerSettings, text: ServerSettings): ServerSettings {
  if (options.tls !== undefined && text.tls !== undefined && options.tls !== text.tls) {
    const reason = text.tls ? 'with TLS' : 'without TLS: rediss:// is with it'
    throw new LockOptionError('tls', options.tls, `contradicts the address, which is ${reason}`)
  }
  if (text.username === undefined && text.password === undefined) return mergeSettings(options, text)
  // The provider would take precedence over the login in the address.
  const { credentialsProvider: _, ...client } = options.client ?? {}
  return mergeSettings({ ...options, client }, text)
}

/** Refuses an option `host` whose value is undefined. It most likely comes from a variable that is not set, and does not mean this machine. */
export function rejectUnsetHost(options: Readonly<Record<string, unknown>>, { host, path }: ServerSettings): void {
  if (host !== undefined || path !== undefined) return
  for (const name of ['host', 'hostname']) {
    if (name in options) throw new LockOptionError('node.host', options[name], `${EMPTY_VALUE_REASON}; this machine is 127.0.0.1`)
  }
}
