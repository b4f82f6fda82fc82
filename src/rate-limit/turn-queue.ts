/**
 * Orders the calls of a limiter with two quotas. A call that has to wait takes a turn before it collects its permits. Otherwise, all calls
 * that have the first quota would be ahead of any priority, and their permits would expire while they wait for the second.
 */

import type { HeldLock, Locksmith } from '../api.js'
import { type Clock, storeClock } from '../util/time/clock.js'
import { CallPermits } from './call-permits.js'
import { LimiterSemaphore } from './limiter-semaphore.js'
import { getDistantTurnCount, getMinTurnCount, RoundTrip } from './turn-count.js'
import { TurnRequests } from './turn-requests.js'

/** While calls wait, the number of turns is checked at most this often. */
const CHECK_EVERY_MS = 2_000
/** The share by which the mean weight follows each call. */
const SMOOTHING = 0.1
/** How many calls try both quotas together. If a quota is used up, each has to release the other. */
const MAX_BATCH_SIZE = 256
/** How long a call waits for its attempt, even after its deadline. */
const MIN_ATTEMPT_WAIT_MS = 250

interface Attempt {
  readonly permits: CallPermits
  /** Undefined once the call has stopped waiting for the attempt. */
  settle: ((hasPermits: boolean) => void) | undefined
}

export interface Turn {
  /** Resolves when the previous call of this locksmith has started or given up. Undefined if this call need not wait for that. */
  readonly previous: Promise<void> | undefined
  end(): void
}

/** What the limiters of one locksmith share, because an application may create one for each call. */
interface SharedTurns {
  readonly roundTrip: RoundTrip
  /** By lock name, while calls have a turn or wait for one. */
  readonly requests: Map<string, TurnRequests>
}

const sharedTurns = new WeakMap<object, SharedTurns>()

export class TurnQueue extends LimiterSemaphore {
  /** The calls of this limiter that have a turn or wait for one. */
  private queuedCount = 0
  /** The calls that will try both quotas in the next batch. */
  private readonly attempts: Attempt[] = []
  private isTrying = false
  /** The most turns that a process in the queue needed at the last read. */
  private fleetTurnCount = 0
  private meanWeight = 0

  constructor(
    private readonly locksmith: Locksmith,
    name: string,
    private readonly maxCalls: number,
    private readonly maxWeight: number,
    private readonly windowMs: number,
  ) {
    super(locksmith, name, 'queue', getMinTurnCount(maxCalls, windowMs))
  }

  private get shared(): SharedTurns {
    const key = this.services ?? this.locksmith
    const shared = sharedTurns.get(key) ?? { roundTrip: new RoundTrip(), requests: new Map() }
    sharedTurns.set(key, shared)
    return shared
  }

  private get clock(): Clock {
    return this.services?.clock ?? storeClock
  }

  /** Resolves to the call's permits if both quotas have room and no call is waiting. Otherwise, resolves to undefined. */
  async tryWithoutTurn({ quotas, call }: CallPermits): Promise<CallPermits | undefined> {
    this.meanWeight += (this.meanWeight === 0 ? 1 : SMOOTHING) * (call.weight - this.meanWeight)
    // During a batch, the call would pass those that are about to be refused.
    if (this.queuedCount > 0 && !this.isTrying) return undefined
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

  async takeTurn({ call }: CallPermits): Promise<Turn> {
    const { shared } = this
    // The semaphore of a stub may have no name.
    const key = this.semaphore.name ?? this.lockName
    const requests = shared.requests.get(key) ?? new TurnRequests(this.createTurns(), this.clock.now())
    shared.requests.set(key, requests)
    requests.callCount += 1
    this.queuedCount += 1
    this.checkTurnCount(requests).catch(() => undefined)
    const end = (turn?: HeldLock) => {
      this.queuedCount -= 1
      requests.callCount -= 1
      if (requests.callCount === 0) shared.requests.delete(key)
      else this.checkTurnCount(requests).catch(() => undefined)
      // The turn decides only the order, so its loss does not matter.
      turn?.release().catch(() => undefined)
    }
    try {
      const turn = await requests.acquire(call)
      const { last } = requests
      let onEnd: () => void
      requests.last = { priority: call.priority, ended: new Promise((resolve) => (onEnd = resolve)) }
      // The further turns for a distant store must not let calls pass each other.
      const mustFollow = requests.limit > this.request.limit && last !== undefined && last.priority >= call.priority
      return {
        previous: mustFollow ? last.ended : undefined,
        end() {
          onEnd()
          end(turn)
        },
      }
    } catch (error) {
      end()
      throw error
    }
  }

  /** With fewer turns than another process, a request would block the queue. It shows only its own need, so that the number can fall again. */
  private createTurns(): LimiterSemaphore {
    const callCount = Math.min(this.maxCalls, this.maxWeight / this.meanWeight)
    const count = Math.max(this.request.limit, getDistantTurnCount(callCount, this.windowMs, this.shared.roundTrip))
    const limit = Math.max(count, this.fleetTurnCount)
    return limit === this.request.limit ? this : new LimiterSemaphore(this.locksmith, this.request.name, 'queue', limit, count)
  }

  /** The store may have become slower since the calls began to wait, or a distant process may have joined them. */
  private async checkTurnCount(requests: TurnRequests): Promise<void> {
    if (this.clock.now() - requests.checkedAtMs < CHECK_EVERY_MS) return
    requests.checkedAtMs = Number.POSITIVE_INFINITY
    await this.readQueue()
    requests.checkedAtMs = this.clock.now()
    if (!this.shared.roundTrip.isDoubtful) requests.raiseLimit(this.createTurns(), this.fleetTurnCount)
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
      const [isQueueEmpty, ...results] = await Promise.all([this.readQueue(), ...batch.map(({ permits }) => permits.tryAll())])
      let isOpen = isQueueEmpty
      const refused: Attempt[] = []
      for (const [index, { permits, settle }] of batch.entries()) {
        if (settle !== undefined) isOpen &&= results[index] === true
        if (!isOpen || settle === undefined) void permits.release()
        if (isOpen) settle?.(true)
        else refused.push(batch[index] as Attempt)
      }
      if (isOpen) continue
      if (this.shared.roundTrip.isDoubtful) await this.readQueue()
      for (const { settle } of [...refused, ...this.attempts.splice(0)]) settle?.(false)
    }
    this.isTrying = false
  }

  /** Resolves to whether the queue is empty, and records what decides the number of turns. */
  private async readQueue(): Promise<boolean> {
    try {
      const sentAtMs = this.clock.now()
      const { held, pending } = await this.locksmith.query({ name: this.lockName })
      this.shared.roundTrip.record(this.clock.now() - sentAtMs)
      this.fleetTurnCount = [...held, ...pending].reduce((count, { limit }) => Math.max(count, limit ?? 0), 0)
      return held.length + pending.length === 0
    } catch {
      // The request for a turn waits for the store, or reports its error.
      return false
    }
  }
}
