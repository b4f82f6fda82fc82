/**
 * Checks that a node-redis client that has reconnected still matches replies to their commands.
 *
 * If version 5 loses its connection just before it writes a command, it waits for that command's reply on the next connection. From then on,
 * each command receives the reply to a later one, so a request for a busy lock could receive the grant of a free one. Until a new connection
 * has passed the check, each script call is therefore followed by a script that returns a unique value.
 */

import { ClientError } from '../client.js'
import { COMMAND_OPTIONS, type NodeRedisClient } from './transport.js'

const ECHO_SCRIPT = 'return ARGV[1]'
const FIRST_CONNECTION = 1

/** For each client that has reconnected, the number of the last connection that has passed the check. */
const checkedConnections = new WeakMap<NodeRedisClient, number>()
let checkCount = 0

export interface CheckedSender {
  readonly client: NodeRedisClient
  /** The view of the client that sends commands. Default: the client. */
  readonly view?: Pick<NodeRedisClient, 'sendCommand'>
  /** A node of a Cluster could redirect a check with a key. Elsewhere the check has one, because a sharding proxy requires it. */
  readonly isClusterNode?: boolean
}

/** Sends a command. If its reply may belong to another command, rejects as if the connection had been lost before the reply. */
export function sendChecked({ client, view = client, isClusterNode = false }: CheckedSender, args: readonly string[]): Promise<unknown> {
  const reply = view.sendCommand(args, COMMAND_OPTIONS)
  const connection = getConnectionNumber(client)
  if (connection === FIRST_CONNECTION || connection === checkedConnections.get(client)) return reply

  const [command, , keyCount = '0', key = ''] = args
  const isLockOperation = (command === 'EVALSHA' || command === 'EVAL') && keyCount !== '0'
  if (!isLockOperation) return reply

  checkCount += 1
  const value = `check ${checkCount}`
  const keys = isClusterNode ? ['0'] : ['1', key]
  const echo = view.sendCommand(['EVAL', ECHO_SCRIPT, ...keys, value], COMMAND_OPTIONS)
  return Promise.allSettled([reply, echo]).then(([replied, echoed]) => {
    if (echoed.status === 'rejected') {
      // For example, the server is still loading its dataset. The next call repeats the check.
      if (replied.status === 'rejected') throw replied.reason
      throw new ClientError('CONNECTION', `the reply could not be checked: ${Object(echoed.reason).message}`)
    }
    if (echoed.value !== value) {
      const remedy = 'Create a new client, and update node-redis to the latest version 6'
      throw new ClientError('CONNECTION', `since it has reconnected, the client returns the replies to other commands. ${remedy}`)
    }
    checkedConnections.set(client, connection)
    return reply
  })
}

/** Version 4 does not have the fault. Version 5.0 does not count its connections, so it gets NaN, which equals no checked number. */
function getConnectionNumber(client: NodeRedisClient): number {
  const isVersion4 = client.destroy === undefined
  return isVersion4 ? FIRST_CONNECTION : (client.socketEpoch ?? Number.NaN)
}
