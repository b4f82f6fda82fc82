/**
 * Recognizes proxies that end the connection at each unknown command, as twemproxy does. HELLO, the first command of a connection, is one
 * of them. So such a proxy looks like a server that expects TLS, or like no Redis at all. But it passes scripts on, and locks need nothing
 * else.
 */

import { type ClientError, replyError } from '../client.js'
import type { BuiltinTransport } from './transport.js'

const HUNG_UP = /closed unexpectedly|ECONNRESET|EPIPE/
/** The commands that such a proxy passes on, of those that are used here. */
const PASSED_ON = new Set(['EVALSHA', 'EVAL', 'TYPE'])

export class ProxyDetector {
  /**
   * - `unknown`: nothing is known.
   * - `looking`: the connection was ended at HELLO. Another command is tried.
   * - `answered`: the other command was answered, so HELLO is tried again. A server that was just starting accepts it now.
   * - `found`: the connection was ended at HELLO again, so it is such a proxy.
   */
  private state: 'unknown' | 'looking' | 'answered' | 'found' = 'unknown'

  get isDetected(): boolean {
    return this.state === 'found'
  }

  /** Whether a connection should begin only with a login. */
  get isSuspected(): boolean {
    return this.state !== 'unknown'
  }

  /** To be called when an attempt to connect has failed. True: try again at once. */
  recordConnectFailure({ code, message }: ClientError): boolean {
    const isHungUp = code === 'CONNECTION' && HUNG_UP.test(message)
    if (isHungUp && this.state === 'unknown') this.state = 'looking'
    else if (isHungUp && this.state === 'answered') this.state = 'found'
    else this.state = 'unknown'
    return this.isSuspected
  }

  /** Tries these commands on a connection that is used for nothing else. */
  async probe(wire: BuiltinTransport): Promise<void> {
    if (this.state !== 'looking') return
    await answerOf(wire, ['GET', 'halocksmith'])
    this.state = 'answered'
    await answerOf(wire, ['HELLO', '3'])
    throw new Error('the server has just begun to answer')
  }

  /** The error for a command at which the proxy would end the connection. Undefined: the command can be sent. */
  getUnsupportedCommandError(command: string | undefined): ClientError | undefined {
    if (!this.isDetected || PASSED_ON.has(command ?? '')) return undefined
    return replyError(`ERR unknown command '${command}' of a proxy that ends the connection at commands like HELLO`)
  }
}

/** Waits for an answer, which may be an error reply. */
async function answerOf(wire: BuiltinTransport, args: readonly string[]): Promise<void> {
  await wire.send(args).catch((error: ClientError) => {
    if (error.code !== 'REPLY') throw error
  })
}
