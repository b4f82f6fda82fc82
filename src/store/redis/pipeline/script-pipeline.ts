/**
 * Sends lock operations to Redis and delivers their replies. The operations of one event loop tick are batched into one script call, or
 * without evidence of a single server, into one for each lock. Every request gets a reply or times out.
 * Each reply includes the server's current time.
 */

import { bindOutsideContext, runOutsideContext } from '../../../util/async/context.js'
import { LinkedList } from '../../../util/collections/linked-list.js'
import { atExit } from '../../../util/process/at-exit.js'
import { KeepAlive } from '../../../util/process/keep-alive.js'
import { type Clock, missedMs, type Timer } from '../../../util/time/clock.js'
import { DRIFT } from '../../../util/time/lease-timing.js'
import { nextTick } from '../../../util/time/native-timers.js'
import { setReplyTimer } from '../../../util/time/reply-timer.js'
import { closedFailure, StoreFailure } from '../../store.js'
import type { RoutingClient } from '../clients/builtin/cluster.js'
import { ClientError } from '../clients/client.js'
import { createCallId, describeForeignReply, ForeignReplyError, rethrowIfForeign } from '../clients/shared/call-id.js'
import { isAuthError, isConnectionError, isNotPrimaryCode } from '../clients/shared/library-errors.js'
import type { Operation } from '../protocol/operations.js'
import { fastSplit, getReplyFailure, parseBatchReply, type RawReply, toStoreFailure, unexpectedReplyFailure } from '../protocol/replies.js'
import { detectQuirks, getDefaultQuirks, mergeQuirks, type ServerQuirks } from '../protocol/server-quirks.js'
import type { LuaScript } from '../script.js'
import { AdaptiveTimeout } from './adaptive-timeout.js'
import { Backlog } from './backlog.js'
import { CommandRunner } from './command-runner.js'
import { type ReplicaAck, ReplicaAckQueue } from './replica-ack-queue.js'
import {
  findBatchEnd,
  flushReleasesOnExit,
  getRoutingKey,
  groupByKey,
  hasSeveralNames,
  type ScriptBatch,
  type ScriptOperation,
  shouldRetry,
} from './script-batch.js'
import { ScriptCaller } from './script-caller.js'
import { SingleServerEvidence } from './single-server-evidence.js'

/** The maximum number of operations per script call, so that no call blocks the server for long. */
const DEFAULT_BATCH_LIMIT = 128

/** After this many consecutive operations that were alone on the connection, the next one does not wait for others to join it. */
const MIN_LONE_OPERATIONS = 16

/** The connection is replaced after this many consecutive timeouts. */
const MAX_CONSECUTIVE_TIMEOUTS = 2

/** Whether an error is an error reply that concerns one command. A missing login or permission would deny an order check too. */
function isCommandSpecific(error: unknown): boolean {
  return error instanceof ClientError && error.code === 'REPLY' && !isAuthError(error)
}

export interface ScriptPipelineHooks {
  /** Adds details that the server's error lacks to a conflict. */
  explainConflict?(key: string, conflict: StoreFailure): Promise<StoreFailure>
  /** Called for each reply that belongs to another command. The message names the cause and the remedy. */
  onForeignReply?(message: string): void
  /** Called with the stamp of the grace record, before the replies of its call are delivered. */
  onStamp?(stamp: string): void
  /** Called when the server lacks the script, before the call is repeated. */
  onScriptMissing?(): void
  /** Called with true at a request, and with false soon after the last reply. */
  onBusyChange?: ((isBusy: boolean) => void) | undefined
}

/** The safety margin of a lease covers a smaller change of the server's clock. */
const ROLLBACK_TOLERANCE_MS = 10

export class ScriptPipeline {
  /** The server time of the last reply on any connection. */
  knownServerMs = 0
  /** For the last reply on this connection: the local time of its request, and the server time that it reported. NaN before the first. */
  private lastSentAtMs = Number.NaN
  private lastServerNowMs = Number.NaN
  /** After the server's clock was set back, it shows the times up to this one for a second time. */
  private repeatedUntilMs = 0
  private readonly timeout = new AdaptiveTimeout()
  /** Incremented on each disconnect. The next connection may reach another server with another clock. */
  private connectionId = 0
  private pending: ScriptOperation[] = []
  private readonly ackQueue: ReplicaAckQueue<ScriptOperation>
  private readonly backlog: Backlog
  private readonly caller: ScriptCaller
  readonly evidence: SingleServerEvidence
  /** Oldest first. */
  private readonly inFlight = new LinkedList<ScriptBatch>()
  private isFlushScheduled = false
  private loneCount = 0
  /** When the first operation of this tick was submitted. */
  private tickStartMs = 0
  private timer: Timer | undefined
  /** Runs requests other than script operations, with the same timeout. */
  readonly commands: CommandRunner
  private readonly keepAlive: KeepAlive
  /** The number of timeouts since the last reply. */
  private consecutiveTimeouts = 0
  /** When the oldest batch last got its reply. Later requests were queued behind it, so their timeout starts no earlier. */
  private queuedUntilMs = Number.NEGATIVE_INFINITY
  private readonly isCluster: boolean
  /** The server quirks detected so far. */
  quirks: ServerQuirks
  private lastError: Error | undefined
  lastReplyAtMs: number | undefined
  private closed = false
  private readonly unwatch: () => void
  private readonly onExit = (): void => {
    const sent = [...this.inFlight].flatMap(({ operations }) => operations)
    flushReleasesOnExit(this.client, this.script, [...sent, ...this.backlog, ...this.pending], this.quirks)
  }

  constructor(
    private readonly client: RoutingClient,
    private readonly clock: Clock,
    private readonly script: LuaScript,
    private readonly batchLimit = DEFAULT_BATCH_LIMIT,
    private readonly hooks: ScriptPipelineHooks = {},
    /** The beginning of the keys that the user may access. */
    prefix = '',
  ) {
    this.keepAlive = new KeepAlive(clock, (active) => {
      client.keepProcessAlive(active)
      atExit(this.onExit, active)
      hooks.onBusyChange?.(active)
    })
    this.isCluster = client.isCluster === true
    this.quirks = { ...getDefaultQuirks(this.isCluster), oneNamePerCall: this.isCluster || client.isShardingProxy === true }
    this.ackQueue = new ReplicaAckQueue(batchLimit, this.isCluster)
    this.backlog = new Backlog(clock)
    this.evidence = new SingleServerEvidence(client, clock, prefix, () => this.onEvidenceSettled())
    this.caller = new ScriptCaller(client, script, {
      isInFlight: (batch) => this.inFlight.has(batch),
      onReply: (batch, reply, ackedReplicas) => this.deliver(batch, reply, ackedReplicas),
      onError: (batch, error) => this.onCommandError(batch, error),
      onScriptMissing: () => hooks.onScriptMissing?.(),
    })
    this.commands = new CommandRunner(client, clock, {
      getTimeoutMs: () => this.timeoutMs,
      connect: () => this.connect(),
      onInFlightChange: () => this.updateKeepAlive(),
      onFailure: (failure) => this.refreshIfNotPrimary(failure),
      onForeignReply: async () => {
        const failure = this.reportForeignReply()
        // On a Cluster, only a key tells which connection it was.
        if (!this.isCluster) await this.abandonConnection()
        return failure
      },
    })
    // An external client calls back in the async context in which the application created its connection.
    this.unwatch = client.watch(bindOutsideContext({ up: () => this.onUp(), down: (error: Error) => this.onDown(error) }))
  }

  private get timeoutMs(): number {
    // WAIT blocks all other replies on the connection.
    return this.timeout.timeoutMs + this.ackQueue.inFlightTimeoutMs
  }

  get hasAnswered(): boolean {
    return this.timeout.hasAnswered
  }

  /** Whether the operations of several locks may share a call. A node of a quorum needs its voter record in each, so it is one server. */
  private get canMixNames(): boolean {
    return !this.quirks.oneNamePerCall && (this.script.voterKey !== undefined || this.evidence.isConfirmed)
  }

  /** Whether the operations of several locks may share a WAIT, if necessary in separate calls. Not if each would include the source. */
  private get canShareWait(): boolean {
    return this.canMixNames || !(this.quirks.oneNamePerCall || this.quirks.sendFullScript)
  }

  /** Whether evidence of a single server would let the unsent operations share a call. */
  private get needsEvidence(): boolean {
    if (this.canMixNames || this.quirks.oneNamePerCall || this.batchLimit === 1) return false
    // A burst of calls with the script's source has to wait for the answer, so that should be there before the first one.
    const hasSeveralLocks = hasSeveralNames(this.pending) && hasSeveralNames(this.pending.filter(({ kind }) => kind !== 'grace'))
    return hasSeveralLocks || this.ackQueue.size > 0 || this.quirks.sendFullScript
  }

  /**
   * Sends an operation in one batch with the others of this tick, and resolves to its parsed reply. Operations that replicas must
   * acknowledge are sent in a separate call, so that they do not delay the others.
   */
  submit<T>(key: string, request: Operation<T>): Promise<T> {
    if (this.closed) return Promise.reject(closedFailure())
    const { kind, isHolder, retryable, text, getText, replicaAck, sizeBytes, getReplyLimitBytes, parse } = request
    return new Promise((resolve, reject) => {
      if (!this.isFlushScheduled) this.tickStartMs = this.clock.now()
      const startedAtMs = this.tickStartMs
      const operation: ScriptOperation = {
        key,
        kind,
        isHolder,
        retryable,
        text,
        getText,
        replicaAck,
        sizeBytes,
        getReplyLimitBytes,
        parse,
        startedAtMs,
        resolve,
        reject,
      }
      if (this.ackQueue.accepts(operation)) this.ackQueue.add(operation, this.canShareWait)
      else this.pending.push(operation)
      this.loneCount = this.isFlushScheduled || this.inFlight.first !== undefined ? 0 : this.loneCount + 1
      if (this.isFlushScheduled) return
      this.armTimer()
      // A quorum relies on the operations of one tick being sent together.
      if (this.loneCount > MIN_LONE_OPERATIONS && this.script.voterKey === undefined) return this.flush()
      this.isFlushScheduled = true
      this.updateKeepAlive()
      // Flush after the pending microtasks, so that their operations join the batch. This costs no event loop iteration.
      nextTick(this.flush)
    })
  }

  /**
   * Converts a server time to a lower bound on the local clock. The reference is the last reply: when its request was sent, the server's
   * clock showed at most the time in that reply. Returns NaN before the first reply on this connection, and for an ambiguous time.
   * So it does if the machine may have been paused since: a time during the pause would be mapped to one after it.
   */
  toLocalTimeLowerBound(serverMs: number): number {
    const isAmbiguous = serverMs <= this.repeatedUntilMs || missedMs(this.clock, this.lastSentAtMs) > 0
    return isAmbiguous ? Number.NaN : this.lastSentAtMs + (serverMs - this.lastServerNowMs)
  }

  /**
   * Starts connecting. `up`, `down` or the timeout ends the wait. After an authentication error the next attempt is seconds away, so
   * requests fail immediately until then.
   */
  private connect(): void {
    this.client.connect()
    const { lastError } = this
    if (!this.client.isUp && lastError instanceof ClientError && isAuthError(lastError)) this.onDown(lastError)
  }

  /** Fails all pending and future requests. */
  close(): void {
    this.closed = true
    this.unwatch()
    this.timer?.cancel()
    const failure = closedFailure()
    this.commands.close(failure)
    this.failOperations([...this.backlog.drop(), ...this.pending.splice(0), ...this.ackQueue.drop()], failure)
    for (const batch of [...this.inFlight]) this.failBatch(batch, failure)
    this.keepAlive.close()
  }

  /** Keeps the process alive while a request is in flight. */
  private updateKeepAlive(): void {
    this.keepAlive.set(this.inFlight.first !== undefined || this.pending.length + this.ackQueue.size + this.commands.inFlightCount > 0)
  }

  private readonly flush = (): void => {
    this.isFlushScheduled = false
    const count = this.pending.length + this.ackQueue.size
    if (count === 0) return
    // The connection may have been lost in this tick, with more operations submitted since.
    this.updateKeepAlive()
    // A batch from several callers must not run in the first caller's async context.
    if (count === 1) this.sendAll()
    else runOutsideContext(() => this.sendAll())
  }

  private sendAll(): void {
    if (!this.client.isUp) return this.connect()
    if (this.needsEvidence) {
      // Before the operations, so that a WAIT does not delay the answer.
      this.evidence.request()
      // With the script's source in each call, sending them one by one would take longer than the round trip for the answer.
      const shouldWait = this.quirks.sendFullScript && this.evidence.isPending && hasSeveralNames(this.pending)
      if (shouldWait) return
    }

    const operations = this.pending
    this.pending = []
    this.dispatchAdmitted(operations)
    // Sent last, so that the other operations are not blocked by WAIT.
    if (this.ackQueue.size > 0) this.dispatchAckQueue()
  }

  /** Sends as many backlogged and new operations as the in-flight limit allows. */
  private dispatchAdmitted(operations: readonly ScriptOperation[]): void {
    this.dispatchAll(this.backlog.admit(operations))
  }

  private dispatchAll(operations: readonly ScriptOperation[]): void {
    if (operations.length < 2 || this.canMixNames) return this.dispatchInBatches(operations)
    for (const group of groupByKey(operations)) this.dispatchInBatches(group)
  }

  private dispatchInBatches(operations: readonly ScriptOperation[]): void {
    for (let from = 0; from < operations.length; ) {
      const end = findBatchEnd(operations, from, this.batchLimit)
      this.dispatch(end - from === operations.length ? operations : operations.slice(from, end))
      from = end
    }
  }

  /** @param nowMs restarts the timeout of the operations, because they had to wait for an earlier WAIT. Default: no restart */
  private dispatchAckQueue(nowMs?: number): void {
    while (this.client.isUp) {
      const next = this.ackQueue.takeBatch(this.canShareWait)
      if (next === undefined) return
      if (nowMs !== undefined) for (const operation of next.operations) operation.startedAtMs = nowMs
      this.dispatchAll(this.backlog.takeBefore(next.operations))
      if (this.canMixNames || !hasSeveralNames(next.operations)) this.dispatch(next.operations, next.replicaAck)
      else this.dispatchWithOneWait(next.operations, next.replicaAck)
    }
  }

  /** Sends one call for each lock. If the script may not be cached, only the first includes its source. */
  private dispatchWithOneWait(operations: readonly ScriptOperation[], replicaAck: ReplicaAck): void {
    const groups = [...groupByKey(operations)]
    this.ackQueue.splitBatch(operations, groups, replicaAck)
    const firstQuirks = this.ackQueue.getQuirksFor(operations, this.quirks)
    const batches = groups.map((group, index) => this.startBatch(group, index === 0 ? firstQuirks : this.quirks, replicaAck))
    this.caller.callWithOneWait(batches, replicaAck)
  }

  private dispatch(operations: readonly ScriptOperation[], replicaAck?: ReplicaAck): void {
    const quirks = replicaAck === undefined ? this.quirks : this.ackQueue.getQuirksFor(operations, this.quirks)
    this.caller.call(this.startBatch(operations, quirks, replicaAck))
  }

  /** Returns a batch that counts as in flight. */
  private startBatch(operations: readonly ScriptOperation[], quirks: ServerQuirks, replicaAck?: ReplicaAck): ScriptBatch {
    const sentAtMs = this.clock.now()
    const { connectionId } = this
    const callId = createCallId(this.client.lockDatabase)
    const batch: ScriptBatch = {
      operations,
      callId,
      sentAtMs,
      replicaAck,
      connectionId,
      quirks,
      callNumber: 0,
      isScriptRetried: false,
      prev: undefined,
      next: undefined,
    }
    this.inFlight.add(batch)
    this.backlog.recordSent(operations.length)
    return batch
  }

  private onCommandError(batch: ScriptBatch, error: unknown): void {
    if (error instanceof ForeignReplyError) return void this.onForeignReply(batch)
    const key = getRoutingKey(batch)
    const failure = toStoreFailure(error, key)
    const quirks = detectQuirks(failure.message, batch.quirks)
    this.refreshIfNotPrimary(failure, key)
    if (quirks !== undefined) {
      this.resend(batch, batch.operations, quirks)
      return this.completeBatch(batch)
    }

    // A permanent failure tells the caller that nothing has happened, so its error reply has to be ours.
    const needsCheck = failure.kind !== 'unreachable' && this.caller.isShared && isCommandSpecific(error)
    // On a Cluster, `down` does not report the loss of a single node, so these operations are retried here.
    if (!needsCheck) return this.failBatch(batch, failure, this.isCluster && isConnectionError(error))
    const checked = this.caller.checkOrder(batch).catch(rethrowIfForeign)
    checked.then(
      () => this.failBatch(batch, failure),
      () => this.onForeignReply(batch),
    )
  }

  /** Treats the batch as if its connection had been lost. */
  private async onForeignReply(batch: ScriptBatch): Promise<void> {
    const failure = this.reportForeignReply()
    // The batch has already failed, possibly because its connection was replaced.
    if (!this.inFlight.has(batch)) return

    await this.abandonConnection(getRoutingKey(batch))
    if (!this.inFlight.has(batch)) return
    // There may be no other connection, so once is enough.
    const mayRetry = !batch.operations.some(({ isRepeated }) => isRepeated)
    this.failBatch(batch, failure, mayRetry)
    this.flush()
  }

  private reportForeignReply(): StoreFailure {
    const failure = new StoreFailure('unreachable', describeForeignReply(this.client))
    this.lastError = failure
    if (!this.closed) this.hooks.onForeignReply?.(failure.message)
    return failure
  }

  private async abandonConnection(key?: string): Promise<void> {
    if (this.client.abandonConnection === undefined) {
      this.client.reconnect(key)
    } else {
      await this.client.abandonConnection(key)
    }
  }

  /** Resends operations that the server rejected, without executing any of them, because of a newly detected quirk. */
  private resend({ replicaAck }: ScriptBatch, operations: readonly ScriptOperation[], quirks: ServerQuirks): void {
    this.quirks = mergeQuirks(this.quirks, quirks)
    const canRebatch = replicaAck === undefined && !this.quirks.oneNamePerCall && !this.closed
    if (!canRebatch) {
      for (const group of groupByKey(operations)) this.dispatch(group, replicaAck)
      return
    }

    // The other calls of a burst are being rejected too, and each may now include the script's source.
    this.pending.push(...operations)
    if (this.isFlushScheduled) return
    this.isFlushScheduled = true
    nextTick(this.flush)
  }

  /** @param ackedReplicas the reply to WAIT, if one was sent */
  private deliver(batch: ScriptBatch, reply: unknown, ackedReplicas?: number): void {
    const receivedAtMs = this.clock.now()
    const { operations } = batch
    const parsed = parseBatchReply(reply, operations.length, batch.callId)
    if (parsed === undefined) return this.failBatch(batch, unexpectedReplyFailure(reply))
    const { serverNowMs, stamp, replies } = parsed
    if (stamp !== undefined) this.hooks.onStamp?.(stamp)
    // A shorter timeout applies after the first reply.
    if (!this.hasAnswered) this.timer = void this.timer?.cancel()
    if (batch.replicaAck === undefined) this.timeout.recordRoundTrip(receivedAtMs - batch.sentAtMs)
    else this.ackQueue.markScriptLoaded(operations)
    if (batch.connectionId === this.connectionId) {
      const minElapsedMs = (1 - DRIFT) * (batch.sentAtMs - (this.lastReplyAtMs ?? receivedAtMs)) - ROLLBACK_TOLERANCE_MS
      const latestMs = this.lastServerNowMs + (1 + DRIFT) * (receivedAtMs - this.lastSentAtMs)
      if (serverNowMs < this.lastServerNowMs + minElapsedMs) this.repeatedUntilMs = Math.max(this.repeatedUntilMs, latestMs)
      this.lastSentAtMs = batch.sentAtMs
      this.lastServerNowMs = serverNowMs
    }
    this.knownServerMs = Math.floor(serverNowMs)
    this.lastError = undefined
    this.lastReplyAtMs = receivedAtMs
    if (batch === this.inFlight.first) this.queuedUntilMs = receivedAtMs
    this.consecutiveTimeouts = 0
    // This may be a late reply to a batch that has already failed. That is harmless, because a promise settles only once.
    for (let i = 0; i < operations.length; i++) {
      this.deliverOne(operations[i] as ScriptOperation, replies[i + 1] as RawReply, batch, receivedAtMs, serverNowMs, ackedReplicas)
    }
    this.completeBatch(batch)
    this.armTimer()
  }

  private deliverOne(
    operation: ScriptOperation,
    reply: RawReply,
    batch: ScriptBatch,
    receivedAtMs: number,
    serverNowMs: number,
    ackedReplicas: number | undefined,
  ): void {
    const { key, isRepeated } = operation
    const failure = getReplyFailure(reply, key)
    if (failure?.kind === 'conflict' && this.hooks.explainConflict !== undefined) {
      return void this.hooks.explainConflict(key, failure).then(operation.reject, operation.reject)
    }
    if (failure !== undefined) {
      const quirks = detectQuirks(failure.message, batch.quirks)
      if (quirks !== undefined) return this.resend(batch, [operation], quirks)
      this.refreshIfNotPrimary(failure, key)
      return operation.reject(failure)
    }
    try {
      const fields = typeof reply === 'string' ? fastSplit(reply, ' ') : reply
      const { sentAtMs } = batch
      operation.resolve(operation.parse({ fields, sentAtMs, receivedAtMs, serverNowMs, ackedReplicas, isRepeated }))
    } catch (error) {
      operation.reject(error)
    }
  }

  private refreshIfNotPrimary({ replyCode }: StoreFailure, key?: string): void {
    if (isNotPrimaryCode(replyCode)) this.client.refreshTopology?.(replyCode, key)
  }

  private failBatch(batch: ScriptBatch, failure: StoreFailure, mayRetry = false): void {
    // The batch has already failed.
    if (!this.inFlight.has(batch)) return
    this.failOperations(batch.operations, failure, mayRetry)
    this.completeBatch(batch)
  }

  private failOperations(operations: readonly ScriptOperation[], failure: StoreFailure, mayRetry = false): void {
    for (const operation of operations) {
      if (mayRetry && shouldRetry(operation, this.isCluster)) this.pending.push(Object.assign(operation, { isRepeated: true }))
      else operation.reject(failure)
    }
  }

  private completeBatch(batch: ScriptBatch): void {
    if (this.inFlight.has(batch)) {
      this.inFlight.remove(batch)
      this.caller.onSettled(batch)
      this.backlog.recordSettled(batch.operations.length)
      if (this.backlog.size > 0 && this.client.isUp) runOutsideContext(() => this.dispatchAdmitted([]))
      if (batch.replicaAck !== undefined) {
        this.ackQueue.completeBatch(batch.operations)
        if (!this.closed) runOutsideContext(() => this.dispatchAckQueue(this.clock.now()))
      }
    }
    this.updateKeepAlive()
  }

  private onUp(): void {
    this.noteShardingProxy()
    this.commands.onConnect()
    this.flush()
  }

  private onEvidenceSettled(): void {
    this.noteShardingProxy()
    if (!this.isFlushScheduled) this.flush()
  }

  private noteShardingProxy(): void {
    if (this.client.isShardingProxy === true) this.quirks = { ...this.quirks, oneNamePerCall: true }
  }

  private onDown(error: Error): void {
    this.lastError = error
    this.connectionId += 1
    this.lastSentAtMs = Number.NaN
    this.evidence.onDisconnect()
    this.commands.onDisconnect(error)
    const failure = toStoreFailure(error)
    // A Cluster may report its nodes as down one at a time. Operations that are being retried stay pending through all these reports,
    // unless the client is closed: it would answer each `connect()` with another report.
    const isClosed = error instanceof ClientError && error.code === 'CLOSED'
    const staysPending = ({ isRepeated }: ScriptOperation): boolean => this.isCluster && isRepeated === true && !isClosed
    const unsent = [...this.pending.filter((operation) => !staysPending(operation)), ...this.ackQueue.onDisconnect()]
    const backlogged = this.backlog.drop()
    this.pending = this.pending.filter(staysPending)
    // The server may have executed the batches in flight. Operations that are safe to run twice are resent on the next connection.
    for (const batch of [...this.inFlight]) this.failBatch(batch, failure, failure.kind === 'unreachable')
    this.failOperations(backlogged, failure, failure.kind === 'unreachable')
    this.failOperations(unsent, failure)
    if (this.pending.length > 0) this.client.connect()
    this.updateKeepAlive()
  }

  /** One timer serves all requests: they share one timeout, so the oldest expires first. */
  private armTimer(): void {
    if (this.timer !== undefined) return
    const oldest = this.inFlight.first?.operations[0] ?? this.pending[0] ?? this.ackQueue.findOldest()
    if (oldest === undefined) return
    const dueMs = Math.max(oldest.startedAtMs, this.queuedUntilMs) + this.timeoutMs
    this.timer = setReplyTimer(this.clock, dueMs - this.clock.now(), () => {
      this.timer = undefined
      this.expire()
    })
  }

  private expire(): void {
    const { timeoutMs } = this
    const cutoffMs = this.clock.now() - timeoutMs
    if (this.queuedUntilMs > cutoffMs) return this.armTimer()
    const reason = this.lastError === undefined ? '' : ` (${this.lastError.message})`
    const failure = new StoreFailure('unreachable', `no response within ${timeoutMs} ms${reason}`, this.lastError)
    const timedOut: ScriptBatch[] = []
    for (const batch of this.inFlight) {
      if ((batch.operations[0] as ScriptOperation).startedAtMs > cutoffMs) break
      timedOut.push(batch)
    }
    if (timedOut.length > 0) {
      this.consecutiveTimeouts += 1
      this.failOperations(this.backlog.drop(cutoffMs), failure)
    }
    // Operations queued behind a WAIT do not time out as long as replies arrive.
    if (timedOut.length > 0 || !this.client.isUp) this.failOperations(this.ackQueue.drop(cutoffMs), failure)
    for (const batch of timedOut) {
      this.failBatch(batch, failure)
      // Possibly only one node is unresponsive. The client identifies it by the key.
      if (this.isCluster) this.client.reconnect(batch.operations[0]?.key)
    }
    const firstKept = this.pending.findIndex((operation) => operation.startedAtMs > cutoffMs)
    this.failOperations(this.pending.splice(0, firstKept === -1 ? this.pending.length : firstKept), failure)
    // The connection may be dead. The operating system could take minutes to notice.
    if (this.consecutiveTimeouts >= MAX_CONSECUTIVE_TIMEOUTS && !this.isCluster) {
      this.consecutiveTimeouts = 0
      this.client.reconnect()
    }
    this.updateKeepAlive()
    this.armTimer()
  }
}
