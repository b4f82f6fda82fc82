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

/** The pipeline that owns the caller. It gets a reply or an error for each batch, unless the client never answers. */
export interface ScriptCallerHost {
  /** False once the batch has failed, for example because it has timed out. */
  isInFlight(batch: ScriptBatch): boolean
  /** @param ackedReplicas the reply to WAIT, if one was sent */
  onReply(batch: ScriptBatch, reply: unknown, ackedReplicas: number | undefined): void
  onError(batch: ScriptBatch, error: unknown): void
  onScriptMissing(): void
}

/** Whether a call failed because the server restarted or its script cache was flushed. */
function isScriptMissing([command]: readonly string[], error: unknown): boolean {
  return command === 'EVALSHA' && error instanceof ClientError && error.replyCode === 'NOSCRIPT'
}

export class ScriptCaller {
  /** Whether the application may use the connection too. */
  readonly isShared: boolean
  private isEvalDenied = false
  /** The latest batch that has included the source to avoid NOSCRIPT. */
  private sourceBatch: ScriptBatch | undefined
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

  /** @param sharedWait the reply to a WAIT that is about to follow this call. Default: the batch gets its own, if it needs one */
  call(batch: ScriptBatch, sharedWait?: Promise<number>): void {
    const args = buildScriptCommand(batch.operations, this.script, batch.quirks, batch.callId)
    if (!this.shouldAvoidNoScript(batch)) return this.execute(batch, args, batch.replicaAck, sharedWait)
    this.sourceBatch = batch
    this.execute(batch, this.withSource(args), batch.replicaAck, sharedWait)
  }

  /** Sends several calls and then one WAIT, which covers all earlier writes of its connection. A call that is repeated gets its own. */
  callWithOneWait(batches: readonly ScriptBatch[], replicaAck: ReplicaAck): void {
    let resolveWait: (acked: Promise<number>) => void = () => {}
    const sharedWait = new Promise<number>((resolve) => {
      resolveWait = resolve
    })
    for (const batch of batches) this.call(batch, sharedWait)
    resolveWait(withNativeTimers(() => this.waitForReplicas(batches[0] as ScriptBatch, replicaAck)))
  }

  /** Called when a batch has been answered or has failed. */
  onSettled(batch: ScriptBatch): void {
    if (batch === this.sourceBatch) this.sourceBatch = undefined
  }

  /** Sends an order check on the connection of a batch. */
  checkOrder(batch: ScriptBatch): Promise<void> {
    const key = getRoutingKey(batch)
    const send = (args: readonly string[]) => withNativeTimers(() => this.client.command(args, key))
    return checkReplyOrder(send, this.client.isCluster === true ? undefined : key)
  }

  /** Whether NOSCRIPT is not enough to send a batch again: it may be the reply to another command, so the batch may have run. */
  private distrustsNoScript({ operations }: ScriptBatch): boolean {
    return this.isShared && operations.some(mustNotRepeat)
  }

  /** A call with the source gets no NOSCRIPT. Only one is in flight, because a burst of them would delay the renewals for seconds. */
  private shouldAvoidNoScript(batch: ScriptBatch): boolean {
    if (!this.distrustsNoScript(batch) || this.isEvalDenied) return false
    return this.sourceBatch === undefined
  }

  private execute(batch: ScriptBatch, args: readonly string[], replicaAck = batch.replicaAck, sharedWait?: Promise<number>): void {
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

    const [called, acked] = withNativeTimers(() => [call(), sharedWait ?? this.waitForReplicas(batch, replicaAck)] as const)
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
    if (isScriptMissing(args, error)) return this.onScriptMissing(batch, args, replicaAck)

    // A user without EVAL relies on the script that another user has cached.
    const canUseHash = batch === this.sourceBatch && !batch.quirks.sendFullScript && !batch.isScriptRetried
    if (!canUseHash || args[0] !== 'EVAL' || !isEvalDenied(error)) return this.host.onError(batch, error)
    this.isEvalDenied = true
    this.execute(batch, ['EVALSHA', this.script.sha1, ...args.slice(2)])
  }

  private onScriptMissing(batch: ScriptBatch, args: readonly string[], replicaAck?: ReplicaAck): void {
    this.host.onScriptMissing()
    if (!this.distrustsNoScript(batch)) return this.retry(batch, args, replicaAck)
    this.checkOrder(batch).then(
      // A batch that has failed meanwhile may have lost its connection, so the check may have passed on another.
      () => this.host.isInFlight(batch) && this.retry(batch, args, replicaAck),
      (checkError) => this.host.onError(batch, checkError),
    )
  }

  private retry(batch: ScriptBatch, args: readonly string[], replicaAck?: ReplicaAck): void {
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
