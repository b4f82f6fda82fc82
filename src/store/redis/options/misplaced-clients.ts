/** Detects clients and stores that were passed as the `redis` option, or as one of its properties. */

import { LockOptionError } from '../../../errors.js'
import {
  type ClientDetector,
  checkInstance,
  classify,
  copyInheritedOptions,
  type Options,
  rejectAmbiguousGetters,
} from '../../misplaced-options.js'

/** Connection options of the client libraries. */
const CONNECTION_OPTIONS = [
  ...['url', 'host', 'port', 'path', 'socket', 'family', 'connectTimeout', 'tls', 'ssl', 'user', 'username', 'password', 'auth_pass'],
  ...['db', 'database', 'credentialsProvider', 'name', 'connectionName', 'clientInfoTag', 'disableClientInfo', 'RESP', 'readonly'],
  ...['pingInterval', 'commandsQueueMaxLength', 'disableOfflineQueue', 'commandOptions', 'clientSideCache', 'maintNotifications'],
]
/** Those that select the locks. A `url` is always read. */
const LOCATION_OPTIONS = ['host', 'port', 'path', 'socket', 'db', 'database']
const ADDRESS_PARTS = ['host', 'port', 'path']

/**
 * Validates the `redis` option. Inherited getters count as options too.
 *
 * @throws {LockOptionError} if it is not an object with connection options, or one of them is a client or a store
 */
export function checkConnectionOptions(redis: object, isServerNamed: boolean, detectClient: ClientDetector): Options {
  const options = checkInstance('redis', redis, CONNECTION_OPTIONS)
  for (const [name, value] of Object.entries(options)) {
    const kind = classify(value, detectClient)
    if (kind === undefined) continue
    const reason = typeof kind === 'string' ? `is a ${kind}: use the top-level ${kind} option` : kind.reason
    throw new LockOptionError(`redis.${name}`, value, reason)
  }
  return copyConnectionOptions(options, isServerNamed)
}

/** @param isServerNamed whether another option specifies the server */
export function copyConnectionOptions(options: Options, isServerNamed = false): Options {
  // A configuration object may offer both a whole address and its parts. The address then wins.
  const hasAddress = isServerNamed || (Object.hasOwn(options, 'url') && options.url !== undefined)
  const isUsed = (name: string) => !hasAddress || !ADDRESS_PARTS.includes(name)

  rejectAmbiguousGetters(options, LOCATION_OPTIONS.filter(isUsed), isServerNamed)
  return copyInheritedOptions(options, CONNECTION_OPTIONS.filter(isUsed))
}
