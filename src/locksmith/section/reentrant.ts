/**
 * The option `reentrant`. A claim inside a section that holds the same lock would wait for ever. With this option such claims share the
 * section's lock, one after the other. The async context tells which section a claim is in.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import type { WaitOptions } from '../../acquire/claim.js'
import { LockLostError, LockOptionError, LockUnavailableError } from '../../errors.js'
import type { LeaseState } from '../../lease/lease.js'
import type { HeldLock, ManagedLock, ReleaseOutcome, SingleHeldLock } from '../../locks/held-lock.js'
import type { LockMode } from '../../locks/lock-definition.js'
import { acquisitionOrder, MultiHeldLock } from '../../locks/multi-held-lock.js'
import { EXCLUSIVE } from '../../locks/mutex.js'
import { getAbortReason } from '../../util/async/abort.js'
import { nextSequenceNumber } from '../../util/sequence.js'
import type { Clock, Timer } from '../../util/time/clock.js'
import { warn } from '../../warnings.js'
import { type NestedHold, NestedHoldQueue, type NestedHoldRequest } from './nested-holds.js'

/** A running section. */
interface ReentrantSection {
  /** The locksmith's claims. Two locksmiths of one process exclude each other, as always. */
  readonly owner: object
  /** A lock for each name that it holds. */
  readonly parts: readonly Part[]
  readonly lockMode: LockMode
  readonly outer: ReentrantSection | undefined
}

type Part = SingleHeldLock | ReentrantHandle

/** Where a claim shares a lock: in the innermost section around it that holds the name. */
interface EnclosingLock {
  readonly lock: SingleHeldLock
  readonly holdQueue: NestedHoldQueue
  /** The turns of sections in between that have less of the lock than the claim wants, the innermost first. */
  readonly intermediateHolds: readonly NestedHold[]
}

/** A claim, and how to acquire the names that no section around it holds. */
export interface NestedClaim extends NestedHoldRequest {
  readonly waitOptions: WaitOptions
  readonly clock: Clock
  /** Whether the locksmith was closed. */
  isClosed(): boolean
  /** Acquires names in the usual way. Null: one of them is busy. */
  acquireFromStore(names: readonly string[], waitMs: number): Promise<ManagedLock | null>
  /** Makes the result, or the error, if other claims in the same section had the lock until the end of the wait. */
  onBusy(name: string): Promise<never> | null
}

const sections = new AsyncLocalStorage<ReentrantSection>()
/** How many claims share a lock at present. */
const shares = new WeakMap<SingleHeldLock, number>()
/** For a lock, the turns of the claims directly inside the section that acquired it. */
const outermost = new WeakMap<SingleHeldLock, NestedHoldQueue>()
/** For a lock, when the last share ended during which `guard()` was called: see {@link nextSequenceNumber}. */
const guardedShareEndedAt = new WeakMap<SingleHeldLock, number>()

/** A claim that has waited for its turn for so long may wait for ever: for a call that waits for it too. */
const LONG_MS = 5_000

/** Runs `work`, so that claims inside it find the lock. */
export async function runReentrantSection<T>(owner: object, lock: HeldLock, shape: LockMode, work: () => T | Promise<T>): Promise<T> {
  const parts = partsOf(lock)
  for (const part of parts) if (!(part instanceof ReentrantHandle)) outermost.set(part, new NestedHoldQueue(shape))
  try {
    return await sections.run({ owner, parts, lockMode: shape, outer: sections.getStore() }, work)
  } finally {
    for (const part of parts) {
      if (part instanceof ReentrantHandle) continue
      outermost.get(part)?.close()
      // Calls that nobody awaited still run, but the lock is released now. Their signal tells them.
      if ((shares.get(part) ?? 0) > 0) part.requestStop('the section that held it has ended', undefined)
    }
  }
}

/**
 * Acquires names for a claim inside a section: shares those that a section around it holds, and claims the rest.
 *
 * @returns null: one of them is busy
 */
export async function acquireNested(owner: object, names: readonly string[], inside: NestedClaim): Promise<ManagedLock | null> {
  const { clock, waitOptions: patience } = inside
  const untilMs = clock.now() + patience.waitMs
  const leftMs = () => (patience.waitMs === 0 ? 0 : Math.max(0, Math.ceil(untilMs - clock.now())))
  const shared: ReentrantHandle[] = []
  const others: string[] = []
  const giveBack = () => Promise.all(shared.map((part) => part.release()))
  try {
    // Shared names come first, in one order. So a claim that waits for one of them holds no lock that others wait for.
    for (const name of acquisitionOrder(names)) {
      const found = await share(owner, name, inside, leftMs())
      if (found === null) {
        await giveBack()
        return inside.onBusy(name)
      }
      if (found === undefined) others.push(name)
      else shared.push(found)
    }
    const lock = others.length === 0 ? undefined : await inside.acquireFromStore(others, leftMs())
    if (lock === null) await giveBack()
    if (lock === null || (lock !== undefined && shared.length === 0)) return lock
    return await joined(shared, lock === undefined ? [] : (partsOf(lock) as SingleHeldLock[]))
  } catch (error) {
    await giveBack()
    throw error
  }
}

async function joined(shared: readonly ReentrantHandle[], claimed: readonly SingleHeldLock[]): Promise<ManagedLock> {
  const gone = shared.find(({ hold }) => isOver(hold))
  if (gone !== undefined) {
    await Promise.allSettled(claimed.map((one) => one.releaseUnused()))
    const message = `the lock ${JSON.stringify(gone.name)}, which a section around held, ended while the other names were waited for`
    throw new LockUnavailableError(message, { key: gone.name, cause: gone.signal.reason })
  }
  const parts: Part[] = [...shared, ...claimed]
  if (parts.length === 1) return parts[0] as Part
  const whole = new MultiHeldLock(parts)
  // All parts get this token, so that later holders of each name get a larger one.
  const { fencingToken } = whole
  for (const part of parts) part.raiseToken(fencingToken)
  return whole
}

/** Waits until the claim may share the lock. Undefined: no section around it holds the name. Null: it is busy. */
async function share(owner: object, name: string, inside: NestedClaim, waitMs: number): Promise<ReentrantHandle | undefined | null> {
  const { lockMode: shape, clock, waitOptions: patience } = inside
  const place = placeFor(owner, name, shape)
  if (place === undefined) return undefined
  const { lock: hold, holdQueue: turns, intermediateHolds: around } = place
  const untilMs = clock.now() + waitMs
  let late: Timer | undefined
  const onWaiting = () => {
    late = clock.after(LONG_MS, () => tellLate(name))
  }
  // While the locksmith is being closed, only claims that need not wait may go on.
  const isGone = () => isOver(hold) || (hold.signal.aborted && inside.isClosed())
  const wait = { waitMs, signal: patience.signal, onWaiting }
  const turn = await turns.acquire(inside, wait, clock, hold.signal, isGone).finally(() => late?.cancel())
  if (turn === null) return null
  // The section does not have the lock any more. So claim the name in the usual way.
  if (turn === 'ended') return undefined
  // A claim that was made later may be part of the guarded transaction, and would wait for itself.
  const followsGuard = (guardedShareEndedAt.get(hold) ?? 0) > inside.sequenceNumber
  const isFree = !followsGuard || (await waitForCommit(hold, turn, inside, () => !isGone() && clock.now() < untilMs))
  if (!isFree || isOver(hold)) {
    turn.release()
    return isGone() ? undefined : null
  }
  if (!grow(turn, around)) {
    turn.release()
    throw new LockOptionError(
      'reentrant',
      true,
      `can't have more of ${JSON.stringify(name)} than its section, which shares it with others beside it`,
    )
  }
  return new ReentrantHandle(hold, turn)
}

/**
 * Waits for the transaction that an earlier share has guarded. Ends the turn if it rejects.
 *
 * @returns false: the transaction is still open
 */
async function waitForCommit(hold: SingleHeldLock, turn: NestedHold, inside: NestedClaim, shouldWait: () => boolean): Promise<boolean> {
  const { name } = hold
  const { signal } = inside.waitOptions
  const late = inside.clock.after(LONG_MS, () => tellLate(name))
  try {
    const hasEnded = await hold.waitUntilUnguarded(() => !signal?.aborted && shouldWait())
    if (signal?.aborted) throw getAbortReason(signal)
    return hasEnded
  } catch (error) {
    turn.release()
    if (signal?.aborted) throw getAbortReason(signal)
    const message = `could not check whether a transaction guards the lock ${JSON.stringify(name)}: ${(error as Error).message}`
    throw new LockUnavailableError(message, { key: name, cause: error })
  } finally {
    late.cancel()
  }
}

/**
 * Gives a claim more of the lock than the section around it has, such as a writer inside a reader. That is possible if the sections in
 * between have nothing else running.
 */
function grow(turn: NestedHold, around: readonly NestedHold[]): boolean {
  const levels = around.map((section) => [section, section.parentQueues[0]] as const)
  if (!levels.every(([section, turns]) => turns?.hasOnly(section))) return false
  for (const [, turns] of levels) turns?.add(turn)
  return true
}

let told = false

function tellLate(name: string): void {
  if (told) return
  told = true
  const why = 'a call beside it, inside the section that holds the lock, has its turn. If one of them awaits the other, they wait for ever'
  warn('NESTED', `a claim on ${JSON.stringify(name)} has waited for ${LONG_MS / 1_000} s: ${why}`, name)
}

/** For `once` and `lead`, which can't share a lock. @throws LockOptionError a section around the call holds the name, so it would wait for ever */
export function assertNotNested(owner: object, name: string): void {
  if (placeFor(owner, name, EXCLUSIVE) === undefined) return
  throw new LockOptionError(
    'reentrant',
    true,
    `can't make \`once\` or \`lead\` share ${JSON.stringify(name)}, which a section around it holds`,
  )
}

function partsOf(lock: HeldLock): readonly Part[] {
  return (lock instanceof MultiHeldLock ? lock.locks : [lock]) as readonly Part[]
}

/** Finds the section whose lock a claim can share. @throws LockOptionError the section shares the lock with others, and the claim wants it alone */
function placeFor(owner: object, name: string, shape: LockMode): EnclosingLock | undefined {
  let innermost: NestedHoldQueue | undefined
  let around: NestedHold[] = []
  for (let section = sections.getStore(); section !== undefined; section = section.outer) {
    const part = section.owner === owner ? section.parts.find((one) => one.name === name) : undefined
    if (part === undefined) continue
    if (part instanceof ReentrantHandle) {
      // Code that nobody awaited may go on after its section has ended. Then the next section around it counts.
      if (part.state === 'released') continue
      innermost ??= part.nestedHold.children
      if (section.lockMode.mode !== 'exclusive' && !covers(section.lockMode, shape)) around.push(part.nestedHold)
      continue
    }
    const turns = outermost.get(part)
    // A lock that is not held any more is claimed in the usual way.
    const isHeld = turns !== undefined && !turns.isClosed && !isOver(part)
    if (isHeld && (part.isExclusive || covers(section.lockMode, shape)))
      return { lock: part, holdQueue: innermost ?? turns, intermediateHolds: around }
    innermost = undefined
    around = []
    if (isHeld && shape.mode === 'exclusive') {
      const held = `the lock ${JSON.stringify(name)} is shared with others here`
      throw new LockOptionError('reentrant', true, `can't make it exclusive: ${held}, and would wait for itself`)
    }
  }
  return undefined
}

function isOver({ state }: SingleHeldLock): boolean {
  return state === 'released' || state === 'lost'
}

function covers(held: LockMode, wanted: LockMode): boolean {
  return wanted.mode === 'counted' && held.limit === wanted.limit && held.permits >= wanted.permits
}

/** A claim's share of a lock, which the section around it will release. */
class ReentrantHandle implements ManagedLock {
  readonly name: string
  readonly names: readonly string[]
  private isReleased = false
  private readonly guardCountAtStart: number

  constructor(
    readonly hold: SingleHeldLock,
    readonly nestedHold: NestedHold,
  ) {
    this.name = hold.name
    this.names = Object.freeze([hold.name])
    this.guardCountAtStart = hold.guardCount
    shares.set(hold, (shares.get(hold) ?? 0) + 1)
  }

  get fencingToken(): number {
    return this.hold.fencingToken
  }

  get signal(): AbortSignal {
    return this.hold.signal
  }

  get state(): LeaseState {
    return this.isReleased ? 'released' : this.hold.state
  }

  get remainingMs(): number {
    return this.isReleased ? 0 : this.hold.remainingMs
  }

  assertHeld(): void {
    if (this.isReleased) throw new LockLostError(`the lock ${JSON.stringify(this.name)} was released`, { key: this.name })
    this.hold.assertHeld()
  }

  async extend(ttlMs?: number): Promise<void> {
    if (this.isReleased) this.assertHeld()
    await this.hold.extend(ttlMs)
  }

  async downgrade(): Promise<void> {
    throw new LockOptionError('reentrant', true, 'shares a hold that is not its own: downgrade the lock of the outermost section')
  }

  /** Ends the share. The lock itself is released when the section around it ends. */
  async release(): Promise<ReleaseOutcome> {
    if (this.isReleased) return { released: false, reason: 'already released' }
    const { state } = this.hold
    this.isReleased = true
    if (this.hold.guardCount > this.guardCountAtStart) guardedShareEndedAt.set(this.hold, nextSequenceNumber())
    this.nestedHold.release()
    shares.set(this.hold, (shares.get(this.hold) ?? 0) - 1)
    if (state === 'released') return { released: false, reason: 'already released' }
    return state === 'lost' ? { released: false, reason: 'lost' } : { released: true }
  }

  /** Called when it is held together with other locks: all of them have this token. */
  raiseToken(fencingToken: number): void {
    this.hold.raiseToken(fencingToken)
  }

  serialize(): string {
    this.assertHeld()
    return this.hold.serialize()
  }

  releaseUnlessDetached(): Promise<ReleaseOutcome> {
    return this.release()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release()
  }
}
