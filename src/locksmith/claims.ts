/** The claims and held locks of one locksmith. Connects the waiting room, where claims wait, with the keeper, which renews held locks. */

import { randomBytes } from 'node:crypto'
import type { Claim, Granted, Known, Patience } from '../acquire/claim.js'
import type { PendingClaim } from '../acquire/name-queue.js'
import { WaitingRoom } from '../acquire/waiting-room.js'
import { LockClosedError, LockLostError, LockTimeoutError, LockUnavailableError } from '../errors.js'
import { isObserved, publish } from '../events.js'
import { Keeper } from '../lease/keeper.js'
import { Lease, type LeaseTerms } from '../lease/lease.js'
import { Tenure } from '../lease/tenure.js'
import type { RenewingThread } from '../lease/thread.js'
import { type ClaimedLock, type HeldLock, type Holding, SingleHeldLock } from '../locks/held-lock.js'
import { type Claimant, claimantInfo, holderInfo, type Skipped, skipped, withClaims } from '../locks/lock-info.js'
import { acquisitionOrder, MultiHeldLock } from '../locks/multi-held-lock.js'
import { EXCLUSIVE } from '../locks/mutex.js'
import type { ClaimRunner, CriticalSection, Shape } from '../locks/recipe.js'
import { parseSerialized } from '../locks/serialized.js'
import { type AcquireOptions, type ResolvedAcquireOptions, resolveAcquireOptions } from '../options/acquire.js'
import type { HandOverLimits } from '../options/locksmith.js'
import { checkName, checkNames } from '../options/names.js'
import type { LockStore, StoreFilter, StoreOverview } from '../store/store.js'
import { bounded } from '../util/bounded.js'
import { ChurningSet } from '../util/churning.js'
import type { Clock } from '../util/clock.js'
import type { Context } from '../util/context.js'
import { anchor } from '../util/keep-alive.js'
import { nextMoment } from '../util/moments.js'
import { BusyLocks } from './busy.js'
import { Deadlocks } from './deadlocks.js'
import { dropWhenForgotten } from './forgotten.js'
import { LongWaits } from './long-waits.js'
import { overview } from './overview.js'
import { checkSection, runSection } from './section.js'
import { Subscription } from './subscription.js'
import { holding, inSection } from './surroundings.js'

/** When a locksmith is closed, functions that still run under a lock have this time to end. */
const NOTICE_MS = 2_000
/** How long closing waits for releases under way, and then for the connections. Together less than 1.6 s, after which process managers kill. */
const GIVING_BACK_MS = 1_200
const LEAVING_MS = 200

/** How locks are kept while the event loop is blocked. */
interface KeeperSupport {
  /** Makes the thread that renews then. Absent: there is none. */
  readonly makeThread?: ((session: string) => RenewingThread) | undefined
  /** For errors: what to do so that there is one. */
  readonly remedy?: string | undefined
}

export class Claims implements ClaimRunner {
  /** A secret of 128 random bits: with it, others could release the locks of this locksmith. */
  private readonly session = randomBytes(16).toString('base64url')
  private readonly keeper: Keeper
  private readonly room: WaitingRoom
  private readonly holding: Holding
  private readonly releasing = new ChurningSet<SingleHeldLock>()
  private readonly plainInfo: string
  private readonly busyLocks: BusyLocks
  private readonly deadlocks: Deadlocks
  readonly sectionDefaults: ResolvedAcquireOptions
  private readonly subscription: Subscription
  private closed = false

  constructor(
    private readonly store: LockStore,
    readonly clock: Clock,
    private readonly defaults: ResolvedAcquireOptions,
    private readonly claimant: Claimant,
    limits: HandOverLimits,
    support: KeeperSupport = {},
    /** Whether claims know which locks the sections around them hold. Deadlocks are found by that. */
    private readonly seesSections = true,
  ) {
    this.plainInfo = claimantInfo(claimant)
    this.sectionDefaults = Object.freeze({ ...defaults, isSection: true })
    this.keeper = new Keeper(store, clock, this.session, support.makeThread?.(this.session), support.remedy)
    const subscription = new Subscription(store, this.session, clock, this.keeper, () => this.room)
    this.subscription = subscription
    const query = (filter: StoreFilter) => this.query(filter)
    this.busyLocks = new BusyLocks(query, clock, claimant)
    const longWaits = new LongWaits(this.busyLocks, clock, query, () => this.keeper.leases)
    const deadlocks = new Deadlocks(
      query,
      clock,
      () => this.room,
      (holder) => this.busyLocks.processOf(holder),
    )
    this.deadlocks = deadlocks
    const waitsLong = (pending: PendingClaim) => {
      longWaits.look(pending)
      deadlocks.look(pending)
    }
    this.room = new WaitingRoom(store, this.session, clock, limits, subscription, waitsLong, withClaims)
    const handOver = (name: string, tenure: Tenure, nowMs: number) => this.room.handOver(name, tenure, nowMs)
    this.holding = { store, clock, keeper: this.keeper, handOver, releasing: this.releasing }
  }

  acquire(names: string | readonly string[], shape: Shape, options: AcquireOptions | undefined, isTry?: false): Promise<HeldLock>
  acquire(names: string | readonly string[], shape: Shape, options: AcquireOptions | undefined, isTry: true): Promise<HeldLock | null>
  // Most calls are this one. It is not async, because that would make more promises.
  acquire(names: string | readonly string[], shape: Shape, options: AcquireOptions | undefined, isTry = false): Promise<HeldLock | null> {
    try {
      return this.claimOrTry(names, shape, resolveAcquireOptions(options, this.defaults), isTry)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async run<T>(
    names: string | readonly string[],
    shape: Shape,
    options: AcquireOptions | undefined,
    fn: CriticalSection<T>,
    isTry = false,
  ): Promise<{ ran: true; value: T } | Skipped> {
    checkSection(fn)
    const resolved = resolveAcquireOptions(options, this.sectionDefaults)
    let busyName = ''
    const skip: Busy = (name) => {
      busyName = name
      return null
    }
    const lock = await this.claimOrTry(names, shape, resolved, isTry, skip)
    if (lock === null) return this.skippedFor(busyName)
    return { ran: true, value: await runSection(lock, this.sharing(shape, resolved, fn)) }
  }

  /** The result of a call that was skipped because the lock was busy. */
  async skippedFor(name: string): Promise<Skipped> {
    return skipped((await this.busyLocks.recordsOf(name)).map(holderInfo))
  }

  /** Wraps `fn`, so that claims inside it know which lock it holds. With the option `reentrant` they share that lock. */
  sharing<T, L extends HeldLock>(
    shape: Shape,
    { reentrant }: ResolvedAcquireOptions,
    fn: (lock: L) => T | Promise<T>,
  ): (lock: L) => Promise<T> | T {
    const section = this.seesSections ? (lock: L) => inSection(lock, this.idOf, fn) : fn
    if (!reentrant) return section
    return async (lock) => {
      const { within } = await import('./reentrant.js')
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
    const parts = parseSerialized(text)
    // Hold all of them or none: nobody could release a part, so it must not be renewed.
    const found: [LeaseTerms, Tenure][] = []
    for (const { name, id, autoExtend, fencingToken, minReplicas, maxHoldMs = Number.POSITIVE_INFINITY, minHoldMs = 0, ...part } of parts) {
      const ttlMs = Math.min(part.ttlMs, maxHoldMs)
      if (this.closed) throw new LockClosedError('the locksmith was closed', { key: name })
      const keepForMs = autoExtend ? maxHoldMs : undefined
      const life = this.store.knowsDeath === true ? [{ session: this.session, keepForMs }] : []
      const renew = () => this.store.renew(name, id, ttlMs, undefined, minReplicas, ...life)
      // The store releases the lock when this process ends, so it has to know the process first.
      const listening = this.store.knowsDeath === true ? this.subscription.ready() : undefined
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
      found.push([terms, new Tenure(asked, { fencingToken, validUntilMs: reply.validUntilMs }, false, false, info, clock.now())])
    }
    if (this.closed) throw new LockClosedError('the locksmith was closed')
    const locks = found.map(([terms, tenure]) => this.hold(terms, tenure, tenure.firstToken, tenure.startedAtMs))
    return joined(locks)
  }

  /** Whether nobody holds a lock or waits for one, and no release is under way. */
  get isIdle(): boolean {
    return this.room.isIdle && this.keeper.isEmpty && this.releasing.size === 0
  }

  /** Who holds locks and who waits, on the server and in this process. */
  query(filter: StoreFilter): Promise<StoreOverview> {
    return overview(filter, this.store, this.keeper, this.room, this.clock)
  }

  /**
   * Rejects waiting claims and gives holders `drainMs` to finish. Then it tells them, and releases the locks that are left. No lock is released
   * before its holder was told.
   */
  async close(drainMs = 0): Promise<void> {
    const stay = anchor()
    stay(true)
    this.closed = true
    // Must come first, or locks would be handed off to claims that are about to be rejected.
    const emptied = this.room.close()
    if (drainMs > 0) await this.keeper.gone(drainMs, ({ isPassedOn, terms }) => !isPassedOn || terms.isSection === true)
    const cause = new LockClosedError('the locksmith was closed')
    for (const lease of this.keeper.leases) lease.giveNotice('its locksmith is being closed', cause)
    const first = this.leaveAll(({ terms }) => terms.isSection !== true)
    await this.keeper.gone(NOTICE_MS, ({ terms }) => terms.isSection === true)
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
    await bounded(limitMs, this.clock, done, () => new Error('late')).catch(() => undefined)
  }

  /** Releases these locks, except those that were passed on. */
  private leaveAll(which: (lease: Lease) => boolean): Promise<unknown> {
    const leases = Array.from(this.keeper.leases).filter(which)
    return Promise.allSettled(leases.map((lease) => new SingleHeldLock(lease, this.holding).leave()))
  }

  /** Whether the store can keep the outcomes of `once`. */
  get knowsOutcomes(): boolean {
    return this.store.forget !== undefined
  }

  /** For `once`, `lead` and Web Locks. Resolves to a {@link Known} only if the shape has `orOutcome`. Null, only if `isTry`: it is busy. */
  claimAs(
    name: string,
    shape: Shape,
    options: ResolvedAcquireOptions & Pick<Patience, 'onWaiting'>,
    isTry = false,
  ): Promise<SingleHeldLock | Known | null> {
    if (options.reentrant) {
      const alone = () => this.claimAs(name, shape, { ...options, reentrant: false }, isTry)
      return import('./reentrant.js').then(({ refuseInside }) => refuseInside(this, name)).then(alone)
    }
    // A process may wait for years until it leads: no warning for that.
    const patient = { ...options, isByDesign: shape === EXCLUSIVE }
    return this.claimOrTry(name, shape, patient, isTry) as Promise<SingleHeldLock | Known | null>
  }

  /** Resolves to null only if `isTry`: the lock is busy. */
  private claimOrTry(
    names: string | readonly string[],
    shape: Shape,
    options: ResolvedAcquireOptions,
    isTry: boolean,
    skip: Busy = nothing,
  ): Promise<ClaimedLock | null> {
    return isTry ? this.claim(names, shape, { ...options, waitMs: 0 }, skip) : this.claim(names, shape, options, this.timedOut)
  }

  /** @param busy makes the result, or the error, if the lock was busy until the end of the wait */
  private claim(names: string | readonly string[], shape: Shape, options: ResolvedAcquireOptions, busy: Busy): Promise<ClaimedLock | null> {
    // A copy, because the caller's array may change.
    const { isOfV2 } = options
    const checked = typeof names === 'string' ? checkName(names, 'name', isOfV2) : checkNames(names, isOfV2)
    if (options.reentrant) return this.claimNested([checked].flat(), shape, options, busy)
    const claim = (): Promise<ClaimedLock | null> => {
      if (typeof checked === 'string') return this.claimOne(checked, shape, options, options, busy)
      if (checked.length === 1) return this.claimOne(checked[0] as string, shape, options, options, busy)
      return this.claimAll(checked, shape, options, busy)
    }
    // The time for loading the client library does not count as waiting. If the order counts, all claims wait for it.
    const loading = options.waitMs < Number.POSITIVE_INFINITY || shape.inOrder ? this.store.load?.() : undefined
    return loading === undefined ? claim() : loading.then(claim)
  }

  private async claimNested(
    names: readonly string[],
    shape: Shape,
    options: ResolvedAcquireOptions,
    busy: Busy,
  ): Promise<ClaimedLock | null> {
    const asked = { shape, isSection: options.isSection === true, at: nextMoment() }
    const { claimInside } = await import('./reentrant.js')
    return claimInside(this, names, {
      ...asked,
      patience: options,
      clock: this.clock,
      isClosed: () => this.closed,
      claim: (rest, waitMs) => this.claim(rest, shape, { ...options, waitMs, reentrant: false }, busy),
      busy: (name) => busy(name, options, names.join(', '), BESIDE),
    })
  }

  private claimOne(
    name: string,
    shape: Shape,
    options: ResolvedAcquireOptions,
    patience: Patience,
    busy: Busy,
  ): Promise<SingleHeldLock | null> {
    const { ttlMs, priority, maxHoldMs, minReplicas, metadata, autoExtend } = options
    const { mode, permits, limit, orOutcome, inOrder, steal } = shape
    const info = metadata === undefined ? this.plainInfo : claimantInfo(this.claimant, metadata)
    const leaseMs = Math.min(ttlMs, maxHoldMs)
    const keepForMs = this.store.knowsDeath === true && autoExtend ? maxHoldMs : undefined
    const claim = { name, mode, permits, limit, ttlMs: leaseMs, priority, info, minReplicas, orOutcome, inOrder, steal, keepForMs }
    return this.room.enter(claim, patience).then((found) => {
      if (found === null) return busy(claim.name, options, undefined, this.deadlocks.reasonFor(claim))
      return 'known' in found ? (found as never) : this.granted(found, claim, options)
    })
  }

  private granted(
    { claimId, tenure, fencingToken, startedAtMs, grantedAtMs, context }: Granted,
    { name, info, ttlMs }: Claim,
    { autoExtend, maxHoldMs, minHoldMs, minReplicas, isSection }: ResolvedAcquireOptions,
  ): SingleHeldLock | Promise<SingleHeldLock> {
    if (isObserved('halocksmith:granted')) {
      publish('halocksmith:granted', { name, id: String(claimId), fencingToken, waitedMs: this.clock.now() - startedAtMs })
    }
    const terms = { name, claimId, info, ttlMs, autoExtend, maxHoldMs, minHoldMs, minReplicas, isSection }
    const lock = this.hold(terms, tenure, fencingToken, grantedAtMs, context)
    this.subscription.soon()
    if (!this.closed) return lock
    // The lock was granted while the locksmith was being closed.
    return lock.giveBack().then(() => {
      throw new LockClosedError(`the locksmith was closed; ${JSON.stringify(name)} was not acquired`, { key: name })
    })
  }

  /** Acquires several names, one after the other, in the same order everywhere. Gives all back if one can't be had. */
  private async claimAll(names: readonly string[], shape: Shape, options: ResolvedAcquireOptions, busy: Busy): Promise<ClaimedLock | null> {
    const untilMs = this.clock.now() + options.waitMs
    const locks: SingleHeldLock[] = []
    const giveBack = () => Promise.allSettled(locks.map((lock) => lock.giveBack()))
    try {
      for (const name of acquisitionOrder(names)) {
        const waitMs = Math.max(0, Math.ceil(untilMs - this.clock.now()))
        const patience = { waitMs: options.waitMs === 0 ? 0 : waitMs, signal: options.signal }
        const lock = await holding([...locks], this.idOf, () => this.claimOne(name, shape, options, patience, nothing))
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

  private hold(terms: LeaseTerms, tenure: Tenure, fencingToken: number, grantedAtMs: number, context?: Context): SingleHeldLock {
    const lease = new Lease(terms, tenure, fencingToken, this.clock, grantedAtMs, context)
    this.keeper.keep(lease)
    const lock = new SingleHeldLock(lease, this.holding)
    // Not for a section: it may still be at work, for example on a timer, although nothing refers to its lock.
    // Nor on a store that releases locks when their process exits: there a program may hold one for its lifetime without a reference.
    if ((terms.isSection !== true || this.defaults.isOfV2) && this.store.knowsDeath !== true) dropWhenForgotten(lock, lease, this.keeper)
    return lock
  }

  private readonly timedOut: Busy = async (name, { waitMs, isOfV2 }, key = name, why) => {
    // The v2 API has an error of its own for a single attempt, and does not need to know who has the lock.
    if (isOfV2 === true && waitMs === 0) throw new LockTimeoutError(`the lock ${JSON.stringify(key)} was busy`, { key })
    throw await this.busyLocks.timedOut(name, waitMs, key, why)
  }
}

/** Makes one lock of several. All get its token, which is the largest of theirs, so that later holders of each name get a larger one. */
function joined(locks: readonly SingleHeldLock[]): ClaimedLock {
  if (locks.length === 1) return locks[0] as ClaimedLock
  const whole = new MultiHeldLock(locks)
  for (const lock of locks) lock.useToken(whole.fencingToken)
  return whole
}

const BESIDE = ': a call beside this one has its turn, inside the section that holds the lock'

/** Makes the result, or the error, of a claim that has waited in vain. `key`: all its names, joined. `why`: the reason, if it is known. */
type Busy = (name: string, options: ResolvedAcquireOptions, key?: string, why?: string) => null | Promise<never>

function nothing(): null {
  return null
}
