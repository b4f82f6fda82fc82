/**
 * Orders the calls of a limiter with two quotas. A call that has to wait takes a turn before it collects its permits. Otherwise, all calls
 * that have the first quota would be ahead of any priority, and their permits would expire while they wait for the second.
 */

import type { HeldLock, Locksmith } from '../api.js'
import { CallPermits } from './call-permits.js'
import { LimiterSemaphore } from './limiter-semaphore.js'

/** A process that dies with a turn delays the others for this long. */
const TURN_TTL_MS = 5_000
/** As many calls have a turn as the limit allows in this time, so that the round trips of a turn do not lower the rate. */
const TURN_DURATION_MS = 250
const MAX_TURNS = 64
/** How many calls try both quotas together. If a quota is used up, each has to release the other. */
const MAX_BATCH_SIZE = 256
/** How long a call waits for its attempt, even after its deadline. */
const MIN_ATTEMPT_WAIT_MS = 250

interface Attempt {
  readonly permits: CallPermits
  /** Undefined once the call has stopped waiting for the attempt. */
  settle: ((hasPermits: boolean) => void) | undefined
}

export class TurnQueue extends LimiterSemaphore {
  /** The calls of this limiter that have a turn or wait for one. */
  private queuedCount = 0
  /** The calls that will try both quotas in the next batch. */
  private readonly attempts: Attempt[] = []
  private isTrying = false

  constructor(
    private readonly locksmith: Locksmith,
    name: string,
    private readonly maxCalls: number,
    windowMs: number,
  ) {
    const turnCount = Math.min(MAX_TURNS, maxCalls / 4, (maxCalls * TURN_DURATION_MS) / windowMs)
    super(locksmith, name, 'queue', Math.max(1, Math.floor(turnCount)))
  }

  /** Resolves to the call's permits if both quotas have room and no call is waiting. Otherwise, resolves to undefined. */
  async tryWithoutTurn({ quotas, call }: CallPermits): Promise<CallPermits | undefined> {
    if (this.queuedCount > 0) return undefined
    // Separate permits, because an attempt can outlast its call.
    const attempt: Attempt = { permits: new CallPermits(quotas, call), settle: undefined }
    let hasPermits = false
    const trying = new Promise<void>((resolve) => {
      attempt.settle = (result) => {
        hasPermits = result
        resolve()
      }
    })
    this.attempts.push(attempt)
    if (!this.isTrying) void this.tryBatches()
    try {
      await call.waitFor(trying, MIN_ATTEMPT_WAIT_MS)
    } catch (error) {
      if (hasPermits) await attempt.permits.release()
      throw error
    } finally {
      attempt.settle = undefined
    }
    return hasPermits ? attempt.permits : undefined
  }

  /** Waits for a turn, and resolves to the function that ends it. */
  async takeTurn({ call }: CallPermits): Promise<() => void> {
    this.queuedCount += 1
    const end = (turn?: HeldLock) => {
      this.queuedCount -= 1
      // The turn decides only the order, so its loss does not matter.
      turn?.release().catch(() => undefined)
    }
    try {
      const turn = await this.semaphore.acquire(this.mark({ ...call.getRequestOptions(), ttlMs: TURN_TTL_MS }))
      return () => end(turn)
    } catch (error) {
      end()
      throw error
    }
  }

  /** Once a call has failed, those behind it fail too, so that none passes it. */
  private async tryBatches(): Promise<void> {
    this.isTrying = true
    // Collects the calls of a burst. The first would have found the queue empty, so no priority passes it.
    await undefined
    for (let fixedCount = 1; this.attempts.length > 0; fixedCount = 0) {
      const byPriority = this.attempts.splice(fixedCount).sort((a, b) => b.permits.call.priority - a.permits.call.priority)
      for (const attempt of byPriority) this.attempts.push(attempt)
      const batch = this.attempts.splice(0, Math.min(MAX_BATCH_SIZE, this.maxCalls)).filter(({ settle }) => settle !== undefined)
      const [isQueueEmpty, ...results] = await Promise.all([this.isEmpty(), ...batch.map(({ permits }) => permits.tryAll())])
      let isOpen = isQueueEmpty
      for (const [index, { permits, settle }] of batch.entries()) {
        if (settle !== undefined) isOpen &&= results[index] === true
        if (!isOpen || settle === undefined) void permits.release()
        settle?.(isOpen)
      }
      if (!isOpen) for (const { settle } of this.attempts.splice(0)) settle?.(false)
    }
    this.isTrying = false
  }

  private async isEmpty(): Promise<boolean> {
    try {
      const { held, pending } = await this.locksmith.query({ name: this.lockName })
      return held.length + pending.length === 0
    } catch {
      // The request for a turn waits for the store, or reports its error.
      return false
    }
  }
}
