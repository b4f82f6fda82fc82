/**
 * Asks whether a connection leads to a single server. A sharding proxy sends a script call to the server of its first key, so the other
 * locks of that call would be kept where nobody looks for them. A proxy can answer HELLO and INFO as it likes, but it has no server for a
 * script without keys: twemproxy closes the connection, and Envoy replies with an error. Running such a script is therefore evidence.
 */

import { ClientError, type NodeCommand } from '../clients/client.js'
import { isEvalDenied } from '../clients/shared/call-id.js'
import { isLoginError } from '../clients/shared/library-errors.js'
import { toStoreFailure } from './replies.js'

/** No other command has this reply, so it needs no call ID. */
const EVIDENCE = 'halocksmith: a script without keys has run'

/** It writes nothing. It must have no argument either, because Envoy would take that for a key. */
const SINGLE_SERVER_QUERY: readonly string[] = ['EVAL', `return '${EVIDENCE}'`, '0']

/** Resolves to true for a single server, to false if the script was refused, and to undefined if there was no answer. Never rejects. */
export async function checkSingleServer(send: NodeCommand): Promise<boolean | undefined> {
  try {
    return (await send(SINGLE_SERVER_QUERY)) === EVIDENCE ? true : undefined
  } catch (error) {
    if (!(error instanceof ClientError) || error.code !== 'REPLY') return undefined
    // Only a server checks its ACL, so the script has reached one.
    if (error.replyCode === 'NOPERM' && isEvalDenied(error)) return true
    const isTransient = toStoreFailure(error).kind === 'unreachable' || isLoginError(error)
    return isTransient ? undefined : false
  }
}
