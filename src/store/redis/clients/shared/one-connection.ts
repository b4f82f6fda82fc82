/** Ties a command to one connection, for client libraries that would let it wait for a reply on the next. */

import { ClientError } from '../client.js'
import { addSharedListener, type EventEmitterLike } from './external/shared-listeners.js'

/** Sends a command. If `client` emits `lossEvent` before the reply, calls `onLoss` within that event, and rejects. */
export function sendOnOneConnection(
  client: EventEmitterLike,
  lossEvent: string,
  send: () => Promise<unknown>,
  onLoss?: () => void,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const reply = send()
    const removeListener = addSharedListener(client, lossEvent, () => {
      onLoss?.()
      removeListener()
      reject(new ClientError('CONNECTION', 'the connection was lost before the reply arrived'))
    })
    reply.then(removeListener, removeListener)
    reply.then(resolve, reject)
  })
}
