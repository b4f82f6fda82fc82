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
  rejectAmbiguousGetters(options, LOCATION_OPTIONS, isServerNamed)
  return copyInheritedOptions(options, CONNECTION_OPTIONS)
}
