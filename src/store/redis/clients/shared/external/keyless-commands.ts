/**
 * Keeps commands without a key off the application's connection if they would close it. twemproxy does that, the application's commands in
 * flight are lost with it, and ioredis would send ours again on every new connection.
 *
 * Most clients begin each connection with such a command, so a working client is proof enough. For the others, one is tried on a connection
 * of our own.
 */

import { waitAtMost } from '../../../../../util/async/timeout.js'
import type { Clock } from '../../../../../util/time/clock.js'
import { ClientError, type NodeCommand, replyError } from '../../client.js'
import type { RedisConnection } from '../connection/redis-connection.js'
import type { Transport } from '../connection/transport.js'
import { isConnectionError } from '../library-errors.js'

/** What happens to a command without a key. It is `unknown` if no connection could be opened to try one. */
export type KeylessOutcome = 'answered' | 'closed' | 'unknown'

export interface KeylessCommandsOptions {
  /** Whether the library's handshake includes a command without a key. */
  hasKeylessHandshake(): boolean
  /** Creates a connection with the options of the application's. */
  createConnection(): RedisConnection<Transport>
  readonly clock: Clock
}

const TRIAL_COMMAND = ['EVAL', 'return 1', '0']
/** A command that waits for the trial must still have time for its own reply. */
const TRIAL_TIMEOUT_MS = 1_500

/** The commands that the store sends with a key. */
const KEYED_COMMANDS = new Set(['EVALSHA', 'EVAL', 'TYPE'])
/** The commands that serve a call of the application. If their outcome is unknown, they are sent, because the call has no alternative. */
const REQUESTED_COMMANDS = new Set(['SCAN', 'WAIT'])

export class KeylessCommands {
  /** The result of the trial for the current connection. */
  private outcome: KeylessOutcome | undefined
  private trial: Promise<KeylessOutcome> | undefined
  private connection: RedisConnection<Transport> | undefined
  /** Whether a trial for the current connection has ended without a result. */
  private hasFailed = false
  private isClosed = false

  constructor(private readonly options: KeylessCommandsOptions) {}

  /** The outcome, if it is known without a trial. */
  get knownOutcome(): KeylessOutcome | undefined {
    return this.outcome ?? (this.options.hasKeylessHandshake() ? 'answered' : undefined)
  }

  /** Resolves to the outcome, after a trial if necessary. Concurrent calls share one. Never rejects. */
  async getOutcome(): Promise<KeylessOutcome> {
    return this.knownOutcome ?? (this.trial ??= this.runTrialWithTimeout())
  }

  /** Calls `send` for a command of the store, unless the command could close the connection. */
  async sendIfHarmless(args: readonly string[], send: NodeCommand): Promise<unknown> {
    const [name = ''] = args
    // Each WAIT, and each page of a listing, would otherwise wait for another trial. That one serves later commands.
    if (this.hasFailed) void this.getOutcome()
    const outcome = this.knownOutcome ?? (this.hasFailed ? 'unknown' : await this.getOutcome())
    if (outcome === 'closed') {
      throw replyError(`ERR unknown command '${name}': the proxy closes the connection on commands without a key`)
    }
    if (outcome === 'unknown' && !REQUESTED_COMMANDS.has(name)) {
      throw new ClientError('CONNECTION', `${name} was not sent, because no connection could be opened to try it`)
    }
    return send(args)
  }

  /** The application's next connection may lead elsewhere. */
  onConnectionLost(): void {
    this.outcome = undefined
    this.hasFailed = false
  }

  close(): void {
    this.isClosed = true
    this.connection?.close()
  }

  private async runTrialWithTimeout(): Promise<KeylessOutcome> {
    const attempt = { outcome: 'unknown' as KeylessOutcome, isOver: false }
    const trial = this.runTrial(() => attempt.isOver).then((outcome) => (attempt.outcome = outcome))
    await waitAtMost(TRIAL_TIMEOUT_MS, this.options.clock, trial)
    attempt.isOver = true
    this.connection?.close()
    this.trial = undefined
    this.hasFailed = attempt.outcome === 'unknown'
    // An unknown outcome is not kept, so that the next command tries again.
    if (attempt.outcome !== 'unknown') this.outcome = attempt.outcome
    return attempt.outcome
  }

  /** Rejects if a connection cannot be opened. */
  private async runTrial(isOver: () => boolean): Promise<KeylessOutcome> {
    if (await isAnswered(await this.openConnection(isOver), TRIAL_COMMAND)) return 'answered'

    // The connection may have been lost by chance. The second one must first survive a command that such a proxy accepts.
    const second = await this.openConnection(isOver)
    if (!(await isAnswered(second, ['PING']))) return 'unknown'
    return (await isAnswered(second, TRIAL_COMMAND)) ? 'answered' : 'closed'
  }

  private async openConnection(isOver: () => boolean): Promise<RedisConnection<Transport>> {
    if (this.isClosed || isOver()) throw new ClientError('CLOSED', 'the trial has ended')
    this.connection?.close()
    const connection = this.options.createConnection()
    this.connection = connection
    await connection.whenOpen()
    return connection
  }
}

/** Whether one of the store's commands has no key. */
export function isKeyless([name = '', , keyCount]: readonly string[]): boolean {
  return !KEYED_COMMANDS.has(name) || keyCount === '0'
}

/**
 * An error reply is an answer too. The command bypasses the connection's watchdog, which would close the connection to a server that has
 * paused its writes, just as the proxy does.
 */
async function isAnswered(connection: RedisConnection<Transport>, args: readonly string[]): Promise<boolean> {
  const transport = await connection.whenOpen()
  try {
    await transport.send(args)
    return true
  } catch (error) {
    const clientError = connection.translateError(error)
    if (clientError.code === 'CLOSED') throw clientError
    return !isConnectionError(clientError)
  }
}
