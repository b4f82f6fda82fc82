/** Detects clients and stores that were passed as the `redis` option, or as one of its properties. */

import { LockOptionError } from '../../../errors.js'
import { type ClientDetector, checkInstance, classify, copyInheritedOptions, type Options } from '../../misplaced-options.js'

/** Connection options of the client libraries. */
export const CONNECTION_OPTIONS = [
  ...['url', 'host', 'port', 'path', 'socket', 'family', 'connectTimeout', 'tls', 'ssl', 'user', 'username', 'password', 'auth_pass'],
  ...['db', 'database', 'credentialsProvider', 'name', 'connectionName', 'clientInfoTag', 'disableClientInfo', 'RESP', 'readonly'],
  ...['pingInterval', 'commandsQueueMaxLength', 'disableOfflineQueue', 'commandOptions', 'clientSideCache', 'maintNotifications'],
]

/**
 * Validates the `redis` option. Unless another option specifies the server, inherited getters count as options too.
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
  return isServerNamed ? options : copyInheritedOptions(options, CONNECTION_OPTIONS)
}
