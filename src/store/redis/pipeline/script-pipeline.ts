/**
 * Sends operations to a server and receives the answers. Operations of one turn of the event loop travel in one script call. Every request
 * is answered, or fails after a time limit. Each answer also tells how late it is on the server's clock.
 */

import { bindOutsideContext, runOutsideContext } from '../../../util/async/context.js'
import { LinkedList } from '../../../util/collections/linked-list.js'
import { atExit } from '../../../util/process/at-exit.js'
import { KeepAlive } from '../../../util/process/keep-alive.js'
import { type Clock, STALL_THRESHOLD_MS, type Timer } from '../../../util/time/clock.js'
import { nextTick } from '../../../util/time/native-timers.js'
import { withNativeTimers } from '../../../util/time/with-native-timers.js'
import { closedFailure, StoreFailure } from '../../store.js'
import type { RedisClient } from '../clients/client.js'
import { ClientError } from '../clients/client.js'
import { isAuthError, isConnectionError, isNotPrimaryCode } from '../clients/shared/library-errors.js'
import { buildScriptCommand, groupByKey, isRetryable, type ScriptBatch, type ScriptOperation } from '../protocol/operations.js'
import {
  fastSplit,
  getReplyFailure,
  type OperationReply,
  parseBatchReply,
  type RawReply,
  replyToString,
  toStoreFailure,
  unexpectedReplyFailure,
} from '../protocol/replies.js'
import { detectQuirks, getDefaultQuirks, mergeQuirks, type ServerQuirks } from '../protocol/server-quirks.js'
import type { LuaScript } from '../script.js'
import { AdaptiveTimeout } from './adaptive-timeout.js'
import { Backlog } from './backlog.js'
import { CommandRunner } from './command-runner.js'
import { flushReleasesOnExit } from './exit-flush.js'
import { type ReplicaAck, ReplicaAckQueue } from './replica-ack-queue.js'

/** How many operations travel in one call, at most, so that no call blocks the server for long. */
const DEFAULT_BATCH_LIMIT = 128

/** After so many unanswered requests in a row, the connection is replaced. */
const SILENCES = 2

export class ScriptPipeline {
  /** When the request of the last answer on this connection was sent, and the server's time in that answer. NaN: there was none yet. */
  private lastSentAtMs = Number.NaN
  private lastServerNowMs = Number.NaN
  private readonly limit = new AdaptiveTimeout()
  /** Counts connections. The next one may lead to another server, with another clock. */
  private connection = 0
  private pending: ScriptOperation[] = []
  private readonly toConfirm: ReplicaAckQueue<ScriptOperation>
  private readonly backlog: Backlog
  /** The oldest first. */
  private readonly inFlight = new LinkedList<ScriptBatch>()
  private flushing = false
  /** When the first operation of this turn was made. */
  private turnAtMs = 0
  private timer: Timer | undefined
  /** Requests that are not operations of the script, with the same time limit. */
  readonly commands: CommandRunner
  private readonly keepAlive: KeepAlive
  /** How many requests were not answered since the last answer. */
  private silences = 0
  private readonly isCluster: boolean
  /** What the server demands of a call, as far as its refusals have shown. */
  quirks: ServerQuirks
  private lastProblem: Error | undefined
  private closed = false
  private readonly unwatch: () => void
  private readonly atExit = (): void =>
    flushReleasesOnExit(this.client, this.script, [
      ...[...this.inFlight].flatMap(({ operations }) => operations),
      ...this.backlog,
      ...this.pending,
    ])

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
    private readonly script: LuaScript,
    private readonly batchLimit = DEFAULT_BATCH_LIMIT,
    /** Adds to a conflict what the server does not say. */
    private readonly explain: (key: string, conflict: StoreFailure) => Promise<StoreFailure> = async (_, conflict) => conflict,
  ) {
    this.keepAlive = new KeepAlive(clock, (active) => {
      client.keepProcessAlive(active)
      atExit(this.atExit, active)
    })
    this.isCluster = client.isCluster === true
    this.quirks = { ...getDefaultQuirks(this.isCluster), oneNamePerCall: this.isCluster || client.isShardingProxy === true }
    this.toConfirm = new ReplicaAckQueue(batchLimit, client.isCluster === true)
    this.backlog = new Backlog(clock)
    this.commands = new CommandRunner(client, clock, {
      getTimeoutMs: () => this.limitMs,
      connect: () => this.connect(),
      onInFlightChange: () => this.updateKeepAlive(),
      onFailure: (failure) => this.heedRole(failure),
    })
    // A connection that the program made calls back in the async context of that place.
    this.unwatch = client.watch(bindOutsideContext({ up: () => this.onUp(), down: (error: Error) => this.onDown(error) }))
  }

  /** How long a request may take at present. */
  private get limitMs(): number {
    // While the server waits for replicas, it answers nothing else on the connection.
    return this.limit.timeoutMs + this.toConfirm.inFlightTimeoutMs
  }

  get hasResponded(): boolean {
    return this.limit.hasResponded
  }

  /**
   * Sends an operation, together with all others of this turn, and resolves to what `read` makes of the answer. Operations that replicas
   * have to confirm travel in a call of their own, so that others need not wait for it.
   */
  send<T>(key: string, text: string, read: (answer: OperationReply) => T, confirmation?: ReplicaAck): Promise<T> {
    if (this.closed) return Promise.reject(closedFailure())
    return new Promise((resolve, reject) => {
      if (!this.flushing) this.turnAtMs = this.clock.now()
      const operation = {
        key,
        text,
        startedAtMs: this.turnAtMs,
        replicaAck: confirmation,
        parse: read,
        resolve: resolve as (meaning: unknown) => void,
        reject,
      }
      if (this.toConfirm.accepts(operation)) this.toConfirm.add(operation)
      else this.pending.push(operation)
      if (this.flushing) return
      this.flushing = true
      this.armTimer()
      this.updateKeepAlive()
      // After all microtasks that are due now, so that their operations go along. This takes no turn of the event loop.
      nextTick(this.flush)
    })
  }

  /**
   * Converts a time of the server's clock to a moment of this process's clock that is certainly not later. It counts from the last answer:
   * when its request was sent, the server's clock showed no more than in that answer. NaN before the first answer on this connection.
   */
  toLocalTimeLowerBound(serverMs: number): number {
    return this.lastSentAtMs + (serverMs - this.lastServerNowMs)
  }

  /**
   * Connects. `up`, `down` or the timer ends the wait. After a refused password the next attempt is seconds away, so requests fail at once
   * until then.
   */
  private connect(): void {
    this.client.connect()
    const { lastProblem } = this
    if (!this.client.isUp && lastProblem instanceof ClientError && isAuthError(lastProblem)) this.onDown(lastProblem)
  }

  /** Fails all requests, also later ones. */
  close(): void {
    this.closed = true
    this.unwatch()
    this.timer?.cancel()
    const failure = closedFailure()
    this.commands.close(failure)
    this.giveUp([...this.backlog.drop(), ...this.pending.splice(0), ...this.toConfirm.drop()], failure)
    for (const sent of [...this.inFlight]) this.settle(sent, failure)
    this.keepAlive.close()
  }

  /** Keeps the process alive while a request is under way. */
  private updateKeepAlive(): void {
    this.keepAlive.set(this.inFlight.first !== undefined || this.pending.length + this.toConfirm.size + this.commands.inFlightCount > 0)
  }

  private readonly flush = (): void => {
    this.flushing = false
    const count = this.pending.length + this.toConfirm.size
    if (count === 0) return
    // The connection may have been lost in this turn, and operations have come since.
    this.updateKeepAlive()
    // Operations of several callers must not run in the async context of the first.
    if (count === 1) this.sendAll()
    else runOutsideContext(() => this.sendAll())
  }

  private sendAll(): void {
    if (!this.client.isUp) {
      this.connect()
      return
    }
    const all = this.pending
    this.pending = []
    this.dispatchNext(all)
    // Last, so that the others need not wait for the replicas.
    if (this.toConfirm.size > 0) this.dispatchToConfirm()
  }

  /** Sends as many of these, and of those that wait for room, as there is room for. */
  private dispatchNext(all: readonly ScriptOperation[]): void {
    const next = this.backlog.admit(all)
    if (this.quirks.oneNamePerCall) for (const ofOneName of groupByKey(next)) this.dispatchAll(ofOneName)
    else this.dispatchAll(next)
  }

  private dispatchAll(all: readonly ScriptOperation[]): void {
    if (all.length > 0 && all.length <= this.batchLimit) return this.dispatch(all)
    for (let from = 0; from < all.length; from += this.batchLimit) this.dispatch(all.slice(from, from + this.batchLimit))
  }

  /** @param nowMs the time limit begins now, because these operations had to wait for others. Default: it has begun */
  private dispatchToConfirm(nowMs?: number): void {
    while (this.client.isUp) {
      const next = this.toConfirm.takeBatch()
      if (next === undefined) return
      if (nowMs !== undefined) for (const operation of next.operations) operation.startedAtMs = nowMs
      this.dispatch(next.operations, next.replicaAck)
    }
  }

  private dispatch(operations: readonly ScriptOperation[], confirmation?: ReplicaAck): void {
    const demands = confirmation === undefined ? this.quirks : this.toConfirm.getQuirksFor(operations, this.quirks)
    const sentAtMs = this.clock.now()
    const sent: ScriptBatch = {
      operations,
      sentAtMs,
      replicaAck: confirmation,
      connectionId: this.connection,
      quirks: demands,
      prev: undefined,
      next: undefined,
    }
    this.inFlight.add(sent)
    this.backlog.recordSent(operations.length)
    this.carryOut(sent, buildScriptCommand(operations, this.script, demands))
  }

  private carryOut(sent: ScriptBatch, args: readonly string[]): void {
    const { replicaAck: confirmation } = sent
    // On a Cluster, the key tells which node to ask. Each has its own connection and its own scripts.
    const key = (sent.operations[0] as ScriptOperation).key
    if (confirmation === undefined) {
      // Both handlers in one `then`: another promise would take as long as reading the answer.
      withNativeTimers(() => this.client.command(args, key)).then(
        (reply) => this.deliver(sent, reply),
        (error) => this.notCarriedOut(sent, args, error),
      )
      return
    }
    // WAIT must follow on the same connection, because it waits for the writes of that.
    const wait = ['WAIT', String(confirmation.replicas), String(confirmation.timeoutMs)]
    withNativeTimers(() => Promise.all([this.client.command(args, key), this.client.command(wait, key)])).then(
      ([reply, answered]) => this.deliver(sent, reply, Number(replyToString(answered))),
      (error) => this.notCarriedOut(sent, args, error),
    )
  }

  private notCarriedOut(sent: ScriptBatch, args: readonly string[], error: unknown): void {
    if (args[0] !== 'EVALSHA' || !(error instanceof ClientError) || error.replyCode !== 'NOSCRIPT') {
      const key = sent.operations[0]?.key
      const failure = toStoreFailure(error, key)
      const demands = detectQuirks(failure.message, sent.quirks)
      this.heedRole(failure, key)
      // On a Cluster, the loss of a single node is not reported by `down`. So these operations are repeated here.
      if (demands === undefined) return this.settle(sent, failure, this.isCluster && isConnectionError(error))
      this.sendAgain(sent, sent.operations, demands)
      return this.leaveFlight(sent)
    }
    // The server does not know the script, because it was restarted or its scripts were flushed. EVAL loads it again.
    this.carryOut(sent, ['EVAL', this.script.source, ...args.slice(2)])
  }

  /** The server has carried out none of these operations, because the call did not meet its demands. Sends them again. */
  private sendAgain({ replicaAck: confirmation }: ScriptBatch, operations: readonly ScriptOperation[], demands: ServerQuirks): void {
    this.quirks = mergeQuirks(this.quirks, demands)
    for (const ofOneName of groupByKey(operations)) this.dispatch(ofOneName, confirmation)
  }

  /** @param replicas how many replicas have confirmed. Undefined: they were not asked */
  private deliver(sent: ScriptBatch, reply: unknown, replicas?: number): void {
    const receivedAtMs = this.clock.now()
    const { operations } = sent
    const found = parseBatchReply(reply, operations.length)
    if (found === undefined) return this.settle(sent, unexpectedReplyFailure(reply))
    const { serverNowMs, replies } = found
    // After the first answer, a shorter time limit holds.
    if (!this.hasResponded) this.timer = void this.timer?.cancel()
    if (sent.replicaAck === undefined) this.limit.recordRoundTrip(receivedAtMs - sent.sentAtMs)
    else this.toConfirm.markScriptLoaded(operations)
    if (sent.connectionId === this.connection) {
      this.lastSentAtMs = sent.sentAtMs
      this.lastServerNowMs = serverNowMs
    }
    this.lastProblem = undefined
    this.silences = 0
    // This may be a late answer to a call that was given up. That does no harm, because promises settle only once.
    for (let i = 0; i < operations.length; i++) {
      this.tell(operations[i] as ScriptOperation, replies[i + 1] as RawReply, sent, receivedAtMs, serverNowMs, replicas)
    }
    this.leaveFlight(sent)
    this.armTimer()
  }

  private tell(
    operation: ScriptOperation,
    reply: RawReply,
    sent: ScriptBatch,
    receivedAtMs: number,
    serverNowMs: number,
    replicas: number | undefined,
  ): void {
    const { key, isRepeated } = operation
    const failure = getReplyFailure(reply, key)
    if (failure?.kind === 'conflict') return void this.explain(key, failure).then(operation.reject, operation.reject)
    if (failure !== undefined) {
      const demands = detectQuirks(failure.message, sent.quirks)
      if (demands !== undefined) return this.sendAgain(sent, [operation], demands)
      this.heedRole(failure, key)
      return operation.reject(failure)
    }
    try {
      const fields = typeof reply === 'string' ? fastSplit(reply, ' ') : reply
      const { sentAtMs } = sent
      operation.resolve(operation.parse({ fields, sentAtMs, receivedAtMs, serverNowMs, ackedReplicas: replicas, isRepeated }))
    } catch (none) {
      operation.reject(none)
    }
  }

  private heedRole({ replyCode }: StoreFailure, key?: string): void {
    if (isNotPrimaryCode(replyCode)) this.client.refreshTopology?.(replyCode, key)
  }

  private settle(sent: ScriptBatch, failure: StoreFailure, isRepeated = false): void {
    // It was given up before.
    if (!this.inFlight.has(sent)) return
    this.giveUp(sent.operations, failure, isRepeated)
    this.leaveFlight(sent)
  }

  private giveUp(operations: readonly ScriptOperation[], failure: StoreFailure, isRepeated = false): void {
    for (const operation of operations) {
      if (isRepeated && isRetryable(operation, this.isCluster)) this.pending.push(Object.assign(operation, { isRepeated }))
      else operation.reject(failure)
    }
  }

  private leaveFlight(sent: ScriptBatch): void {
    if (this.inFlight.has(sent)) {
      this.inFlight.remove(sent)
      this.backlog.recordSettled(sent.operations.length)
      if (this.backlog.size > 0 && this.client.isUp) runOutsideContext(() => this.dispatchNext([]))
      if (sent.replicaAck !== undefined) {
        this.toConfirm.completeBatch(sent.operations)
        if (!this.closed) runOutsideContext(() => this.dispatchToConfirm(this.clock.now()))
      }
    }
    this.updateKeepAlive()
  }

  private onUp(): void {
    this.quirks = { ...this.quirks, oneNamePerCall: this.quirks.oneNamePerCall || this.client.isShardingProxy === true }
    this.commands.onConnect()
    this.flush()
  }

  private onDown(error: Error): void {
    this.lastProblem = error
    this.connection += 1
    this.lastSentAtMs = Number.NaN
    this.commands.onDisconnect(error)
    const failure = toStoreFailure(error)
    // A Cluster may report one node after the other. Operations that are repeated wait for all of them.
    const staysOn = ({ isRepeated }: ScriptOperation): boolean => this.isCluster && isRepeated === true
    const unsent = [...this.pending.filter((operation) => !staysOn(operation)), ...this.toConfirm.onDisconnect()]
    const behind = this.backlog.drop()
    this.pending = this.pending.filter(staysOn)
    // The server may have carried out the calls under way. Operations that may be carried out twice are sent once more on the next connection.
    for (const sent of [...this.inFlight]) this.settle(sent, failure, failure.kind === 'unreachable')
    this.giveUp(behind, failure, failure.kind === 'unreachable')
    this.giveUp(unsent, failure)
    if (this.pending.length > 0) this.client.connect()
    this.updateKeepAlive()
  }

  /** One timer is enough for all requests: they have the same time limit, so the oldest reaches it first. */
  private armTimer(stalled = false): void {
    if (this.timer !== undefined) return
    const oldest = this.inFlight.first?.operations[0] ?? this.pending[0] ?? this.toConfirm.first
    if (oldest === undefined) return
    const dueMs = oldest.startedAtMs + this.limitMs
    this.timer = this.clock.after(stalled ? 0 : Math.max(0, dueMs - this.clock.now()), () => {
      this.timer = undefined
      if (!stalled && this.clock.now() > dueMs + STALL_THRESHOLD_MS) this.armTimer(true)
      else this.expire()
    })
  }

  private expire(): void {
    const { limitMs } = this
    const beforeMs = this.clock.now() - limitMs
    const reason = this.lastProblem === undefined ? '' : ` (${this.lastProblem.message})`
    const failure = new StoreFailure('unreachable', `no answer within ${limitMs} ms${reason}`, this.lastProblem)
    const late: ScriptBatch[] = []
    for (const sent of this.inFlight) {
      if ((sent.operations[0] as ScriptOperation).startedAtMs > beforeMs) break
      late.push(sent)
    }
    if (late.length > 0) {
      this.silences += 1
      this.giveUp(this.backlog.drop(beforeMs), failure)
    }
    // While answers arrive, operations that wait behind a WAIT may go on waiting.
    if (late.length > 0 || !this.client.isUp) this.giveUp(this.toConfirm.drop(beforeMs), failure)
    for (const sent of late) {
      this.settle(sent, failure)
      // Only one node may be silent. The client finds it by the key.
      if (this.isCluster) this.client.reconnect(sent.operations[0]?.key)
    }
    const unsent = this.pending.findIndex((operation) => operation.startedAtMs > beforeMs)
    this.giveUp(this.pending.splice(0, unsent === -1 ? this.pending.length : unsent), failure)
    // The connection may be dead, although the system has not noticed. That could take minutes.
    if (this.silences >= SILENCES && !this.isCluster) {
      this.silences = 0
      this.client.reconnect()
    }
    this.updateKeepAlive()
    this.armTimer()
  }
}
