/** Several locks held as one. All processes acquire them in the same order, so that requests for overlapping names cannot deadlock. */

import type { LeaseState } from '../lease/lease.js'
import { AbortController } from '../util/time/native-timers.js'
import type { Warnings } from '../warnings.js'
import type { ManagedLock, ReleaseOutcome } from './held-lock.js'
import { reportLossInBlock, watchSignal } from './loss-report.js'
import { PrintableLock } from './printable-lock.js'
import { mergeSerializedLocks } from './serialization.js'

/** Returns the names in acquisition order: sorted by UTF-16 code units, without duplicates. */
export function acquisitionOrder(names: readonly string[]): string[] {
  return [...new Set(names)].sort()
}

/** Combines the locks on single names into one lock. */
export function combineLocks(locks: readonly ManagedLock[]): ManagedLock {
  return locks.length === 1 ? (locks[0] as ManagedLock) : new MultiHeldLock(locks)
}

/** Not AbortSignal.any(): Node.js 20 never garbage collects a composite signal that has a listener. */
function combineSignals(locks: readonly ManagedLock[]): AbortSignal {
  const controller = new AbortController()
  for (const { unwatchedSignal: signal } of locks) {
    const abort = () => controller.abort(signal.reason)
    if (signal.aborted) abort()
    else signal.addEventListener('abort', abort, { once: true })
  }
  return controller.signal
}

/** @throws the first failure */
function combineOutcomes(settled: readonly PromiseSettledResult<ReleaseOutcome>[]): ReleaseOutcome {
  for (const result of settled) if (result.status === 'rejected') throw result.reason
  const outcomes = settled.map((result) => (result as PromiseFulfilledResult<ReleaseOutcome>).value)
  return outcomes.find((outcome) => outcome.reason === 'lost') ?? outcomes.find((outcome) => !outcome.released) ?? { released: true }
}

function isLoss(result: PromiseSettledResult<ReleaseOutcome> | undefined): boolean {
  return result?.status === 'fulfilled' && result.value.reason === 'lost'
}

export class MultiHeldLock extends PrintableLock implements ManagedLock {
  #signal: AbortSignal | undefined
  readonly names: readonly string[]
  isReleaseUnconfirmed = false

  constructor(readonly locks: readonly ManagedLock[]) {
    super()
    this.names = Object.freeze(locks.map((lock) => lock.name))
  }

  get signal(): AbortSignal {
    return watchSignal(this, this.unwatchedSignal)
  }

  /** Created lazily, because the lock of an owner is checked for as long as its signal may be in use. */
  get unwatchedSignal(): AbortSignal {
    this.#signal ??= combineSignals(this.locks)
    return this.#signal
  }

  get name(): string {
    return this.names.join(', ')
  }

  /** All locks start with the same token. If a reentrant call raises it, the new token applies once every lock has it. */
  get fencingToken(): number {
    return Math.min(...this.locks.map((lock) => lock.fencingToken))
  }

  /** The worst state of the locks: if one is lost, all count as lost. */
  get state(): LeaseState {
    const states = this.locks.map((lock) => lock.state)
    for (const worst of ['lost', 'released', 'unknown'] as const) if (states.includes(worst)) return worst
    return 'held'
  }

  get remainingMs(): number {
    return Math.min(...this.locks.map((lock) => lock.remainingMs))
  }

  /** All locks come from one request. */
  get throwIfLost(): boolean | undefined {
    return (this.locks[0] as ManagedLock).throwIfLost
  }

  get isGuarded(): boolean {
    return this.locks.every((lock) => lock.isGuarded)
  }

  get hasSeenLoss(): boolean {
    return this.locks.some((lock) => lock.hasSeenLoss)
  }

  set hasSeenLoss(hasSeen: boolean) {
    for (const lock of this.locks) lock.hasSeenLoss = hasSeen
  }

  get isLossKnown(): boolean {
    return this.locks.some((lock) => lock.isLossKnown)
  }

  set isLossKnown(isKnown: boolean) {
    for (const lock of this.locks) lock.isLossKnown = isKnown
  }

  get warnings(): Warnings {
    return (this.locks[0] as ManagedLock).warnings
  }

  get isRevoked(): boolean {
    return this.locks.some((lock) => lock.isRevoked)
  }

  assertHeld(): void {
    for (const lock of this.locks) lock.assertHeld()
  }

  async extend(ttlMs?: number): Promise<void> {
    await Promise.all(this.locks.map((lock) => lock.extend(ttlMs)))
  }

  async downgrade(): Promise<void> {
    for (const lock of this.locks) await lock.downgrade()
  }

  /** Releases the locks in reverse order. `released` is true only if every one of them was released. */
  async release(): Promise<ReleaseOutcome> {
    return combineOutcomes(await Promise.allSettled(this.locks.toReversed().map((lock) => lock.release())))
  }

  /** The loss of any name is the outcome, because a callback succeeds despite a failed release. Such a failure then becomes a warning. */
  async releaseUnlessDetached(): Promise<ReleaseOutcome> {
    const locks = this.locks.toReversed()
    const settled = await Promise.allSettled(locks.map((lock) => lock.releaseUnlessDetached()))
    const lost = locks.filter((_, index) => isLoss(settled[index]))
    this.isReleaseUnconfirmed = lost.length > 0 && lost.every((lock) => lock.isReleaseUnconfirmed)
    if (lost.length === 0 || this.isReleaseUnconfirmed) return combineOutcomes(settled)

    const failure = settled.find((result) => result.status === 'rejected')
    if (failure !== undefined) this.warnings.publish('LOCK_UNAVAILABLE', (failure.reason as Error).message, this.name)
    return { released: false, reason: 'lost' }
  }

  serialize(): string {
    return mergeSerializedLocks(this.locks.map((lock) => lock.serialize()))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    reportLossInBlock(this, await this.releaseUnlessDetached())
  }
}
