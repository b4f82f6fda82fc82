/**
 * Calls a fenced script so that its reply is known to be ours, and so that the application's own script never runs twice.
 * `store/redis/clients/shared/call-id.ts` explains call IDs and order checks.
 */

import { createHash } from 'node:crypto'
import type { ClientError } from '../store/redis/clients/index.js'
import {
  checkReplyOrder,
  checkReplyOrderWithoutEval,
  createCallId,
  ForeignReplyError,
  isEvalDenied,
  rethrowIfForeign,
} from '../store/redis/clients/shared/call-id.js'
import type { FencedScript } from './script.js'

export interface FencedScriptCallOptions {
  /** The application's client. */
  readonly client: object
  readonly script: FencedScript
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

/** Smaller than any fence, so a script that is called with it returns before its first write. */
const REJECTED_TOKEN = '-1'

/**
 * Matches the error of hosted servers that do not support `EVALSHA`. An error from the application's script may also contain that word, but
 * is excluded by its `user_script:` marker.
 */
const NO_EVALSHA = /^ERR (?!.*\buser_script:).*\bevalsha\b/i

/** The clients whose user may not call `EVAL`. */
const clientsWithoutEval = new WeakSet<object>()

export class FencedScriptCall {
  private readonly keyArgs: readonly string[]

  constructor(private readonly options: FencedScriptCallOptions) {
    this.keyArgs = [String(options.keys.length), ...options.keys]
  }

  /** Rejects with a `ClientError`. */
  async run(): Promise<FenceResult> {
    const { client } = this.options
    if (clientsWithoutEval.has(client)) {
      const result = await this.runWithoutId()
      if (result !== undefined) return result
      // The permission may have been granted since. If not, the denial is the error that helps.
      clientsWithoutEval.delete(client)
      return this.runWithId()
    }

    try {
      return await this.runWithId()
    } catch (error) {
      if (!isEvalDenied(error)) throw error
      clientsWithoutEval.add(client)
      const result = await this.runWithoutId()
      if (result === undefined) throw error
      return result
    }
  }

  private async runWithId(): Promise<FenceResult> {
    const id = createCallId()
    const reply = await this.sendWithId(id).catch((error) => this.checkError(error))
    if (!Array.isArray(reply) || reply[0] !== id) throw new ForeignReplyError()
    return [reply[1], reply[2]]
  }

  private async sendWithId(id: string): Promise<unknown> {
    const { script, token, args, isIdempotent, send } = this.options
    const callArgs = [...this.keyArgs, String(token), ...args, id]
    // NOSCRIPT may be the reply to another command, so a script that must not run twice is always sent with its source.
    if (isIdempotent) {
      try {
        return await send(['EVALSHA', sha1(script.withId), ...callArgs])
      } catch (error) {
        if (!needsSource(error as ClientError)) throw error
      }
    }

    const [, reply] = await Promise.all([this.cacheScriptWithoutId(), send(['EVAL', script.withId, ...callArgs], !isIdempotent)])
    return reply
  }

  /** Caches the script on which the processes of a user without `EVAL` rely. It writes nothing, and a failure does not concern the caller. */
  private async cacheScriptWithoutId(): Promise<void> {
    const { script, isIdempotent, send } = this.options
    const callArgs = [...this.keyArgs, REJECTED_TOKEN]
    // An idempotent call gets here only if the server has lost its cache.
    const isMissing = isIdempotent || (await send(['EVALSHA', sha1(script.withoutId), ...callArgs]).then(() => false, isScriptMissing))
    if (isMissing) await send(['EVAL', script.withoutId, ...callArgs]).catch(() => {})
  }

  /** Rethrows the error of a call. An error reply has no ID, so it is followed by an order check first. */
  private async checkError(error: ClientError): Promise<never> {
    const { send, checkKey, isIdempotent } = this.options
    if (error.code !== 'REPLY' || isEvalDenied(error)) throw error

    const check = checkReplyOrder(send, checkKey)
    // After TRYAGAIN the call is repeated, so a check that fails for any reason prevents that.
    const mustPass = error.replyCode === 'TRYAGAIN' && !isIdempotent
    await (mustPass ? check : check.catch(rethrowIfForeign))
    throw error
  }

  /** Calls the script that any version may have cached, with an order check behind it. Resolves to undefined if it is not cached. */
  private async runWithoutId(): Promise<FenceResult | undefined> {
    const { script, token, args, isIdempotent, send } = this.options
    const called = send(['EVALSHA', sha1(script.withoutId), ...this.keyArgs, String(token), ...args], !isIdempotent)
    // The check must pass even after an error reply, which may cause a repetition.
    const [[replied]] = await Promise.all([Promise.allSettled([called]), checkReplyOrderWithoutEval(send)])
    if (replied.status === 'rejected') {
      if (isScriptMissing(replied.reason)) return undefined
      throw replied.reason
    }

    if (!Array.isArray(replied.value)) throw new ForeignReplyError()
    return [replied.value[0], replied.value[1]]
  }
}

function sha1(source: string): string {
  return createHash('sha1').update(source).digest('hex')
}

function isScriptMissing(error: ClientError): boolean {
  return error.replyCode === 'NOSCRIPT'
}

function needsSource(error: ClientError): boolean {
  return isScriptMissing(error) || NO_EVALSHA.test(error.message)
}
