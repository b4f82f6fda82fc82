/**
 * The `reentrant` option. An acquire call (claim) inside a callback (section) that holds the same lock would wait forever. With this
 * option, such claims share the section's lock, one at a time. The async context determines which section a claim is in.
 *
 * A *hold* in these comments is a nested hold: one claim's right to use the section's lock. See nested-holds.ts.
 */

import { LockLostError, LockOptionError, LockUnavailableError } from '../../errors.js'
import type { LeaseState } from '../../lease/lease.js'
import type { HeldLock, ManagedLock, NestedHolder, ReleaseOutcome, SingleHeldLock } from '../../locks/held-lock.js'
import type { LockMode } from '../../locks/lock-definition.js'
import { reportLossInBlock, watchSignal } from '../../locks/loss-report.js'
import { EXCLUSIVE } from '../../locks/mutex.js'
import { PrintableLock } from '../../locks/printable-lock.js'
import type { ResolvedAcquireOptions } from '../../options/acquire.js'
import { getAbortReason } from '../../util/async/abort.js'
import { LinkedList } from '../../util/collections/linked-list.js'
import { nextSequenceNumber } from '../../util/sequence.js'
import type { Clock, Timer } from '../../util/time/clock.js'
import type { Warnings } from '../../warnings.js'
import { getLockContext, getLockParts, isReleasedOrLost, type LockContext, runWithHeldLocks } from './lock-context.js'
import { type NestedHold, NestedHoldQueue, type NestedHoldRequest } from './nested-holds.js'

type Part = SingleHeldLock | ReentrantHandle

/** The lock that a claim can share: that of the innermost enclosing section that holds the name. */
interface EnclosingLock {
  readonly lock: SingleHeldLock
  readonly holdQueue: NestedHoldQueue
  /** The holds of intermediate sections whose mode is weaker than the claim's, innermost first. */
  readonly intermediateHolds: readonly NestedHold[]
}

interface NestedClaim extends NestedHoldRequest {
  /** The claim's lock manager. */
  readonly manager: { readonly clock: Clock; readonly isClosed: boolean }
  readonly signal: AbortSignal | undefined
  readonly throwIfLost: boolean | undefined
  /** Undefined if it is the locksmith's default. */
  readonly ttlMs: number | undefined
  readonly maxHoldMs: number
}

/** For each lock, the queue of the claims directly inside the section that acquired it. */
const rootQueues = new WeakMap<SingleHeldLock, NestedHoldQueue>()
/** For each lock, the sequence number at which the last hold that called `guard()` ended. */
const guardedHoldEndedAt = new WeakMap<SingleHeldLock, number>()

/** The locks of a section by name. A nested claim may ask for each of thousands. */
const partsByName = new WeakMap<readonly Part[], ReadonlyMap<string, Part>>()

/** A claim that has waited this long for a hold may be deadlocked with a sibling that awaits it. */
const SLOW_WAIT_MS = 5_000

/** Runs `work` so that nested claims can share the lock. */
export async function runReentrantSection<T>(
  lock: HeldLock,
  getStoreId: LockContext['getStoreId'],
  work: () => T | Promise<T>,
  reentrancy: NonNullable<LockContext['reentrancy']>,
): Promise<T> {
  const parts = getLockParts(lock) as readonly Part[]
  for (const part of parts) {
    if (!(part instanceof ReentrantHandle)) rootQueues.set(part, new NestedHoldQueue(reentrancy.lockMode))
  }

  try {
    return await runWithHeldLocks(parts, getStoreId, work, reentrancy)
  } finally {
    for (const part of parts) {
      if (part instanceof ReentrantHandle) continue
      rootQueues.get(part)?.close()
      // Nested calls that were not awaited are still running, but the lock is about to be released: abort their signal.
      if (part.nestedHolders?.first !== undefined) part.requestStop('the callback that held it has finished', undefined)
    }
  }
}

/** Waits until the claim may share the lock. Resolves to undefined if no enclosing section holds the name, and to null on timeout. */
export async function shareEnclosingLock(name: string, claim: NestedClaim, waitMs: number): Promise<ReentrantHandle | undefined | null> {
  const { manager, lockMode, signal } = claim
  const { clock } = manager
  const enclosing = findEnclosingLock(manager, name, lockMode)
  if (enclosing === undefined) return undefined

  const { lock, holdQueue, intermediateHolds } = enclosing
  const deadlineMs = clock.now() + waitMs
  let warningTimer: Timer | undefined
  const onWaiting = () => {
    warningTimer = clock.after(SLOW_WAIT_MS, () => warnSlowWait(lock))
  }
  // During shutdown, only claims that do not have to wait may proceed.
  const isGone = () => isReleasedOrLost(lock) || (lock.unwatchedSignal.aborted && manager.isClosed)
  const wait = { waitMs, signal, onWaiting }
  const hold = await holdQueue.acquire(claim, wait, clock, lock.unwatchedSignal, isGone).finally(() => warningTimer?.cancel())
  if (hold === null) return null
  // The section no longer holds the lock, so the name is acquired from the store.
  if (hold === 'ended') return undefined

  // A sibling that called `guard()` may have left its transaction open. Only claims made before that sibling's hold ended wait for the
  // transaction. A later claim may be part of it and would wait for itself.
  const followsGuard = (guardedHoldEndedAt.get(lock) ?? 0) > claim.sequenceNumber
  const isUnguarded = !followsGuard || (await waitForCommit(lock, hold, claim, () => !isGone() && clock.now() < deadlineMs))
  if (!isUnguarded || isReleasedOrLost(lock)) {
    hold.release()
    // If the lock is gone, the name is acquired from the store. Otherwise the wait for the transaction has timed out.
    return isGone() ? undefined : null
  }

  if (!tryUpgrade(hold, intermediateHolds)) {
    hold.release()
    throw new LockOptionError(
      'reentrant',
      true,
      `cannot upgrade lock ${JSON.stringify(name)} while the enclosing callback shares it with concurrent calls`,
    )
  }

  warnIfTermsIgnored(lock, claim)
  return new ReentrantHandle(lock, hold, claim.throwIfLost)
}

/** Waits for the transaction that an earlier hold guarded. Resolves to false if it is still open, and releases `hold` on error. */
async function waitForCommit(lock: SingleHeldLock, hold: NestedHold, claim: NestedClaim, shouldWait: () => boolean): Promise<boolean> {
  const { name } = lock
  const { signal, manager } = claim
  const warningTimer = manager.clock.after(SLOW_WAIT_MS, () => warnSlowWait(lock, 'a transaction that called guard() is still open'))
  try {
    const hasEnded = await lock.waitUntilUnguarded(() => !signal?.aborted && shouldWait())
    if (signal?.aborted) throw getAbortReason(signal)
    return hasEnded
  } catch (error) {
    hold.release()
    if (signal?.aborted) throw getAbortReason(signal)
    const message = `Failed to check whether a transaction guards lock ${JSON.stringify(name)}: ${(error as Error).message}`
    throw new LockUnavailableError(message, { key: name, cause: error })
  } finally {
    warningTimer.cancel()
  }
}

/** Grants a stronger mode than the enclosing section's, such as a writer inside a reader, if no intermediate section has active siblings. */
function tryUpgrade(hold: NestedHold, intermediateHolds: readonly NestedHold[]): boolean {
  const levels = intermediateHolds.map((section) => [section, section.parentQueues[0]] as const)
  if (!levels.every(([section, queue]) => queue?.hasOnly(section))) return false
  for (const [, queue] of levels) queue?.add(hold)
  return true
}

/** A nested claim shares the lease of the enclosing lock, so it can neither lengthen that lease nor end it sooner. */
function warnIfTermsIgnored({ terms, warnings }: SingleHeldLock, { ttlMs = 0, maxHoldMs }: NestedClaim): void {
  const effect = 'has no effect in a nested reentrant call, which shares the enclosing lock. Set it on the outermost call'
  if (Math.min(ttlMs, maxHoldMs) > terms.ttlMs) warnings.warnOnce('NO_EFFECT', `A longer ttlMs ${effect}`)
  if (maxHoldMs !== terms.maxHoldMs && maxHoldMs < Number.POSITIVE_INFINITY) {
    warnings.warnOnce('NO_EFFECT', `The maxHoldMs option ${effect}`)
  }
}

const SIBLING_REASON = 'a concurrent reentrant call inside the same callback is using it. If one awaits the other, they deadlock'

function warnSlowWait({ name, warnings }: SingleHeldLock, reason = SIBLING_REASON): void {
  warnings.warnOnce('NESTED', `Still waiting for lock ${JSON.stringify(name)} after ${SLOW_WAIT_MS / 1_000} s: ${reason}`, 'NESTED', name)
}

/** For `once()` and `lead()`, which cannot share a lock. @throws LockOptionError if an enclosing section holds the name */
export function withoutSharing(manager: object, name: string, options: ResolvedAcquireOptions): typeof options & { reentrant: false } {
  if (!options.reentrant || findEnclosingLock(manager, name, EXCLUSIVE) === undefined) return { ...options, reentrant: false }
  throw new LockOptionError(
    'reentrant',
    true,
    `does not let once() or lead() share lock ${JSON.stringify(name)} with an enclosing callback. Use another name`,
  )
}

/** Finds the lock that a claim can share. @throws LockOptionError if the claim is exclusive and the section holds a shared lock */
function findEnclosingLock(manager: object, name: string, lockMode: LockMode): EnclosingLock | undefined {
  let innermost: NestedHoldQueue | undefined
  let intermediateHolds: NestedHold[] = []
  for (let section = getLockContext(); section !== undefined; section = section.outer) {
    const { reentrancy } = section
    if (reentrancy?.manager !== manager) continue
    const part = findPart(section.locks as readonly Part[], name)
    if (part === undefined) continue

    // An intermediate section: it only shares the lock, so the search continues outward for the section that acquired it.
    if (part instanceof ReentrantHandle) {
      // Code that was not awaited may outlive its section. The next enclosing section then applies.
      if (isReleasedOrLost(part)) continue
      innermost ??= part.nestedHold.children
      const isWeakerThanClaim = reentrancy.lockMode.mode !== 'exclusive' && !covers(reentrancy.lockMode, lockMode)
      if (isWeakerThanClaim) intermediateHolds.push(part.nestedHold)
      continue
    }

    // This section acquired the lock from the store.
    const queue = rootQueues.get(part)
    const isHeld = queue !== undefined && !queue.isClosed && !isReleasedOrLost(part)
    if (isHeld) {
      const isSufficient = part.isExclusive || covers(reentrancy.lockMode, lockMode)
      if (isSufficient) return { lock: part, holdQueue: innermost ?? queue, intermediateHolds }

      if (lockMode.mode === 'exclusive') {
        const reason = `cannot upgrade the shared lock ${JSON.stringify(name)} to exclusive: the request would wait for itself`
        throw new LockOptionError('reentrant', true, reason)
      }
    }

    // This lock is gone or does not cover the claim. A section further out may hold the name too, so the search starts over from there.
    innermost = undefined
    intermediateHolds = []
  }
  return undefined
}

function findPart(parts: readonly Part[], name: string): Part | undefined {
  const index = partsByName.get(parts) ?? new Map(parts.map((part) => [part.name, part]))
  partsByName.set(parts, index)
  return index.get(name)
}

/**
 * Returns the locks that enclosing sections hold as one lock with any of `names`. They need the token of a nested claim for these names
 * too, or its writes would fence off the later writes of those sections.
 */
export function getLinkedLocks(manager: object, names: readonly string[]): Part[] {
  const linkedNames = new Set(names)
  const linked: Part[] = []
  for (let section = getLockContext(); section !== undefined; section = section.outer) {
    const parts = section.reentrancy?.manager === manager ? (section.locks as readonly Part[]) : []
    if (!parts.some((part) => linkedNames.has(part.name) && !isReleasedOrLost(part))) continue
    linked.push(...parts.filter(({ name }) => !linkedNames.has(name)))
    for (const { name } of parts) linkedNames.add(name)
  }
  return linked
}

export function covers(held: LockMode, requested: LockMode): boolean {
  return requested.mode === 'counted' && held.limit === requested.limit && held.permits >= requested.permits
}

/** The handle of a claim that shares an enclosing section's lock. `guard()` reads `hold`, also from another copy of the package. */
class ReentrantHandle extends PrintableLock implements ManagedLock, NestedHolder {
  readonly name: string
  readonly names: readonly string[]
  readonly isReleaseUnconfirmed = false
  prev: NestedHolder | undefined
  next: NestedHolder | undefined
  isGuarded = false
  hasSeenLoss = false
  private isReleased = false
  private readonly guardCountAtStart: number

  constructor(
    readonly hold: SingleHeldLock,
    readonly nestedHold: NestedHold,
    readonly throwIfLost: boolean | undefined,
  ) {
    super()
    this.name = hold.name
    this.names = Object.freeze([hold.name])
    this.guardCountAtStart = hold.guardCount
    hold.nestedHolders ??= new LinkedList()
    hold.nestedHolders.add(this)
  }

  get isExclusive(): boolean {
    return this.nestedHold.request.lockMode.mode === 'exclusive'
  }

  get fencingToken(): number {
    return this.hold.fencingToken
  }

  get signal(): AbortSignal {
    return watchSignal(this, this.hold.signal)
  }

  get unwatchedSignal(): AbortSignal {
    return this.hold.unwatchedSignal
  }

  get state(): LeaseState {
    return this.isReleased ? 'released' : this.hold.state
  }

  get warnings(): Warnings {
    return this.hold.warnings
  }

  get remainingMs(): number {
    return this.isReleased ? 0 : this.hold.remainingMs
  }

  /** Shared with the enclosing sections, so that one loss causes one warning. */
  get isLossKnown(): boolean {
    return this.hold.isLossKnown
  }

  set isLossKnown(isKnown: boolean) {
    this.hold.isLossKnown = isKnown
  }

  /** The enclosing section releases the lock without waiting for nested calls that it did not await. */
  get isRevoked(): boolean {
    return !this.isReleased && this.hold.state === 'released'
  }

  assertHeld(): void {
    if (this.isReleased) throw new LockLostError(`Lock ${JSON.stringify(this.name)} was released`, { key: this.name })
    this.hasSeenLoss ||= isReleasedOrLost(this.hold)
    this.hold.assertHeld()
  }

  async extend(ttlMs?: number): Promise<void> {
    if (this.isReleased) this.assertHeld()
    try {
      await this.hold.extend(ttlMs)
    } catch (error) {
      this.hasSeenLoss ||= error instanceof LockLostError && isReleasedOrLost(this.hold)
      throw error
    }
  }

  async downgrade(): Promise<void> {
    throw new LockOptionError('reentrant', true, 'does not allow downgrading a nested lock. Downgrade the lock of the outermost callback')
  }

  /** Ends this hold. The lock itself is released when the enclosing section finishes. */
  async release(): Promise<ReleaseOutcome> {
    if (this.isReleased) return { released: false, reason: 'already released' }
    const { state } = this.hold
    this.isReleased = true
    if (this.hold.guardCount > this.guardCountAtStart) guardedHoldEndedAt.set(this.hold, nextSequenceNumber())
    this.nestedHold.release()
    this.hold.nestedHolders?.remove(this)
    if (state === 'released') return { released: false, reason: 'already released' }
    return state === 'lost' ? { released: false, reason: 'lost' } : { released: true }
  }

  /** Called when this lock is combined with others, which all get the same token. */
  raiseToken(fencingToken: number): Promise<void> {
    return this.hold.raiseToken(fencingToken)
  }

  serialize(): string {
    this.assertHeld()
    return this.hold.serialize()
  }

  /** The lock counts as lost if the enclosing callback has ended first, and has released it. */
  async releaseUnlessDetached(): Promise<ReleaseOutcome> {
    const { isRevoked } = this
    const outcome = await this.release()
    return isRevoked ? { released: false, reason: 'lost' } : outcome
  }

  releaseUnused(): Promise<ReleaseOutcome> {
    return this.release()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    reportLossInBlock(this, await this.releaseUnlessDetached())
  }
}
