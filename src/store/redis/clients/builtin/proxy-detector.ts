/**
 * Detects proxies, such as twemproxy, that close the connection on any unknown command, including the initial HELLO. Such a proxy looks
 * like a server that expects TLS, or like a different service. It does forward scripts, however, and locks need nothing else.
 */

import { type ClientError, replyError } from '../client.js'
import type { BuiltinTransport } from './transport.js'

const CLOSED_BY_PEER = /closed unexpectedly|ECONNRESET|EPIPE/
/** The commands that the store sends and that such a proxy forwards. */
const FORWARDED_COMMANDS = new Set(['EVALSHA', 'EVAL', 'TYPE'])

export class ProxyDetector {
  /**
   * - `unknown`: there is no sign of a proxy.
   * - `suspected`: the connection was closed on HELLO. Another command is tried next.
   * - `responded`: the other command got a reply, so HELLO is retried. A server that was merely starting up accepts it now.
   * - `detected`: the connection was closed on HELLO again, so this is such a proxy.
   */
  private state: 'unknown' | 'suspected' | 'responded' | 'detected' = 'unknown'

  get isDetected(): boolean {
    return this.state === 'detected'
  }

  /** Whether the handshake should be limited to authentication. */
  get isSuspected(): boolean {
    return this.state !== 'unknown'
  }

  /** Records a failed connection attempt. Returns whether to retry immediately. */
  recordConnectFailure({ code, message }: ClientError): boolean {
    const wasClosedByPeer = code === 'CONNECTION' && CLOSED_BY_PEER.test(message)
    if (wasClosedByPeer && this.state === 'unknown') this.state = 'suspected'
    else if (wasClosedByPeer && this.state === 'responded') this.state = 'detected'
    else this.state = 'unknown'
    return this.isSuspected
  }

  /** Tests a suspected proxy, on a connection that is discarded afterward. */
  async probe(transport: BuiltinTransport): Promise<void> {
    if (this.state !== 'suspected') return
    await waitForReply(transport, ['GET', 'halocksmith'])
    this.state = 'responded'
    await waitForReply(transport, ['HELLO', '3'])
    throw new Error('the server has just started responding')
  }

  /** Returns an error if the proxy would close the connection on this command, or undefined if the command can be sent. */
  getUnsupportedCommandError(command: string | undefined): ClientError | undefined {
    if (!this.isDetected || FORWARDED_COMMANDS.has(command ?? '')) return undefined
    return replyError(`ERR unknown command '${command}': the proxy closes the connection on unsupported commands such as HELLO`)
  }
}

/** Waits for a reply, which may be an error reply. */
async function waitForReply(transport: BuiltinTransport, args: readonly string[]): Promise<void> {
  await transport.send(args).catch((error: ClientError) => {
    if (error.code !== 'REPLY') throw error
  })
}
