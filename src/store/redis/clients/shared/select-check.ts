/**
 * Some versions of Envoy confirm each SELECT, and select nothing. The script selects its database itself, so the locks would be in another
 * one than the listings, and than those of version 3.
 */

import { ClientError, type NodeCommand } from '../client.js'
import { toClientError } from './library-errors.js'

/** No server has this database. */
const IMPOSSIBLE_DATABASE = '2147483647'
const IGNORED = 'the server or its proxy ignores SELECT, and uses database 0. Remove the database number from the URL or the client'

/** Call it with each SELECT. It does not change the database. @throws {ClientError} if the connection accepts any number */
export function assertSelectWorks(send: NodeCommand): Promise<void> {
  return send(['SELECT', IMPOSSIBLE_DATABASE]).then(
    () => Promise.reject(new ClientError('REPLY', IGNORED, 'ERR')),
    (error) => {
      // A connection that was lost during the check must not count as open.
      if (toClientError(error).code !== 'REPLY') throw error
    },
  )
}
