/**
 * Orders the calls of a limiter with two quotas. A call that has to wait takes a turn before it collects its permits. Otherwise, all calls
 * that have the first quota would be ahead of any priority, and their permits would expire while they wait for the second.
 */

import type { HeldLock, Locksmith } from '../api.js'
import type { Clock } from '../util/time/clock.js'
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
    const { services } = this
    const shared = sharedTurns.get(services) ?? { roundTrip: new RoundTrip(), requests: new Map() }
    sharedTurns.set(services, shared)
    return shared
  }

  private get clock(): Clock {
    return this.services.clock
  }

  /** Resolves to the call's permits if both quotas have room and no call is waiting. Otherwise, resolves to undefined. */
  async tryWithoutTurn({ quotas, call }: CallPermits): Promise<CallPermits | undefined> {
    const smoothing = this.meanWeight === 0 ? 1 : SMOOTHING
    this.meanWeight += smoothing * (call.weight - this.meanWeight)

    // If other calls are queued, this one needs a turn too. But while a batch is in flight, it lines up behind that batch. Otherwise, it
    // would request its turn before the earlier calls that are about to be refused.
    if (this.queuedCount > 0 && !this.isTrying) return undefined

    // The call may stop waiting while its requests are in flight, so the attempt has its own permits, which the batch then releases.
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
    const key = this.semaphore.name
    const requests = shared.requests.get(key) ?? new TurnRequests(this.createTurns(), this.clock.now())
    shared.requests.set(key, requests)
    requests.callCount += 1
    this.queuedCount += 1
    this.checkTurnCount(requests).catch(() => undefined)

    const end = (turn?: HeldLock) => {
      this.queuedCount -= 1
      requests.callCount -= 1
      if (requests.callCount === 0) {
        shared.requests.delete(key)
      } else {
        this.checkTurnCount(requests).catch(() => undefined)
      }
      // The turn decides only the order, so its loss does not matter.
      turn?.release().catch(() => undefined)
    }

    try {
      const turn = await requests.acquire(call)
      const { last } = requests
      let onEnd: () => void
      requests.last = { priority: call.priority, ended: new Promise((resolve) => (onEnd = resolve)) }

      // A distant store gets extra turns, so more calls collect their permits at once, and could start in any order. Each then follows
      // the previous call, unless it has a higher priority.
      const hasExtraTurns = requests.limit > this.request.limit
      const mustFollow = hasExtraTurns && last !== undefined && last.priority >= call.priority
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

  /**
   * Returns the semaphore from which to request turns. Its limit is the largest that any process needs, because a request with a smaller
   * one would block the store's queue. It shows the others only this process's own need, or they would keep each other's limits high.
   */
  private createTurns(): LimiterSemaphore {
    const callCount = Math.min(this.maxCalls, this.maxWeight / this.meanWeight)
    const ownTurnCount = Math.max(this.request.limit, getDistantTurnCount(callCount, this.windowMs, this.shared.roundTrip))
    const limit = Math.max(ownTurnCount, this.fleetTurnCount)
    if (limit === this.request.limit) return this
    return new LimiterSemaphore(this.locksmith, this.request.name, 'queue', limit, ownTurnCount)
  }

  /** The store may have become slower since the calls began to wait, or a distant process may have joined them. */
  private async checkTurnCount(requests: TurnRequests): Promise<void> {
    if (this.clock.now() - requests.checkedAtMs < CHECK_EVERY_MS) return

    requests.checkedAtMs = Number.POSITIVE_INFINITY
    await this.readQueue()
    requests.checkedAtMs = this.clock.now()
    if (!this.shared.roundTrip.isDoubtful) requests.raiseLimit(this.createTurns(), this.fleetTurnCount)
  }

  /** Tries both quotas for all `attempts`, one batch at a time. Once a call is refused, so are all behind it, so that none passes it. */
  private async tryBatches(): Promise<void> {
    this.isTrying = true
    // Lets the other calls of a synchronous burst join the first batch.
    await undefined

    // The first call arrived when no other was waiting, so it keeps its place whatever the priorities of the others.
    let fixedCount = 1
    while (this.attempts.length > 0) {
      const batch = this.takeBatch(fixedCount)
      fixedCount = 0

      const [isQueueEmpty, ...results] = await Promise.all([this.readQueue(), ...batch.map(({ permits }) => permits.tryAll())])
      const refused = admitInOrder(batch, results, isQueueEmpty)
      if (isQueueEmpty && refused.length === 0) continue

      // The refused calls will request turns, whose number depends on the round trip. If that is in doubt, it is measured again first.
      if (this.shared.roundTrip.isDoubtful) await this.readQueue()
      for (const { settle } of [...refused, ...this.attempts.splice(0)]) settle?.(false)
    }
    this.isTrying = false
  }

  /** Removes the next attempts by priority, and returns those whose calls still wait. @param fixedCount how many stay at the front */
  private takeBatch(fixedCount: number): Attempt[] {
    const byPriority = this.attempts.splice(fixedCount).sort((a, b) => b.permits.call.priority - a.permits.call.priority)
    for (const attempt of byPriority) this.attempts.push(attempt)

    const batch = this.attempts.splice(0, Math.min(MAX_BATCH_SIZE, this.maxCalls))
    return batch.filter(({ settle }) => settle !== undefined)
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
      // If the store fails, the calls go on to request turns. Those requests wait for the store, or report its error.
      return false
    }
  }
}

/**
 * Gives the calls of a batch their permits, up to the first waiting call that did not get both. Releases all other permits, and returns
 * the refused attempts, which are not settled yet.
 *
 * @param results whether each attempt got its permits
 * @param isQueueEmpty if false, an earlier call of some process has a turn or waits for one, and the whole batch is refused
 */
function admitInOrder(batch: readonly Attempt[], results: readonly boolean[], isQueueEmpty: boolean): Attempt[] {
  const refused: Attempt[] = []
  let isAdmitting = isQueueEmpty
  for (const [index, attempt] of batch.entries()) {
    const { permits, settle } = attempt
    const isWaiting = settle !== undefined
    if (isWaiting && !results[index]) isAdmitting = false

    if (!isAdmitting) {
      void permits.release()
      refused.push(attempt)
    } else if (isWaiting) {
      settle(true)
    } else {
      void permits.release()
    }
  }
  return refused
}
