/** Parses one entry of the `nodes` or `sentinels` option, in any of its forms. */

import { checkInteger, checkObject } from '../../../../checks.js'
import { LockOptionError, REDACTED } from '../../../../errors.js'
import { copyInheritedOptions, isUrl } from '../../../misplaced-options.js'
import { parseConnectionOptions } from './connection-options.js'
import { parseConnectionString } from './connection-string.js'
import { EMPTY_VALUE_REASON, mergeSettings, type ServerSettings } from './server-settings.js'

/** String options of the client that cannot be a misnamed address. */
const NON_ADDRESS_OPTIONS = new Set(['name', 'keyPrefix', 'clientInfoTag', 'maintNotifications', 'maintEndpointType'])

/** The error reason when two options specify the address of one server. */
export const CONFLICTING_ADDRESS_REASON = "can't be given together with another address: choose one"

/** Parses an entry. A string may list several nodes. @param previous the settings of the preceding string in the list, which it inherits */
export function parseNode(entry: unknown, previous: ServerSettings): ServerSettings[] {
  if (isUrl(entry)) return parseUrlOption(entry)
  const node = typeof entry === 'object' && entry !== null ? copyInheritedOptions(entry as Record<string, unknown>) : entry
  if (typeof node === 'string') return parseConnectionString(node, 'node', previous)
  if (typeof node === 'number') return [{ port: checkInteger('port', node, 1, 65_535) }]
  if (node === undefined || node === null) throw new LockOptionError('node', node, EMPTY_VALUE_REASON)
  checkObject('node', node)
  const settings = parseConnectionOptions(node)
  if (node.url !== undefined) {
    if ((settings.host ?? settings.port ?? settings.path) !== undefined)
      throw new LockOptionError('url', REDACTED, CONFLICTING_ADDRESS_REASON)
    return parseUrlOption(node.url).map((address) => mergeWithAddress(settings, address))
  }
  rejectUnsetHost(node, settings)
  if ((settings.host ?? settings.port ?? settings.path) === undefined) {
    throw new LockOptionError('node', node, 'must have a host: perhaps an environment variable is not set')
  }
  const misnamedHost = Object.keys(settings.client ?? {}).find(
    (name) => typeof settings.client?.[name] === 'string' && !NON_ADDRESS_OPTIONS.has(name),
  )
  if (settings.host === undefined && settings.path === undefined && misnamedHost !== undefined) {
    throw new LockOptionError('node', node, `must have a host, and ${misnamedHost} is no name of it`)
  }
  return [settings]
}

/** Parses the value of a `url` option. */
export function parseUrlOption(url: unknown): ServerSettings[] {
  if (typeof url === 'string') return parseConnectionString(url, 'url')
  if (isUrl(url)) return parseConnectionString(url.href, 'url')
  throw new LockOptionError('url', url, url === null ? EMPTY_VALUE_REASON : 'must be a text such as redis://user:password@host:6379/0')
}

/**
 * Merges connection options with a parsed address. The address takes precedence, as in node-redis.
 *
 * @throws LockOptionError if one enables TLS and the other disables it
 */
export function mergeWithAddress(options: ServerSettings, address: ServerSettings): ServerSettings {
  if (options.tls !== undefined && address.tls !== undefined && options.tls !== address.tls) {
    const reason = address.tls ? 'with TLS' : 'without TLS: rediss:// is with it'
    throw new LockOptionError('tls', options.tls, `contradicts the address, which is ${reason}`)
  }
  if (address.username === undefined && address.password === undefined) return mergeSettings(options, address)
  // Drop the provider, which would override the credentials in the address.
  const { credentialsProvider: _, ...client } = options.client ?? {}
  return mergeSettings({ ...options, client }, address)
}

/** Rejects a `host` option that is present but undefined. It most likely comes from an unset variable, and does not mean localhost. */
export function rejectUnsetHost(options: Readonly<Record<string, unknown>>, { host, path }: ServerSettings): void {
  if (host !== undefined || path !== undefined) return
  for (const name of ['host', 'hostname']) {
    if (name in options) throw new LockOptionError('node.host', options[name], `${EMPTY_VALUE_REASON}; this machine is 127.0.0.1`)
  }
}
