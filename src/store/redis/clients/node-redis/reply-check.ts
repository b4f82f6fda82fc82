/**
 * Checks that a client of node-redis 5 that has reconnected still matches replies to their commands.
 *
 * If version 5 loses its connection just before it writes a command, it waits for that command's reply on the next connection. From then on,
 * each command receives the reply to a later one, so a request for a busy lock could receive the grant of a free one. A script's reply
 * therefore counts only on the connection for which it was sent. Until a new connection has passed the check, each call is also followed by
 * a script that returns a unique value.
 */

import { randomUUID } from 'node:crypto'
import { withNativeTimers } from '../../../../util/time/with-native-timers.js'
import { ClientError, type NodeCommand } from '../client.js'
import { isCommandDenied, toClientError } from '../shared/library-errors.js'
import { sendOnOneConnection } from '../shared/one-connection.js'
import { COMMAND_OPTIONS, getEmitter, type NodeRedisClient } from './transport.js'

const ECHO_SCRIPT = 'return ARGV[1]'
const FIRST_EPOCH = 1

/** For each client that has reconnected, the `socketEpoch` of the last connection that has passed the check. */
const checkedEpochs = new WeakMap<NodeRedisClient, number | undefined>()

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
  // Versions 4 and 6 do not have the fault. Version 6 writes such a command on the next connection, and receives the right reply.
  const isVersion5 = client.destroy !== undefined && client.xNack === undefined
  if (!isScriptWithKeys || !isVersion5) return view.sendCommand(args, COMMAND_OPTIONS)

  const epoch = client.socketEpoch
  // A reply must not arrive on a later connection. The epoch cannot tell, because it changes only after the handshake.
  const send: NodeCommand = (sent) => sendOnOneConnection(getEmitter(client), 'connect', () => view.sendCommand(sent, COMMAND_OPTIONS))
  const reply = send(args)
  // Version 5.0 has no epoch, so each of its calls is checked.
  const isChecked = epoch !== undefined && (epoch === FIRST_EPOCH || epoch === checkedEpochs.get(client))
  if (isChecked) return reply

  // Upper case, because some servers convert the name of an unknown command to that.
  const value = `HALOCKSMITH-CHECK-${randomUUID().toUpperCase()}`
  const keys = isClusterNode ? ['0'] : ['1', key]
  const echo = send(['EVAL', ECHO_SCRIPT, ...keys, value])
  return Promise.allSettled([reply, echo]).then(async ([replied, echoed]) => {
    if (echoed.status === 'fulfilled') {
      if (echoed.value !== value) throw shiftedRepliesError()
    } else {
      const echoError = toClientError(echoed.reason)
      // For example, a server that is loading its data rejects both.
      const haveFailedAlike = replied.status === 'rejected' && toClientError(replied.reason).replyCode === echoError.replyCode
      if (haveFailedAlike) return reply
      if (!isCommandDenied(echoError)) throw uncheckedReplyError(echoError)
      await checkWithoutEval(send, value)
    }
    checkedEpochs.set(client, epoch)
    return reply
  })
}

/**
 * Checks a connection whose user may call cached scripts, but not EVAL. Sends the value as an unknown command, which needs no permission,
 * and whose error reply quotes it. This is not the usual check, because some proxies disconnect on an unknown command.
 */
async function checkWithoutEval(send: NodeCommand, value: string): Promise<void> {
  const error = await withNativeTimers(() => send([value])).then(() => undefined, toClientError)
  if (error === undefined) throw shiftedRepliesError()
  if (!error.message.includes(value)) throw uncheckedReplyError(error)
}

function shiftedRepliesError(): ClientError {
  const remedy = 'Create a new client, and update node-redis to the latest version 6'
  return new ClientError('CONNECTION', `since it has reconnected, the client returns the replies to other commands. ${remedy}`)
}

function uncheckedReplyError(checkError: ClientError): ClientError {
  return new ClientError('CONNECTION', `the reply could not be checked: ${checkError.message}`)
}
