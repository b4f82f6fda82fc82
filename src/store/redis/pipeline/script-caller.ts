/**
 * Runs one batch as a script call: sends it with its WAIT, and sends the script's source if the server has not cached it.
 *
 * The script's reply repeats the call ID, but an error reply and the reply to WAIT cannot. On a connection that the application uses too,
 * they may belong to another command: see `clients/shared/call-id.ts`.
 */

import { withNativeTimers } from '../../../util/time/with-native-timers.js'
import { ClientError, type RedisClient } from '../clients/client.js'
import { checkReplyOrder, ForeignReplyError, isEvalDenied, whenOrderChecked } from '../clients/shared/call-id.js'
import { mustNotRepeat } from '../protocol/operations.js'
import { isReplyTo, replyToString } from '../protocol/replies.js'
import type { LuaScript } from '../script.js'
import { MIN_WAIT_MS, type ReplicaAck } from './replica-ack-queue.js'
import { buildScriptCommand, getRoutingKey, type ScriptBatch } from './script-batch.js'

/** The pipeline that owns the caller. It gets one of these calls for each batch, unless the client never answers. */
export interface ScriptCallerHost {
  /** @param ackedReplicas the reply to WAIT, if one was sent */
  onReply(batch: ScriptBatch, reply: unknown, ackedReplicas: number | undefined): void
  onError(batch: ScriptBatch, error: unknown): void
}

/** Whether a call failed because the server restarted or its script cache was flushed. */
function isScriptMissing([command]: readonly string[], error: unknown): boolean {
  return command === 'EVALSHA' && error instanceof ClientError && error.replyCode === 'NOSCRIPT'
}

export class ScriptCaller {
  /** Whether the application may use the connection too. */
  readonly isShared: boolean
  /** The error with which the server has denied EVAL to a call that must not be repeated. */
  private evalDenial: unknown
  /** The number of the latest call, and of the latest that has included the source. */
  private callCount = 0
  private lastSourceCall = 0

  constructor(
    private readonly client: RedisClient,
    private readonly script: LuaScript,
    private readonly host: ScriptCallerHost,
  ) {
    this.isShared = client.hasDedicatedConnection !== true
  }

  call(batch: ScriptBatch): void {
    const args = buildScriptCommand(batch.operations, this.script, batch.quirks, batch.callId)
    const needsSource = this.mustNotRetry(batch) && this.evalDenial === undefined
    this.execute(batch, needsSource ? this.withSource(args) : args)
  }

  /** Sends an order check on the connection of a batch. */
  checkOrder(batch: ScriptBatch): Promise<void> {
    const key = getRoutingKey(batch)
    const send = (args: readonly string[]) => withNativeTimers(() => this.client.command(args, key))
    return checkReplyOrder(send, this.client.isCluster === true ? undefined : key)
  }

  /** Whether a batch must not be sent again after NOSCRIPT: that may be the reply to another command, so the batch may have run. */
  private mustNotRetry({ operations }: ScriptBatch): boolean {
    return this.isShared && operations.some(mustNotRepeat)
  }

  private execute(batch: ScriptBatch, args: readonly string[], replicaAck = batch.replicaAck): void {
    this.callCount += 1
    batch.callNumber = this.callCount
    if (args[0] === 'EVAL') this.lastSourceCall = this.callCount

    const key = getRoutingKey(batch)
    const call = () => this.client.command(args, key, batch.operations.some(mustNotRepeat))
    if (replicaAck === undefined) {
      // Both handlers in one `then`: an extra promise would cost as much as parsing the reply.
      withNativeTimers(call).then(
        (reply) => this.onReply(batch, reply),
        (error) => this.onError(batch, args, error),
      )
      return
    }

    const [called, acked] = withNativeTimers(() => [call(), this.waitForReplicas(batch, replicaAck)] as const)
    Promise.all([called, acked]).then(
      ([reply, ackedReplicas]) => this.onReply(batch, reply, ackedReplicas),
      (error) => {
        if (!isScriptMissing(args, error)) return this.onError(batch, args, error)
        // The WAIT runs anyway, for earlier writes. If it times out, the replicas have had their time, and the next one must not block again.
        acked.then(
          (count) => this.onError(batch, args, error, count < replicaAck.replicas ? { ...replicaAck, timeoutMs: MIN_WAIT_MS } : replicaAck),
          (waitError) => this.host.onError(batch, waitError),
        )
      },
    )
  }

  /** Resolves to the number of replicas that have acknowledged the batch. WAIT waits for the writes of its own connection. */
  private waitForReplicas(batch: ScriptBatch, { replicas, timeoutMs }: ReplicaAck): Promise<number> {
    const waited = this.client.command(['WAIT', String(replicas), String(timeoutMs)], getRoutingKey(batch))
    const checked = this.isShared ? whenOrderChecked(waited, this.checkOrder(batch)) : waited
    return checked.then((reply) => Number(replyToString(reply)))
  }

  private onReply(batch: ScriptBatch, reply: unknown, ackedReplicas?: number): void {
    if (isReplyTo(batch.callId, reply)) {
      this.host.onReply(batch, reply, ackedReplicas)
    } else {
      this.host.onError(batch, new ForeignReplyError())
    }
  }

  private onError(batch: ScriptBatch, args: readonly string[], error: unknown, replicaAck?: ReplicaAck): void {
    if (isScriptMissing(args, error)) return this.onScriptMissing(batch, args, error, replicaAck)

    // A user without EVAL relies on the script that another user has cached.
    const canUseHash = this.mustNotRetry(batch) && !batch.quirks.sendFullScript
    if (!canUseHash || args[0] !== 'EVAL' || !isEvalDenied(error)) return this.host.onError(batch, error)
    this.evalDenial = error
    this.execute(batch, ['EVALSHA', this.script.sha1, ...args.slice(2)])
  }

  private onScriptMissing(batch: ScriptBatch, args: readonly string[], error: unknown, replicaAck?: ReplicaAck): void {
    if (this.mustNotRetry(batch)) {
      // The next call tries EVAL again, in case it has been granted.
      const denial = this.evalDenial ?? error
      this.evalDenial = undefined
      return this.host.onError(batch, denial)
    }

    // Of many calls that have failed together, one sends the source, and the others follow it. One that fails again has another server.
    const isSourceAhead = this.lastSourceCall > batch.callNumber && !batch.quirks.oneNamePerCall
    const canFollow = isSourceAhead && !batch.isScriptRetried && batch.replicaAck === undefined
    batch.isScriptRetried = true
    this.execute(batch, canFollow ? args : this.withSource(args), replicaAck)
  }

  /** Converts a call to EVAL, which also caches the script. */
  private withSource(args: readonly string[]): string[] {
    return ['EVAL', this.script.source, ...args.slice(2)]
  }
}
