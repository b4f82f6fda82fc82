/** Calls a backend with a timeout and one retry, and tracks the server's health. */

import { runOutsideContext } from '../../../util/async/context.js'
import { createKeepAliveToggle, KeepAlive } from '../../../util/process/keep-alive.js'
import { systemClock, type Timer } from '../../../util/time/clock.js'
import { setReplyTimer } from '../../../util/time/reply-timer.js'
import { ReplyTimes } from '../../reply-times.js'
import { closedFailure, StoreFailure } from '../../store.js'
import type { BackendConnection, OnProgress } from './backend.js'

/** Counts from the reply to the previous call, behind which this one may be queued. A reply to a later call may be from another connection. */
const TIMEOUT_MS = 5_000
const CHECK_INTERVAL_MS = 1_000
/** After this long without a reply, the server is reported as unresponsive. */
const UNRESPONSIVE_MS = 500

type Task<T> = (onProgress: OnProgress) => Promise<T>

interface CallOptions {
  /** Called before the second attempt. The first may have been executed. */
  readonly onRetry?: (failure: StoreFailure) => void
  /** No caller awaits the result, so the process may exit. */
  readonly isBackground?: boolean
}

interface PendingCall {
  readonly sentMs: number
  reject(error: StoreFailure): void
}

export class BackendCaller {
  lastReplyAtMs: number | undefined
  lastPartialReplyAtMs: number | undefined
  private failure: StoreFailure | undefined
  /** Oldest first. */
  private readonly pending = new Set<PendingCall>()
  /** Until when the oldest call was waiting for an earlier one or for a connection, or receiving the parts of its reply. */
  private queuedUntilMs = 0
  private timer: Timer | undefined
  private readonly replyTimes = new ReplyTimes()
  private awaitedCount = 0
  private lastProgressMs = 0
  private disconnectedAtMs = Number.NEGATIVE_INFINITY
  private isClosed = false
  private readonly keepAlive = new KeepAlive(systemClock, createKeepAliveToggle())

  /** @param onHealthChange gets the failure that begins an outage, and undefined at its end */
  constructor(
    private readonly backend: BackendConnection,
    private readonly onHealthChange: (failure: StoreFailure | undefined) => void,
  ) {}

  get lastError(): StoreFailure | undefined {
    const silentMs = this.pending.size === 0 ? 0 : systemClock.now() - this.lastProgressMs
    return this.failure ?? (silentMs < UNRESPONSIVE_MS ? undefined : this.createTimeoutFailure(silentMs))
  }

  async call<T>(task: Task<T>, { onRetry, isBackground }: CallOptions = {}): Promise<T> {
    if (!isBackground) this.keepAlive.set(++this.awaitedCount > 0)
    // The retry is for a connection that was dropped unnoticed. During a known outage, it would only delay the error.
    const mayRetry = this.failure === undefined
    const startedMs = systemClock.now()
    try {
      return await this.attempt(task)
    } catch (error) {
      const first = error as StoreFailure
      const hasNeverResponded = this.lastReplyAtMs === undefined && systemClock.now() - startedMs > TIMEOUT_MS / 2
      const shouldRetry = first.kind === 'unreachable' && mayRetry && !hasNeverResponded
      if (!shouldRetry) throw first

      onRetry?.(first)
      // The first attempt may have been executed. If the second is refused, the caller gets the first failure, because a refusal would
      // tell it that the task had no effect.
      return await this.attempt(task).catch((second: StoreFailure) => Promise.reject(second.kind === 'unreachable' ? second : first))
    } finally {
      if (!isBackground) this.keepAlive.set(--this.awaitedCount > 0)
    }
  }

  /** See `LockStore.reconnectIfSilent()`. */
  reconnectIfSilent(): void {
    const nowMs = systemClock.now()
    const awaitsReply = this.pending.size > 0 && !this.backend.isConnecting
    const silentMs = awaitsReply ? nowMs - this.lastProgressMs : 0
    if (this.backend.disconnect === undefined || !this.replyTimes.takeSuspicion(silentMs, nowMs)) return
    for (const { sentMs, reject } of this.pending) reject(this.onTimeout(sentMs, silentMs))
  }

  close(): void {
    this.isClosed = true
    this.keepAlive.close()
    this.timer?.cancel()
    for (const { reject } of this.pending) reject(closedFailure())
  }

  private async attempt<T>(task: Task<T>): Promise<T> {
    if (this.isClosed) throw closedFailure()
    const sentMs = systemClock.now()
    if (this.pending.size === 0) this.lastProgressMs = sentMs
    const call: PendingCall = { sentMs, reject: () => {} }
    this.pending.add(call)
    if (this.timer === undefined) this.scheduleCheck(CHECK_INTERVAL_MS)
    const onProgress = (): void => {
      // A task can continue after its call has timed out.
      if (!this.pending.has(call)) return
      this.recordReply(call)
      this.lastPartialReplyAtMs = this.lastReplyAtMs
    }
    try {
      const result = await new Promise<T>((resolve, reject) => {
        call.reject = reject
        // A connection that the task opens must not retain the caller's context.
        runOutsideContext(() => task(onProgress)).then(resolve, reject)
      })
      this.recordReply(call)
      this.setFailure(undefined)
      return result
    } catch (error) {
      const failure = error instanceof StoreFailure ? error : new StoreFailure('unreachable', Object(error).message || `${error}`, error)
      if (failure.kind === 'unreachable') this.setFailure(failure)
      throw failure
    } finally {
      this.pending.delete(call)
    }
  }

  private recordReply(call: PendingCall): void {
    const nowMs = systemClock.now()
    // The first reply includes the time to load the driver, so it is not measured.
    if (this.lastReplyAtMs !== undefined) this.replyTimes.record(nowMs - call.sentMs, nowMs)
    this.lastReplyAtMs = this.lastProgressMs = nowMs
    const isOldest = call === this.pending.values().next().value
    if (isOldest) this.queuedUntilMs = nowMs
  }

  private scheduleCheck(delayMs: number): void {
    this.timer = setReplyTimer(systemClock, delayMs, () => {
      const nowMs = systemClock.now()
      this.timer = undefined
      if (this.backend.isConnecting) this.queuedUntilMs = nowMs
      for (const { sentMs, reject } of this.pending) {
        const remainingMs = Math.max(sentMs, this.queuedUntilMs) + TIMEOUT_MS - nowMs
        if (remainingMs > 0) return this.scheduleCheck(Math.min(remainingMs, CHECK_INTERVAL_MS))
        reject(this.onTimeout(sentMs))
      }
    })
  }

  private onTimeout(sentMs: number, silentMs = TIMEOUT_MS): StoreFailure {
    // An earlier timeout may have replaced the connection of this call already.
    if (sentMs >= this.disconnectedAtMs) {
      this.disconnectedAtMs = systemClock.now()
      this.backend.disconnect?.()
    }
    return this.createTimeoutFailure(silentMs)
  }

  private setFailure(failure: StoreFailure | undefined): void {
    const hasChanged = (failure === undefined) !== (this.failure === undefined)
    this.failure = failure
    if (hasChanged) this.onHealthChange(failure)
  }

  private createTimeoutFailure(silentMs: number): StoreFailure {
    return new StoreFailure('unreachable', `${this.backend.label ?? 'the database'}: no response for ${(silentMs / 1_000).toFixed(1)} s`)
  }
}
