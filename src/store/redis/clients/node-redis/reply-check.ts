/**
 * Checks that a node-redis client that has reconnected still matches replies to their commands.
 *
 * If version 5 loses its connection just before it writes a command, it waits for that command's reply on the next connection. From then on,
 * each command receives the reply to a later one, so a request for a busy lock could receive the grant of a free one. A script's reply
 * therefore counts only on the connection for which it was sent. Until a new connection has passed the check, each call is also followed by
 * a script that returns a unique value.
 */

import { ClientError } from '../client.js'
import { toClientError } from '../shared/library-errors.js'
import { COMMAND_OPTIONS, type NodeRedisClient } from './transport.js'

const ECHO_SCRIPT = 'return ARGV[1]'
const FIRST_EPOCH = 1

/** For each client that has reconnected, the `socketEpoch` of the last connection that has passed the check. */
const checkedEpochs = new WeakMap<NodeRedisClient, number | undefined>()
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
  const [command, , keyCount, key = ''] = args
  const isScriptWithKeys = (command === 'EVALSHA' || command === 'EVAL') && keyCount !== '0'
  // Version 4 does not have the fault.
  const isVersion4 = client.destroy === undefined
  if (!isScriptWithKeys || isVersion4) return view.sendCommand(args, COMMAND_OPTIONS)

  const reply = rejectAfterReconnect(client, view.sendCommand(args, COMMAND_OPTIONS))
  const epoch = client.socketEpoch
  // Version 5.0 has no epoch, so each of its calls is checked.
  const isChecked = epoch !== undefined && (epoch === FIRST_EPOCH || epoch === checkedEpochs.get(client))
  if (isChecked) return reply

  checkCount += 1
  const value = `check ${checkCount}`
  const keys = isClusterNode ? ['0'] : ['1', key]
  const echo = view.sendCommand(['EVAL', ECHO_SCRIPT, ...keys, value], COMMAND_OPTIONS)
  return Promise.allSettled([reply, echo]).then(([replied, echoed]) => {
    if (echoed.status === 'rejected') throw getUncheckedError(replied, toClientError(echoed.reason))
    if (echoed.value !== value) {
      const remedy = 'Create a new client, and update node-redis to the latest version 6'
      throw new ClientError('CONNECTION', `since it has reconnected, the client returns the replies to other commands. ${remedy}`)
    }
    checkedEpochs.set(client, epoch)
    return reply
  })
}

/** Rejects a reply that arrives on a later connection. That can happen during the handshake, before the epoch changes. */
function rejectAfterReconnect(client: NodeRedisClient, reply: Promise<unknown>): Promise<unknown> {
  const epoch = client.socketEpoch
  const assertSameConnection = (): void => {
    const isReconnecting = client.isOpen && !client.isReady
    if (isReconnecting || client.socketEpoch !== epoch) {
      throw new ClientError('CONNECTION', 'the connection was lost before the reply arrived')
    }
  }
  return reply.then(
    (value) => {
      assertSameConnection()
      return value
    },
    (error) => {
      if (toClientError(error).code === 'REPLY') assertSameConnection()
      throw error
    },
  )
}

/** Returns the error of a call whose check has failed. It is the call's own if both have failed alike, for example with LOADING. */
function getUncheckedError(replied: PromiseSettledResult<unknown>, checkError: ClientError): unknown {
  if (replied.status === 'rejected' && toClientError(replied.reason).replyCode === checkError.replyCode) return replied.reason
  return new ClientError('CONNECTION', `the reply could not be checked: ${checkError.message}`)
}
