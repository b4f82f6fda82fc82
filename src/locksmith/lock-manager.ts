/** The claims and held locks of one locksmith. Connects the waiting room, where claims wait, with the keeper, which renews held locks. */

import { randomBytes } from 'node:crypto'
import { AcquireCoordinator } from '../acquire/acquire-coordinator.js'
import type { CacheHit, Claim, GrantedClaim, WaitOptions } from '../acquire/claim.js'
import type { PendingClaim } from '../acquire/wait-queue.js'
import { LockClosedError, LockLostError, LockTimeoutError, LockUnavailableError } from '../errors.js'
import { hasSubscribers, publish } from '../events.js'
import { Lease, type LeaseTerms } from '../lease/lease.js'
import { LeaseManager } from '../lease/lease-manager.js'
import type { RenewalWorkerClient } from '../lease/renewal-worker-client.js'
import { SharedGrant } from '../lease/shared-grant.js'
import { type HeldLock, type LockServices, type ManagedLock, SingleHeldLock } from '../locks/held-lock.js'
import type { ClaimRunner, CriticalSection, LockMode } from '../locks/lock-definition.js'
import {
  appendClaimCount,
  type ClientIdentity,
  createSkippedResult,
  encodeClaimInfo,
  type SkippedResult,
  toHolderInfo,
} from '../locks/lock-info.js'
import { acquisitionOrder, MultiHeldLock } from '../locks/multi-held-lock.js'
import { EXCLUSIVE } from '../locks/mutex.js'
import { parseSerializedLocks } from '../locks/serialization.js'
import { type AcquireOptions, type ResolvedAcquireOptions, resolveAcquireOptions } from '../options/acquire.js'
import type { HandoffLimits } from '../options/locksmith.js'
import { checkName, checkNames } from '../options/names.js'
import type { LockStore, StoreFilter, StoreSnapshot } from '../store/store.js'
import type { AsyncContext } from '../util/async/context.js'
import { withTimeout } from '../util/async/timeout.js'
import { CompactingSet } from '../util/collections/compacting-map.js'
import { createKeepAliveToggle } from '../util/process/keep-alive.js'
import { nextSequenceNumber } from '../util/sequence.js'
import type { Clock } from '../util/time/clock.js'
import { DeadlockDetector } from './diagnostics/deadlock-detector.js'
import { HolderLookup } from './diagnostics/holder-lookup.js'
import { SlowWaitReporter } from './diagnostics/slow-wait-reporter.js'
import { untrackWhenCollected } from './lock-finalizer.js'
import { queryLocks } from './query.js'
import { runInLockContext, runWithHeldLocks } from './section/lock-context.js'
import { checkCallback, runSection } from './section/run-section.js'
import { Subscription } from './subscription.js'

/** When a locksmith is closed, functions that still run under a lock have this time to end. */
const NOTICE_MS = 2_000
/** How long closing waits for releases under way, and then for the connections. Together less than 1.6 s, after which process managers kill. */
const GIVING_BACK_MS = 1_200
const LEAVING_MS = 200

/** How locks are kept while the event loop is blocked. */
interface RenewalWorkerOptions {
  /** Makes the thread that renews then. Absent: there is none. */
  readonly createWorker?: ((session: string) => RenewalWorkerClient) | undefined
  /** For errors: what to do so that there is one. */
  readonly stallHint?: string | undefined
}

export class LockManager implements ClaimRunner {
  /** A secret of 128 random bits: with it, others could release the locks of this locksmith. */
  private readonly session = randomBytes(16).toString('base64url')
  private readonly keeper: LeaseManager
  private readonly room: AcquireCoordinator
  private readonly holding: LockServices
  private readonly releasing = new CompactingSet<SingleHeldLock>()
  private readonly plainInfo: string
  private readonly busyLocks: HolderLookup
  private readonly deadlocks: DeadlockDetector
  readonly sectionDefaults: ResolvedAcquireOptions
  private readonly subscription: Subscription
  private closed = false

  constructor(
    private readonly store: LockStore,
    readonly clock: Clock,
    private readonly defaults: ResolvedAcquireOptions,
    private readonly claimant: ClientIdentity,
    limits: HandoffLimits,
    support: RenewalWorkerOptions = {},
    /** Whether claims know which locks the sections around them hold. Deadlocks are found by that. */
    private readonly seesSections = true,
  ) {
    this.plainInfo = encodeClaimInfo(claimant)
    this.sectionDefaults = Object.freeze({ ...defaults, isSection: true })
    this.keeper = new LeaseManager(store, clock, this.session, support.createWorker?.(this.session), support.stallHint)
    const subscription = new Subscription(store, this.session, clock, this.keeper, () => this.room)
    this.subscription = subscription
    const query = (filter: StoreFilter) => this.query(filter)
    this.busyLocks = new HolderLookup(query, clock, claimant)
    const longWaits = new SlowWaitReporter(this.busyLocks, clock, query, () => this.keeper.leases)
    const deadlocks = new DeadlockDetector(
      query,
      clock,
      () => this.room,
      (holder) => this.busyLocks.describeProcess(holder),
    )
    this.deadlocks = deadlocks
    const waitsLong = (pending: PendingClaim) => {
      longWaits.onSlowWait(pending)
      deadlocks.onSlowWait(pending)
    }
    this.room = new AcquireCoordinator(store, this.session, clock, limits, subscription, waitsLong, appendClaimCount)
    const handOver = (name: string, tenure: SharedGrant, nowMs: number) => this.room.handOff(name, tenure, nowMs)
    this.holding = { store, clock, leaseManager: this.keeper, handOff: handOver, pendingReleases: this.releasing }
  }

  acquire(names: string | readonly string[], shape: LockMode, options: AcquireOptions | undefined, isTry?: false): Promise<HeldLock>
  acquire(names: string | readonly string[], shape: LockMode, options: AcquireOptions | undefined, isTry: true): Promise<HeldLock | null>
  // Most calls are this one. It is not async, because that would make more promises.
  acquire(
    names: string | readonly string[],
    shape: LockMode,
    options: AcquireOptions | undefined,
    isTry = false,
  ): Promise<HeldLock | null> {
    try {
      return this.claimOrTry(names, shape, resolveAcquireOptions(options, this.defaults), isTry)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async run<T>(
    names: string | readonly string[],
    shape: LockMode,
    options: AcquireOptions | undefined,
    fn: CriticalSection<T>,
    isTry = false,
  ): Promise<{ ran: true; value: T } | SkippedResult> {
    checkCallback(fn)
    const resolved = resolveAcquireOptions(options, this.sectionDefaults)
    let busyName = ''
    const skip: Busy = (name) => {
      busyName = name
      return null
    }
    const lock = await this.claimOrTry(names, shape, resolved, isTry, skip)
    if (lock === null) return this.getSkippedResult(busyName)
    return { ran: true, value: await runSection(lock, this.wrapSection(shape, resolved, fn)) }
  }

  /** The result of a call that was skipped because the lock was busy. */
  async getSkippedResult(name: string): Promise<SkippedResult> {
    return createSkippedResult((await this.busyLocks.getHolders(name)).map(toHolderInfo))
  }

  /** Wraps `fn`, so that claims inside it know which lock it holds. With the option `reentrant` they share that lock. */
  wrapSection<T, L extends HeldLock>(
    shape: LockMode,
    { reentrant }: ResolvedAcquireOptions,
    fn: (lock: L) => T | Promise<T>,
  ): (lock: L) => Promise<T> | T {
    const section = this.seesSections ? (lock: L) => runInLockContext(lock, this.idOf, fn) : fn
    if (!reentrant) return section
    return async (lock) => {
      const { runReentrantSection: within } = await import('./section/reentrant.js')
      return within(this, lock, shape, () => section(lock))
    }
  }

  /** The id by which the server knows a lock that is held here. Needed only when a claim waits for long. */
  private readonly idOf = ({ name, claimId }: SingleHeldLock): string | undefined => {
    for (const { terms, id } of this.keeper.leases) if (terms.name === name && String(terms.claimId) === claimId) return id
    return undefined
  }

  /** Takes over a lock from its serialized form. */
  async restore(text: string): Promise<HeldLock> {
    const parts = parseSerializedLocks(text)
    // Hold all of them or none: nobody could release a part, so it must not be renewed.
    const found: [LeaseTerms, SharedGrant][] = []
    for (const { name, id, autoExtend, fencingToken, minReplicas, maxHoldMs = Number.POSITIVE_INFINITY, minHoldMs = 0, ...part } of parts) {
      const ttlMs = Math.min(part.ttlMs, maxHoldMs)
      if (this.closed) throw new LockClosedError('the locksmith was closed', { key: name })
      const keepForMs = autoExtend ? maxHoldMs : undefined
      const life = this.store.detectsProcessExit === true ? [{ session: this.session, keepForMs }] : []
      const renew = () => this.store.renew(name, id, ttlMs, undefined, minReplicas, ...life)
      // The store releases the lock when this process ends, so it has to know the process first.
      const listening = this.store.detectsProcessExit === true ? this.subscription.ready() : undefined
      const reply = await (listening === undefined ? renew() : listening.then(renew)).catch((error) => {
        throw new LockUnavailableError(`the lock ${JSON.stringify(name)} could not be restored: ${error.message}`, {
          key: name,
          cause: error,
        })
      })
      if (reply.status === 'lost')
        throw new LockLostError(`the lock ${JSON.stringify(name)} was lost before it was restored`, { key: name })
      const { plainInfo: info, clock } = this
      const asked = { id, mode: 'exclusive', permits: 1, limit: 0, ttlMs, priority: 0, minReplicas, keepForMs } as const
      const terms = { name, claimId: id, info, ttlMs, autoExtend, maxHoldMs, minHoldMs, minReplicas }
      found.push([terms, new SharedGrant(asked, { fencingToken, validUntilMs: reply.validUntilMs }, false, false, info, clock.now())])
    }
    if (this.closed) throw new LockClosedError('the locksmith was closed')
    const locks = found.map(([terms, tenure]) => this.hold(terms, tenure, tenure.firstToken, tenure.receivedAtMs))
    return joined(locks)
  }

  /** Whether nobody holds a lock or waits for one, and no release is under way. */
  get isIdle(): boolean {
    return this.room.isIdle && this.keeper.isEmpty && this.releasing.size === 0
  }

  /** Who holds locks and who waits, on the server and in this process. */
  query(filter: StoreFilter): Promise<StoreSnapshot> {
    return queryLocks(filter, this.store, this.keeper, this.room, this.clock)
  }

  /**
   * Rejects waiting claims and gives holders `drainMs` to finish. Then it tells them, and releases the locks that are left. No lock is released
   * before its holder was told.
   */
  async close(drainMs = 0): Promise<void> {
    const stay = createKeepAliveToggle()
    stay(true)
    this.closed = true
    // Must come first, or locks would be handed off to claims that are about to be rejected.
    const emptied = this.room.close()
    if (drainMs > 0)
      await this.keeper.waitUntilDrained(drainMs, ({ isDetached: isPassedOn, terms }) => !isPassedOn || terms.isSection === true)
    const cause = new LockClosedError('the locksmith was closed')
    for (const lease of this.keeper.leases) lease.requestStop('its locksmith is being closed', cause)
    const first = this.leaveAll(({ terms }) => terms.isSection !== true)
    await this.keeper.waitUntilDrained(NOTICE_MS, ({ terms }) => terms.isSection === true)
    const rest = this.leaveAll(() => true)
    // Some locks are being released by their holders, or because they were granted just now.
    const others = emptied.then(() => Promise.allSettled(this.releasing.values().map((lock) => lock.release())))
    const given = Promise.all([first, rest, others])
    let left: number
    do {
      left = this.releasing.size
      await this.inTime(GIVING_BACK_MS, given)
      // Go on while there are fewer each time: very many locks take longer.
    } while (this.releasing.size > 0 && this.releasing.size < left)
    await this.inTime(LEAVING_MS, Promise.all([this.keeper.close(), this.subscription.close()]))
    stay(false)
  }

  /** Waits for this time at most. The work goes on in the background. */
  private async inTime(limitMs: number, done: Promise<unknown>): Promise<void> {
    await withTimeout(limitMs, this.clock, done, () => new Error('late')).catch(() => undefined)
  }

  /** Releases these locks, except those that were passed on. */
  private leaveAll(which: (lease: Lease) => boolean): Promise<unknown> {
    const leases = Array.from(this.keeper.leases).filter(which)
    return Promise.allSettled(leases.map((lease) => new SingleHeldLock(lease, this.holding).releaseUnlessDetached()))
  }

  /** Whether the store can keep the outcomes of `once`. */
  get cachesResults(): boolean {
    return this.store.forget !== undefined
  }

  /** For `once`, `lead` and Web Locks. Resolves to a {@link CacheHit} only if the shape has `orOutcome`. Null, only if `isTry`: it is busy. */
  acquireWithMode(
    name: string,
    shape: LockMode,
    options: ResolvedAcquireOptions & Pick<WaitOptions, 'onWaiting'>,
    isTry = false,
  ): Promise<SingleHeldLock | CacheHit | null> {
    if (options.reentrant) {
      const alone = () => this.acquireWithMode(name, shape, { ...options, reentrant: false }, isTry)
      return import('./section/reentrant.js').then(({ assertNotNested: refuseInside }) => refuseInside(this, name)).then(alone)
    }
    // A process may wait for years until it leads: no warning for that.
    const patient = { ...options, isLongWaitExpected: shape === EXCLUSIVE }
    return this.claimOrTry(name, shape, patient, isTry) as Promise<SingleHeldLock | CacheHit | null>
  }

  /** Resolves to null only if `isTry`: the lock is busy. */
  private claimOrTry(
    names: string | readonly string[],
    shape: LockMode,
    options: ResolvedAcquireOptions,
    isTry: boolean,
    skip: Busy = nothing,
  ): Promise<ManagedLock | null> {
    return isTry ? this.claim(names, shape, { ...options, waitMs: 0 }, skip) : this.claim(names, shape, options, this.timedOut)
  }

  /** @param busy makes the result, or the error, if the lock was busy until the end of the wait */
  private claim(
    names: string | readonly string[],
    shape: LockMode,
    options: ResolvedAcquireOptions,
    busy: Busy,
  ): Promise<ManagedLock | null> {
    // A copy, because the caller's array may change.
    const { isV2Api: isOfV2 } = options
    const checked = typeof names === 'string' ? checkName(names, 'name', isOfV2) : checkNames(names, isOfV2)
    if (options.reentrant) return this.claimNested([checked].flat(), shape, options, busy)
    const claim = (): Promise<ManagedLock | null> => {
      if (typeof checked === 'string') return this.claimOne(checked, shape, options, options, busy)
      if (checked.length === 1) return this.claimOne(checked[0] as string, shape, options, options, busy)
      return this.claimAll(checked, shape, options, busy)
    }
    // The time for loading the client library does not count as waiting. If the order counts, all claims wait for it.
    const loading = options.waitMs < Number.POSITIVE_INFINITY || shape.strictOrder ? this.store.load?.() : undefined
    return loading === undefined ? claim() : loading.then(claim)
  }

  private async claimNested(
    names: readonly string[],
    shape: LockMode,
    options: ResolvedAcquireOptions,
    busy: Busy,
  ): Promise<ManagedLock | null> {
    const asked = { lockMode: shape, isSection: options.isSection === true, sequenceNumber: nextSequenceNumber() }
    const { acquireNested: claimInside } = await import('./section/reentrant.js')
    return claimInside(this, names, {
      ...asked,
      waitOptions: options,
      clock: this.clock,
      isClosed: () => this.closed,
      acquireFromStore: (rest, waitMs) => this.claim(rest, shape, { ...options, waitMs, reentrant: false }, busy),
      onBusy: (name) => busy(name, options, names.join(', '), BESIDE),
    })
  }

  private claimOne(
    name: string,
    shape: LockMode,
    options: ResolvedAcquireOptions,
    patience: WaitOptions,
    busy: Busy,
  ): Promise<SingleHeldLock | null> {
    const { ttlMs, priority, maxHoldMs, minReplicas, metadata, autoExtend } = options
    const { mode, permits, limit, acceptCachedResult: orOutcome, strictOrder: inOrder, steal } = shape
    const info = metadata === undefined ? this.plainInfo : encodeClaimInfo(this.claimant, metadata)
    const leaseMs = Math.min(ttlMs, maxHoldMs)
    const keepForMs = this.store.detectsProcessExit === true && autoExtend ? maxHoldMs : undefined
    const claim = {
      name,
      mode,
      permits,
      limit,
      ttlMs: leaseMs,
      priority,
      info,
      minReplicas,
      acceptCachedResult: orOutcome,
      strictOrder: inOrder,
      steal,
      keepForMs,
    }
    return this.room.acquire(claim, patience).then((found) => {
      if (found === null) return busy(claim.name, options, undefined, this.deadlocks.getTimeoutReason(claim))
      return 'cachedResult' in found ? (found as never) : this.granted(found, claim, options)
    })
  }

  private granted(
    { claimId, sharedGrant: tenure, fencingToken, startedAtMs, grantedAtMs, context }: GrantedClaim,
    { name, info, ttlMs }: Claim,
    { autoExtend, maxHoldMs, minHoldMs, minReplicas, isSection }: ResolvedAcquireOptions,
  ): SingleHeldLock | Promise<SingleHeldLock> {
    if (hasSubscribers('halocksmith:granted')) {
      publish('halocksmith:granted', { name, id: String(claimId), fencingToken, waitedMs: this.clock.now() - startedAtMs })
    }
    const terms = { name, claimId, info, ttlMs, autoExtend, maxHoldMs, minHoldMs, minReplicas, isSection }
    const lock = this.hold(terms, tenure, fencingToken, grantedAtMs, context)
    this.subscription.scheduleSubscribe()
    if (!this.closed) return lock
    // The lock was granted while the locksmith was being closed.
    return lock.releaseUnused().then(() => {
      throw new LockClosedError(`the locksmith was closed; ${JSON.stringify(name)} was not acquired`, { key: name })
    })
  }

  /** Acquires several names, one after the other, in the same order everywhere. Gives all back if one can't be had. */
  private async claimAll(
    names: readonly string[],
    shape: LockMode,
    options: ResolvedAcquireOptions,
    busy: Busy,
  ): Promise<ManagedLock | null> {
    const untilMs = this.clock.now() + options.waitMs
    const locks: SingleHeldLock[] = []
    const giveBack = () => Promise.allSettled(locks.map((lock) => lock.releaseUnused()))
    try {
      for (const name of acquisitionOrder(names)) {
        const waitMs = Math.max(0, Math.ceil(untilMs - this.clock.now()))
        const patience = { waitMs: options.waitMs === 0 ? 0 : waitMs, signal: options.signal }
        const lock = await runWithHeldLocks([...locks], this.idOf, () => this.claimOne(name, shape, options, patience, nothing))
        if (lock === null) {
          await giveBack()
          return busy(name, options, names.join(', '))
        }
        locks.push(lock)
      }
    } catch (error) {
      await giveBack()
      throw error
    }
    const lost = locks.find((lock) => lock.state === 'lost')
    if (lost !== undefined) {
      await giveBack()
      const message = `the lease of ${JSON.stringify(lost.name)} ended while the other names were waited for`
      throw new LockUnavailableError(message, { key: lost.name, cause: lost.signal.reason })
    }
    return joined(locks)
  }

  private hold(terms: LeaseTerms, tenure: SharedGrant, fencingToken: number, grantedAtMs: number, context?: AsyncContext): SingleHeldLock {
    const lease = new Lease(terms, tenure, fencingToken, this.clock, grantedAtMs, context)
    this.keeper.track(lease)
    const lock = new SingleHeldLock(lease, this.holding)
    // Not for a section: it may still be at work, for example on a timer, although nothing refers to its lock.
    // Nor on a store that releases locks when their process exits: there a program may hold one for its lifetime without a reference.
    if ((terms.isSection !== true || this.defaults.isV2Api) && this.store.detectsProcessExit !== true)
      untrackWhenCollected(lock, lease, this.keeper)
    return lock
  }

  private readonly timedOut: Busy = async (name, { waitMs, isV2Api: isOfV2 }, key = name, why) => {
    // The v2 API has an error of its own for a single attempt, and does not need to know who has the lock.
    if (isOfV2 === true && waitMs === 0) throw new LockTimeoutError(`the lock ${JSON.stringify(key)} was busy`, { key })
    throw await this.busyLocks.createTimeoutError(name, waitMs, key, why)
  }
}

/** Makes one lock of several. All get its token, which is the largest of theirs, so that later holders of each name get a larger one. */
function joined(locks: readonly SingleHeldLock[]): ManagedLock {
  if (locks.length === 1) return locks[0] as ManagedLock
  const whole = new MultiHeldLock(locks)
  for (const lock of locks) lock.raiseToken(whole.fencingToken)
  return whole
}

const BESIDE = ': a call beside this one has its turn, inside the section that holds the lock'

/** Makes the result, or the error, of a claim that has waited in vain. `key`: all its names, joined. `why`: the reason, if it is known. */
type Busy = (name: string, options: ResolvedAcquireOptions, key?: string, why?: string) => null | Promise<never>

function nothing(): null {
  return null
}
