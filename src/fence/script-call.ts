/**
 * Calls a fenced script so that its reply is known to be ours, and so that the application's own script never runs twice.
 * `store/redis/clients/shared/call-id.ts` explains call IDs and order checks.
 */

import { createHash } from 'node:crypto'
import type { ClientError } from '../store/redis/clients/index.js'
import { checkReplyOrder, createCallId, ForeignReplyError, rethrowIfForeign } from '../store/redis/clients/shared/call-id.js'

export interface FencedScriptCallOptions {
  /** The result of `wrapWithFence()`. */
  readonly script: string
  /** The data keys, then their fence keys. */
  readonly keys: readonly string[]
  readonly token: number
  readonly args: readonly string[]
  readonly isIdempotent: boolean
  /** Sends a command to the server of the keys. Rejects with a `ClientError`. */
  send(command: readonly string[], atMostOnce?: boolean): Promise<unknown>
  /** The key of an order check. Undefined on a Cluster. */
  readonly checkKey: string | undefined
}

/** Whether the script has run, as 1 or 0, and its reply. */
type FenceResult = readonly [isApplied: unknown, reply?: unknown]

/**
 * Matches the error of hosted servers that do not support `EVALSHA`. An error from the application's script may also contain that word, but
 * is excluded by its `user_script:` marker.
 */
const NO_EVALSHA = /^ERR (?!.*\buser_script:).*\bevalsha\b/i

export class FencedScriptCall {
  constructor(private readonly options: FencedScriptCallOptions) {}

  /** Rejects with a `ClientError`. */
  async run(): Promise<FenceResult> {
    const id = createCallId()
    const reply = await this.sendWithId(id).catch((error) => this.checkError(error))
    if (!Array.isArray(reply) || reply[0] !== id) throw new ForeignReplyError()
    return [reply[1], reply[2]]
  }

  private async sendWithId(id: string): Promise<unknown> {
    const { script, keys, token, args, isIdempotent, send } = this.options
    const callArgs = [String(keys.length), ...keys, String(token), ...args, id]
    // NOSCRIPT may be the reply to another command, so a script that must not run twice is always sent with its source.
    if (isIdempotent) {
      try {
        return await send(['EVALSHA', sha1(script), ...callArgs])
      } catch (error) {
        if (!needsSource(error as ClientError)) throw error
      }
    }

    return send(['EVAL', script, ...callArgs], !isIdempotent)
  }

  /** Rethrows the error of a call. An error reply has no ID, so it is followed by an order check first. */
  private async checkError(error: ClientError): Promise<never> {
    const { send, checkKey, isIdempotent } = this.options
    if (error.code !== 'REPLY') throw error

    const check = checkReplyOrder(send, checkKey)
    // After TRYAGAIN the call is repeated, so a check that fails for any reason prevents that.
    const mustPass = error.replyCode === 'TRYAGAIN' && !isIdempotent
    await (mustPass ? check : check.catch(rethrowIfForeign))
    throw error
  }
}

function sha1(source: string): string {
  return createHash('sha1').update(source).digest('hex')
}

function needsSource(error: ClientError): boolean {
  return error.replyCode === 'NOSCRIPT' || NO_EVALSHA.test(error.message)
}
