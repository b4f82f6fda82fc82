/** Calls a backend with a timeout and one retry, and tracks the server's health. */

import { runOutsideContext } from '../../util/async/context.js'
import { withTimeout } from '../../util/async/timeout.js'
import { createKeepAliveToggle, KeepAlive } from '../../util/process/keep-alive.js'
import { systemClock } from '../../util/time/clock.js'
import { closedFailure, StoreFailure } from '../store.js'
import type { BuiltInBackend } from './backend.js'

const TIMEOUT_MS = 5_000
/** After this long without a reply, the server is reported as unresponsive. */
const UNRESPONSIVE_MS = 500

interface CallOptions {
  /** Called before the second attempt. The first may have been executed. */
  readonly onRetry?: (failure: StoreFailure) => void
  /** No caller awaits the result, so the process may exit. */
  readonly isBackground?: boolean
}

export class BackendCaller {
  lastReplyAtMs: number | undefined
  private failure: StoreFailure | undefined
  /** Rejects the calls in flight. */
  private readonly pending = new Set<(error: StoreFailure) => void>()
  private awaitedCount = 0
  private lastProgressMs = 0
  private disconnectedAtMs = Number.NEGATIVE_INFINITY
  private isClosed = false
  private readonly keepAlive = new KeepAlive(systemClock, createKeepAliveToggle())

  /** @param onHealthChange gets the failure that begins an outage, and undefined at its end */
  constructor(
    private readonly backend: BuiltInBackend,
    private readonly onHealthChange: (failure: StoreFailure | undefined) => void,
  ) {}

  get lastError(): StoreFailure | undefined {
    const silentMs = this.pending.size === 0 ? 0 : systemClock.now() - this.lastProgressMs
    return this.failure ?? (silentMs < UNRESPONSIVE_MS ? undefined : this.createTimeoutFailure(silentMs))
  }

  async call<T>(task: () => Promise<T>, { onRetry, isBackground }: CallOptions = {}): Promise<T> {
    if (!isBackground) this.keepAlive.set(++this.awaitedCount > 0)
    // The retry is for a connection that was dropped unnoticed. During a known outage, it would only delay the error.
    const mayRetry = this.failure === undefined
    const startedMs = systemClock.now()
    try {
      return await this.attempt(task)
    } catch (error) {
      const first = error as StoreFailure
      const hasNeverResponded = this.lastReplyAtMs === undefined && this.disconnectedAtMs > startedMs
      if (first.kind !== 'unreachable' || !mayRetry || hasNeverResponded) throw first
      onRetry?.(first)
      // A refusal would tell the caller that the task had no effect.
      return await this.attempt(task).catch((second: StoreFailure) => Promise.reject(second.kind === 'unreachable' ? second : first))
    } finally {
      if (!isBackground) this.keepAlive.set(--this.awaitedCount > 0)
    }
  }

  close(): void {
    this.isClosed = true
    this.keepAlive.close()
    for (const reject of this.pending) reject(closedFailure())
  }

  private async attempt<T>(task: () => Promise<T>): Promise<T> {
    if (this.isClosed) throw closedFailure()
    const sentMs = systemClock.now()
    if (this.pending.size === 0) this.lastProgressMs = sentMs
    let cancel = (_: StoreFailure) => {}
    const running = new Promise<T>((resolve, reject) => {
      cancel = reject
      // A connection that the task opens must not retain the caller's context.
      runOutsideContext(task).then(resolve, reject)
    })
    this.pending.add(cancel)
    try {
      const result = await withTimeout(TIMEOUT_MS, systemClock, running, () => this.onTimeout(sentMs))
      this.lastReplyAtMs = this.lastProgressMs = systemClock.now()
      this.setFailure(undefined)
      return result
    } catch (error) {
      const failure = error instanceof StoreFailure ? error : new StoreFailure('unreachable', Object(error).message || `${error}`, error)
      if (failure.kind === 'unreachable') this.setFailure(failure)
      throw failure
    } finally {
      this.pending.delete(cancel)
    }
  }

  private onTimeout(sentMs: number): StoreFailure {
    // An earlier timeout may have replaced the connection of this call already.
    if (sentMs >= this.disconnectedAtMs) {
      this.disconnectedAtMs = systemClock.now()
      this.backend.disconnect?.()
    }
    return this.createTimeoutFailure(TIMEOUT_MS)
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
