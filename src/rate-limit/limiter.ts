/**
 * Runs the calls of a rate limiter. A call takes its concurrency slot ("slot" in this file) before its quota. In the other order, calls
 * that have quota would pile up while they wait for slots, and then start together.
 */

import { type HeldLock, isLockError, LockClosedError, type Locksmith, type LockTimeoutError } from '../api.js'
import { MAX_PERMITS } from '../checks.js'
import type { LimiterLock, LimiterServices } from '../limiter-contract.js'
import { getSinceLastStartMs, hasFreeQuota, type LimiterEntries, type LimiterSummary, summarizeLimiter } from '../locks/limiter-summary.js'
import { withTimeout } from '../util/async/timeout.js'
import { Call } from './call.js'
import { CallPermits } from './call-permits.js'
import { LimiterSemaphore } from './limiter-semaphore.js'
import { createLateError, createTimeoutError, describeCall, toLimiterError } from './messages.js'
import { checkPauseMs, type RateLimiterOptions } from './options.js'
import { Pauses } from './pauses.js'
import { Quota } from './quota.js'
import { type Turn, TurnQueue } from './turn-queue.js'
import { readEntries, SharedUsage } from './usage.js'
import { trackWindow } from './window-check.js'

/** The `retryAfterMs` of a call that found all slots taken. It is a guess, because nothing tells when a running call will end. */
const BUSY_RETRY_MS = 1_000
/** How often a call extends its permits, or replaces a lost slot, even after its deadline. */
const MAX_LATE_ATTEMPTS = 3
/** A call may hold the very permits for which the call of the previous turn waits. After this many extensions, it passes that call. */
const MAX_ORDERED_ATTEMPTS = 3
/** How much longer than `waitMs` a call may take to describe its timeout. */
const LOOKUP_TIMEOUT_MS = 100

type Slot = HeldLock & LimiterLock

/** Why a call has not started: a single attempt found no room, or the call has lost its slot, or could not confirm its permits. */
type Obstacle = 'concurrency' | 'quota' | 'lost slot' | 'late'

export class Limiter {
  private readonly weightQuota: Quota | undefined
  private readonly quotas: readonly Quota[]
  private readonly slots: LimiterSemaphore | undefined
  private readonly turns: TurnQueue | undefined
  private readonly pauses: readonly Pauses[]
  private readonly usage: SharedUsage

  constructor(
    private readonly locksmith: Locksmith,
    private readonly name: string,
    private readonly options: RateLimiterOptions,
  ) {
    const { windowMs, maxCalls, maxWeight, concurrency } = options
    const hasSlots = concurrency !== undefined
    if (maxWeight !== undefined) this.weightQuota = new Quota(locksmith, name, 'weight', maxWeight, windowMs, hasSlots)
    const callsQuota = maxCalls === undefined ? undefined : new Quota(locksmith, name, 'calls', maxCalls, windowMs, hasSlots)
    this.quotas = [this.weightQuota, callsQuota].filter((quota) => quota !== undefined)
    if (hasSlots) this.slots = new LimiterSemaphore(locksmith, name, 'concurrency', concurrency)
    if (maxCalls !== undefined && maxWeight !== undefined) this.turns = new TurnQueue(locksmith, name, maxCalls, maxWeight, windowMs)
    this.pauses = this.quotas.map((quota) => new Pauses(quota))
    this.usage = new SharedUsage(locksmith, this.locks, windowMs, () => this.services)
  }

  get services(): LimiterServices {
    // The options have at least one quota.
    return (this.quotas[0] as Quota).services
  }

  /** Resolves to the callback's result. If `isTry` is set, may resolve to the time until a retry instead. */
  async run<T>(args: readonly unknown[], isTry: boolean): Promise<{ value: T } | { retryAfterMs: number }> {
    const call = new Call<T>(this.name, args, isTry, this.options.maxWeight, this.services)
    let outcome: { value: T } | Obstacle = 'lost slot'
    try {
      for (let attempt = 0; outcome === 'lost slot'; attempt++) {
        outcome = isLate(call, attempt) ? 'late' : await this.runInSlot(call)
      }
    } catch (error) {
      throw call.hasStarted ? error : await this.reportFailure(call, error)
    }

    if (typeof outcome === 'object') return outcome
    if (outcome === 'late') {
      const error = createLateError(this.name)
      call.report('failed', error)
      throw error
    }

    // A single attempt has found no room: that of tryUsing(), or of using() with a `waitMs` of 0.
    call.report('refused')
    if (isTry) return { retryAfterMs: await this.getRetryAfterMs(call, outcome) }
    throw await this.explainTimeout(call, outcome === 'quota' ? undefined : this.slots?.lockName)
  }

  async pause(ms: unknown): Promise<void> {
    const durationMs = checkPauseMs(ms)
    if (durationMs === 0) return
    const { services } = this
    try {
      await Promise.all(this.pauses.map((pauses) => pauses.add(services, durationMs)))
    } catch (error) {
      throw toLimiterError(error, `pause rate limiter ${JSON.stringify(this.name)}`)
    } finally {
      this.usage.invalidate()
    }
  }

  async summarize(): Promise<LimiterSummary> {
    return summarizeLimiter(await readEntries(this.locksmith, this.locks), this.options)
  }

  private get locks(): readonly LimiterSemaphore[] {
    return [...this.quotas, this.turns, this.slots].filter((lock) => lock !== undefined)
  }

  private async runInSlot<T>(call: Call<T>): Promise<{ value: T } | Obstacle> {
    const { slots } = this
    if (slots === undefined) return this.runInQuota(call, undefined)

    const options = slots.mark(call.getRequestOptions())
    const run = (slot: Slot) => this.runInQuota(call, slot)
    if (!call.isSingleAttempt) return slots.semaphore.using(options, run)
    return (await slots.semaphore.tryUsing(options, run)).value ?? 'concurrency'
  }

  /** Takes the call's permits, and starts the callback at a moment when they outlast a whole window. */
  private async runInQuota<T>(call: Call<T>, slot: Slot | undefined): Promise<{ value: T } | Obstacle> {
    const { fn } = call
    let permits = new CallPermits(this.quotas, call)
    let turn: Turn | undefined
    let running: T | Promise<T>
    let endCall: (() => void) | undefined
    try {
      // A call that has to wait for two quotas takes a turn first. Otherwise, all calls that have the first quota would be ahead of any
      // priority, and their permits would expire while they wait for the second.
      const mayWaitForTwoQuotas = permits.quotas.length > 1 && !call.isSingleAttempt
      if (this.turns !== undefined && mayWaitForTwoQuotas) {
        const taken = await this.turns.tryWithoutTurn(permits)
        if (taken === undefined) {
          turn = await this.turns.takeTurn(permits)
        } else {
          // The call could have stopped waiting while the requests were in flight, so they collected their permits in a separate object.
          permits = taken
        }
      }

      for (let attempt = 0; ; attempt++) {
        const hasPermits = await permits.takeMissing()
        if (!hasPermits) return 'quota'

        // The call of the previous turn starts first, even if this one has got its permits earlier.
        if (turn?.previous !== undefined && attempt < MAX_ORDERED_ATTEMPTS) await permits.waitWhileCovered(turn.previous)
        call.signal?.throwIfAborted()
        this.assertOpen()
        if (isLost(slot)) return 'lost slot'

        // The subscribers of the event run synchronously and may use up the permits' margin, so the check is repeated after them.
        // Nothing may be awaited between the second check and the callback.
        if (this.mayStart(permits, slot)) call.report('started', undefined, slot?.claimId)
        if (this.mayStart(permits, slot)) break

        // Too little is left of the lease of a permit, or of the slot.
        if (isLate(call, attempt)) return 'late'
        await permits.extendOrRelease(this.extendUnlessFresh(slot))
      }

      call.hasStarted = true
      endCall = this.beginCall()
      running = invoke(fn)
    } finally {
      // Releasing the turn can block the event loop, so it must not happen between the last check and the start of the callback.
      turn?.end()
      if (call.hasStarted) {
        permits.spend()
      } else {
        await permits.release()
      }
    }

    try {
      const value = await running
      await this.correct(call, permits, value)
      return { value }
    } finally {
      // The call has ended, so no refund will follow. Telling the store only saves space: the weight counts either way.
      permits.keepWeight()
      endCall?.()
    }
  }

  /** `close()` waits only for the callbacks that are already running, so no further one may start. */
  private assertOpen(): void {
    if (this.services.isClosed) throw new LockClosedError('The locksmith was closed', { key: this.name })
  }

  /** Registers a running callback. Returns the function to call when it has ended. */
  private beginCall(): () => void {
    const { services } = this
    const endForClose = services.beginCall?.()
    const endForWindow = trackWindow(services, this.name, this.options.windowMs)
    return () => {
      endForWindow()
      endForClose?.()
    }
  }

  private mayStart(permits: CallPermits, slot: Slot | undefined): boolean {
    return permits.coverWindow && this.isFresh(slot)
  }

  /** Whether a slot can outlast a renewal that fails. Its call may have waited for quota through an outage. */
  private isFresh(slot: Slot | undefined): boolean {
    return slot === undefined || slot.remainingMs > this.services.ttlMs / 2
  }

  private extendUnlessFresh(slot: Slot | undefined): Promise<void> | undefined {
    return this.isFresh(slot) ? undefined : slot?.extend()
  }

  /** Applies `actualWeight`. Never rejects, because the caller must get the result. */
  private async correct(call: Call, permits: CallPermits, result: unknown): Promise<void> {
    const { actualWeight } = call
    if (actualWeight === undefined || this.weightQuota === undefined) return
    try {
      const weight = actualWeight(result as never) ?? call.weight
      const isValid = typeof weight === 'number' && weight >= 0 && weight < Number.POSITIVE_INFINITY
      if (!isValid) {
        // If `actualWeight` is an async function, it has returned a promise, whose rejection must not be unhandled.
        Promise.resolve(weight).catch(() => undefined)
        throw new Error(`actualWeight must return a number of at least 0 or undefined, but returned ${describeValue(weight)}`)
      }
      await permits.correct(this.weightQuota, Math.min(Math.ceil(weight), MAX_PERMITS))
    } catch (error) {
      if (isLockError(error, 'LOCK_CLOSED')) return

      const problem = `Failed to correct the weight of a call of rate limiter ${JSON.stringify(this.name)}, so its estimate counts`
      const key = isLockError(error) ? 'CORRECTION of the store' : 'CORRECTION'
      this.services.warnings.warnOnce('CORRECTION', `${problem}: ${Object(error).message ?? 'actualWeight threw'}`, key, this.name)
    }
  }

  private async getRetryAfterMs({ weight }: Call, obstacle: Obstacle): Promise<number> {
    const { windowMs } = this.options
    const busyMs = obstacle === 'concurrency' ? Math.min(BUSY_RETRY_MS, windowMs) : undefined
    const estimate = (entries: LimiterEntries) => {
      this.checkWindows(entries, weight)
      return Math.max(busyMs ?? 1, summarizeLimiter(entries, { ...this.options, weight }).retryAfterMs)
    }
    return this.usage.read().then(estimate, () => busyMs ?? windowMs)
  }

  /** For a single attempt. The locksmith runs the same check for a call that waits. @throws LockConflictError */
  private checkWindows({ held }: LimiterEntries, weight: number): void {
    for (const quota of this.quotas) {
      const error = quota.windowCheck.getError(held, quota.getPermits(weight))
      if (error !== undefined) throw error
    }
  }

  /** Returns the error for a call that has stopped waiting. The reason of its signal belongs to the caller, and is not changed. */
  private async reportFailure(call: Call, cause: unknown): Promise<unknown> {
    const isAbort = call.signal?.aborted && (cause === call.signal.reason || !isLockError(cause))
    if (isAbort) {
      call.report('aborted', cause)
      return cause
    }

    const isTimeout = isLockError(cause, 'LOCK_TIMEOUT')
    const error = isTimeout ? await this.explainTimeout(call, cause.key, cause) : toLimiterError(cause, describeCall(this.name))
    call.report(isTimeout ? 'timeout' : 'failed', error)
    return error
  }

  /** @param lockName the lock that was busy. Default: a quota without room */
  private async explainTimeout(call: Call, lockName: string | undefined, original?: LockTimeoutError): Promise<LockTimeoutError> {
    const { waitMs, weight, clock } = call
    const entries = await withTimeout(LOOKUP_TIMEOUT_MS, clock, this.usage.read(), () => new Error('no answer')).catch(() => undefined)
    if (entries !== undefined && call.isSingleAttempt) this.checkWindows(entries, weight)
    const summary = entries && summarizeLimiter(entries, { ...this.options, weight })

    // The weight quota is the first. If it has room for the call, the limit on calls must have refused it.
    const fitsWeightQuota = summary !== undefined && summary.weight + weight <= (summary.maxWeight ?? 0)
    const fullQuota = fitsWeightQuota ? this.quotas.at(-1) : this.quotas[0]
    const key = lockName ?? fullQuota?.lockName
    const holders = original?.holders.length ? original.holders : (entries?.held.filter(({ name }) => name === key) ?? [])
    // The locksmith's timeout for a slot can say more than this error, such as a deadlock. Of other timeouts, only the cause is kept.
    const cause = key === this.slots?.lockName ? original : original?.cause

    const hasQuota = entries === undefined || hasFreeQuota(entries, { ...this.options, weight })
    const sinceLastStartMs = getSinceLastStartMs([...holders, ...(entries?.held ?? [])])
    return createTimeoutError(this.name, this.options, { waitMs, weight, key, holders, summary, hasQuota, sinceLastStartMs, cause })
  }
}

/** Turns an exception into a rejection, without delaying a result. */
function invoke<T>(fn: () => T | Promise<T>): T | Promise<T> {
  try {
    return fn()
  } catch (error) {
    return Promise.reject(error)
  }
}

const isLate = (call: Call, attempt: number): boolean => attempt >= MAX_LATE_ATTEMPTS && call.remainingMs <= 0

function isLost(slot: Slot | undefined): boolean {
  const hasEnded = slot?.state === 'lost' || slot?.state === 'released'
  // The locksmith warns about a lost lock unless its holder has read the signal. The limiter handles this loss, so it reads the signal.
  return hasEnded && slot.signal.aborted
}

const describeValue = (value: unknown): string => (typeof value === 'number' ? String(value) : `a value of the type ${typeof value}`)
