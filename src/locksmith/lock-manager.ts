/** The core of a locksmith. Turns claims into held locks: {@link AcquireCoordinator} waits for them, and {@link LeaseManager} renews them. */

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

/** How long running callbacks have to finish once `close()` has aborted their signals. */
const GRACE_PERIOD_MS = 2_000
/** How long `close()` waits for releases, and then for connections. The sum is below 1.6 s, after which process managers send SIGKILL. */
const RELEASE_TIMEOUT_MS = 1_200
const DISCONNECT_TIMEOUT_MS = 200

/** How leases are renewed while the event loop is blocked. */
interface RenewalWorkerOptions {
  /** Creates the renewal worker. Absent if there is none. */
  readonly createWorker?: ((session: string) => RenewalWorkerClient) | undefined
  /** Appended to errors, to suggest enabling the worker. */
  readonly stallHint?: string | undefined
}

export class LockManager implements ClaimRunner {
  /** 128 random bits. Must stay secret, because it allows releasing this locksmith's locks. */
  private readonly session = randomBytes(16).toString('base64url')
  private readonly leaseManager: LeaseManager
  private readonly coordinator: AcquireCoordinator
  private readonly services: LockServices
  private readonly pendingReleases = new CompactingSet<SingleHeldLock>()
  private readonly defaultInfo: string
  private readonly holderLookup: HolderLookup
  private readonly deadlockDetector: DeadlockDetector
  readonly sectionDefaults: ResolvedAcquireOptions
  private readonly subscription: Subscription
  private closed = false

  constructor(
    private readonly store: LockStore,
    readonly clock: Clock,
    private readonly defaults: ResolvedAcquireOptions,
    private readonly identity: ClientIdentity,
    limits: HandoffLimits,
    worker: RenewalWorkerOptions = {},
    /** Whether claims know which locks their enclosing sections hold. */
    private readonly detectDeadlocks = true,
  ) {
    this.defaultInfo = encodeClaimInfo(identity)
    this.sectionDefaults = Object.freeze({ ...defaults, isSection: true })
    this.leaseManager = new LeaseManager(store, clock, this.session, worker.createWorker?.(this.session), worker.stallHint)
    const subscription = new Subscription(store, this.session, clock, this.leaseManager, () => this.coordinator)
    this.subscription = subscription
    const query = (filter: StoreFilter) => this.query(filter)
    this.holderLookup = new HolderLookup(query, clock, identity)
    const slowWaitReporter = new SlowWaitReporter(this.holderLookup, clock, query, () => this.leaseManager.leases)
    const deadlockDetector = new DeadlockDetector(
      query,
      clock,
      () => this.coordinator,
      (holder) => this.holderLookup.describeProcess(holder),
    )
    this.deadlockDetector = deadlockDetector
    const onSlowWait = (pending: PendingClaim) => {
      slowWaitReporter.onSlowWait(pending)
      deadlockDetector.onSlowWait(pending)
    }
    this.coordinator = new AcquireCoordinator(store, this.session, clock, limits, subscription, onSlowWait, appendClaimCount)
    const handOff = (name: string, sharedGrant: SharedGrant, nowMs: number) => this.coordinator.handOff(name, sharedGrant, nowMs)
    this.services = { store, clock, leaseManager: this.leaseManager, handOff, pendingReleases: this.pendingReleases }
  }

  acquire(names: string | readonly string[], lockMode: LockMode, options: AcquireOptions | undefined, isTry?: false): Promise<HeldLock>
  acquire(names: string | readonly string[], lockMode: LockMode, options: AcquireOptions | undefined, isTry: true): Promise<HeldLock | null>
  // The hot path. Not async, to avoid allocating extra promises.
  acquire(
    names: string | readonly string[],
    lockMode: LockMode,
    options: AcquireOptions | undefined,
    isTry = false,
  ): Promise<HeldLock | null> {
    try {
      return this.claimOrTry(names, lockMode, resolveAcquireOptions(options, this.defaults), isTry)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async run<T>(
    names: string | readonly string[],
    lockMode: LockMode,
    options: AcquireOptions | undefined,
    fn: CriticalSection<T>,
    isTry = false,
  ): Promise<{ ran: true; value: T } | SkippedResult> {
    checkCallback(fn)
    const resolved = resolveAcquireOptions(options, this.sectionDefaults)
    let busyName = ''
    const onSkip: BusyHandler = (name) => {
      busyName = name
      return null
    }
    const lock = await this.claimOrTry(names, lockMode, resolved, isTry, onSkip)
    if (lock === null) return this.getSkippedResult(busyName)
    return { ran: true, value: await runSection(lock, this.wrapSection(lockMode, resolved, fn)) }
  }

  /** Returns the result of a call that was skipped because the lock was busy. */
  async getSkippedResult(name: string): Promise<SkippedResult> {
    return createSkippedResult((await this.holderLookup.getHolders(name)).map(toHolderInfo))
  }

  /** Wraps `fn` so that nested claims know which lock it holds. With `reentrant`, they can share that lock. */
  wrapSection<T, L extends HeldLock>(
    lockMode: LockMode,
    { reentrant }: ResolvedAcquireOptions,
    fn: (lock: L) => T | Promise<T>,
  ): (lock: L) => Promise<T> | T {
    const section = this.detectDeadlocks ? (lock: L) => runInLockContext(lock, this.getStoreId, fn) : fn
    if (!reentrant) return section
    return async (lock) => {
      const { runReentrantSection } = await import('./section/reentrant.js')
      return runReentrantSection(this, lock, lockMode, () => section(lock))
    }
  }

  /** Returns the store's ID of a held lock. A linear search is enough, because only slow waits need it. */
  private readonly getStoreId = ({ name, claimId }: SingleHeldLock): string | undefined => {
    for (const { terms, id } of this.leaseManager.leases) if (terms.name === name && String(terms.claimId) === claimId) return id
    return undefined
  }

  /** Takes over a lock from its serialized form. */
  async restore(serialized: string): Promise<HeldLock> {
    const parts = parseSerializedLocks(serialized)
    // All or nothing: the caller could not release a partially restored lock, so no part may be renewed before all are confirmed.
    const restored: [LeaseTerms, SharedGrant][] = []
    for (const { name, id, autoExtend, fencingToken, minReplicas, maxHoldMs = Number.POSITIVE_INFINITY, minHoldMs = 0, ...part } of parts) {
      const ttlMs = Math.min(part.ttlMs, maxHoldMs)
      if (this.closed) throw new LockClosedError('the locksmith was closed', { key: name })
      const keepForMs = autoExtend ? maxHoldMs : undefined
      const binding = this.store.detectsProcessExit === true ? [{ session: this.session, keepForMs }] : []
      const renew = () => this.store.renew(name, id, ttlMs, undefined, minReplicas, ...binding)
      // The store releases the lock when this process exits, so the session must be registered first.
      const subscribing = this.store.detectsProcessExit === true ? this.subscription.ready() : undefined
      const reply = await (subscribing === undefined ? renew() : subscribing.then(renew)).catch((error) => {
        throw new LockUnavailableError(`the lock ${JSON.stringify(name)} could not be restored: ${error.message}`, {
          key: name,
          cause: error,
        })
      })
      if (reply.status === 'lost')
        throw new LockLostError(`the lock ${JSON.stringify(name)} was lost before it was restored`, { key: name })
      const { defaultInfo: info, clock } = this
      const request = { id, mode: 'exclusive', permits: 1, limit: 0, ttlMs, priority: 0, minReplicas, keepForMs } as const
      const terms = { name, claimId: id, info, ttlMs, autoExtend, maxHoldMs, minHoldMs, minReplicas }
      restored.push([terms, new SharedGrant(request, { fencingToken, validUntilMs: reply.validUntilMs }, false, false, info, clock.now())])
    }
    if (this.closed) throw new LockClosedError('the locksmith was closed')
    const locks = restored.map(([terms, sharedGrant]) =>
      this.createLock(terms, sharedGrant, sharedGrant.firstToken, sharedGrant.receivedAtMs),
    )
    return combineLocks(locks)
  }

  /** Whether there are no pending claims, held locks or releases in flight. */
  get isIdle(): boolean {
    return this.coordinator.isIdle && this.leaseManager.isEmpty && this.pendingReleases.size === 0
  }

  /** Lists holders and waiters, both in the store and in this process. */
  query(filter: StoreFilter): Promise<StoreSnapshot> {
    return queryLocks(filter, this.store, this.leaseManager, this.coordinator, this.clock)
  }

  /** Rejects pending claims, gives holders `drainMs` to finish, aborts their signals, and only then releases the remaining locks. */
  async close(drainMs = 0): Promise<void> {
    const keepAlive = createKeepAliveToggle()
    keepAlive(true)
    this.closed = true
    // Must come first, or locks would be handed off to claims that are about to be rejected.
    const emptied = this.coordinator.close()
    if (drainMs > 0) await this.leaseManager.waitUntilDrained(drainMs, ({ isDetached, terms }) => !isDetached || terms.isSection === true)
    const cause = new LockClosedError('the locksmith was closed')
    for (const lease of this.leaseManager.leases) lease.requestStop('its locksmith is being closed', cause)
    const first = this.leaveAll(({ terms }) => terms.isSection !== true)
    await this.leaseManager.waitUntilDrained(GRACE_PERIOD_MS, ({ terms }) => terms.isSection === true)
    const rest = this.leaveAll(() => true)
    // Other locks are already being released, by their holders or because they were granted during shutdown.
    const others = emptied.then(() => Promise.allSettled(this.pendingReleases.values().map((lock) => lock.release())))
    const given = Promise.all([first, rest, others])
    let left: number
    do {
      left = this.pendingReleases.size
      await this.inTime(RELEASE_TIMEOUT_MS, given)
      // Keep waiting while releases make progress: a very large number of locks takes longer.
    } while (this.pendingReleases.size > 0 && this.pendingReleases.size < left)
    await this.inTime(DISCONNECT_TIMEOUT_MS, Promise.all([this.leaseManager.close(), this.subscription.close()]))
    keepAlive(false)
  }

  /** Waits at most `limitMs`. The work continues in the background. */
  private async inTime(limitMs: number, done: Promise<unknown>): Promise<void> {
    await withTimeout(limitMs, this.clock, done, () => new Error('late')).catch(() => undefined)
  }

  /** Releases the matching locks, except detached ones. */
  private leaveAll(which: (lease: Lease) => boolean): Promise<unknown> {
    const leases = Array.from(this.leaseManager.leases).filter(which)
    return Promise.allSettled(leases.map((lease) => new SingleHeldLock(lease, this.services).releaseUnlessDetached()))
  }

  /** Whether the store can cache results of `once()`. */
  get cachesResults(): boolean {
    return this.store.forget !== undefined
  }

  /** For `once()`, `lead()` and Web Locks. Resolves to a {@link CacheHit} only with `acceptCachedResult`, and to null only with `isTry`. */
  acquireWithMode(
    name: string,
    lockMode: LockMode,
    options: ResolvedAcquireOptions & Pick<WaitOptions, 'onWaiting'>,
    isTry = false,
  ): Promise<SingleHeldLock | CacheHit | null> {
    if (options.reentrant) {
      const acquireDirectly = () => this.acquireWithMode(name, lockMode, { ...options, reentrant: false }, isTry)
      return import('./section/reentrant.js').then(({ assertNotNested }) => assertNotNested(this, name)).then(acquireDirectly)
    }
    // A process may wait years to become the leader, which deserves no warning.
    const claimOptions = { ...options, isLongWaitExpected: lockMode === EXCLUSIVE }
    return this.claimOrTry(name, lockMode, claimOptions, isTry) as Promise<SingleHeldLock | CacheHit | null>
  }

  /** Resolves to null only if `isTry` is set and the lock is busy. */
  private claimOrTry(
    names: string | readonly string[],
    lockMode: LockMode,
    options: ResolvedAcquireOptions,
    isTry: boolean,
    onSkip: BusyHandler = returnNull,
  ): Promise<ManagedLock | null> {
    return isTry ? this.claim(names, lockMode, { ...options, waitMs: 0 }, onSkip) : this.claim(names, lockMode, options, this.throwTimeout)
  }

  private claim(
    names: string | readonly string[],
    lockMode: LockMode,
    options: ResolvedAcquireOptions,
    onBusy: BusyHandler,
  ): Promise<ManagedLock | null> {
    // Copies an array, because the caller may modify it.
    const { isV2Api: isOfV2 } = options
    const checked = typeof names === 'string' ? checkName(names, 'name', isOfV2) : checkNames(names, isOfV2)
    if (options.reentrant) return this.claimNested([checked].flat(), lockMode, options, onBusy)
    const claim = (): Promise<ManagedLock | null> => {
      if (typeof checked === 'string') return this.claimOne(checked, lockMode, options, options, onBusy)
      if (checked.length === 1) return this.claimOne(checked[0] as string, lockMode, options, options, onBusy)
      return this.claimAll(checked, lockMode, options, onBusy)
    }
    // Loading the client library does not count toward `waitMs`. With strict ordering, every claim waits for it.
    const loading = options.waitMs < Number.POSITIVE_INFINITY || lockMode.strictOrder ? this.store.load?.() : undefined
    return loading === undefined ? claim() : loading.then(claim)
  }

  private async claimNested(
    names: readonly string[],
    lockMode: LockMode,
    options: ResolvedAcquireOptions,
    onBusy: BusyHandler,
  ): Promise<ManagedLock | null> {
    const request = { lockMode, isSection: options.isSection === true, sequenceNumber: nextSequenceNumber() }
    const { acquireNested } = await import('./section/reentrant.js')
    return acquireNested(this, names, {
      ...request,
      waitOptions: options,
      clock: this.clock,
      isClosed: () => this.closed,
      acquireFromStore: (rest, waitMs) => this.claim(rest, lockMode, { ...options, waitMs, reentrant: false }, onBusy),
      onBusy: (name) => onBusy(name, options, names.join(', '), SIBLING_REASON),
    })
  }

  private claimOne(
    name: string,
    lockMode: LockMode,
    options: ResolvedAcquireOptions,
    waitOptions: WaitOptions,
    onBusy: BusyHandler,
  ): Promise<SingleHeldLock | null> {
    const { ttlMs, priority, maxHoldMs, minReplicas, metadata, autoExtend } = options
    const { mode, permits, limit, acceptCachedResult, strictOrder, steal } = lockMode
    const info = metadata === undefined ? this.defaultInfo : encodeClaimInfo(this.identity, metadata)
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
      acceptCachedResult,
      strictOrder,
      steal,
      keepForMs,
    }
    return this.coordinator.acquire(claim, waitOptions).then((result) => {
      if (result === null) return onBusy(claim.name, options, undefined, this.deadlockDetector.getTimeoutReason(claim))
      return 'cachedResult' in result ? (result as never) : this.handleGrant(result, claim, options)
    })
  }

  private handleGrant(
    { claimId, sharedGrant, fencingToken, startedAtMs, grantedAtMs, context }: GrantedClaim,
    { name, info, ttlMs }: Claim,
    { autoExtend, maxHoldMs, minHoldMs, minReplicas, isSection }: ResolvedAcquireOptions,
  ): SingleHeldLock | Promise<SingleHeldLock> {
    if (hasSubscribers('halocksmith:granted')) {
      publish('halocksmith:granted', { name, id: String(claimId), fencingToken, waitedMs: this.clock.now() - startedAtMs })
    }
    const terms = { name, claimId, info, ttlMs, autoExtend, maxHoldMs, minHoldMs, minReplicas, isSection }
    const lock = this.createLock(terms, sharedGrant, fencingToken, grantedAtMs, context)
    this.subscription.scheduleSubscribe()
    if (!this.closed) return lock
    // The lock was granted while the locksmith was being closed.
    return lock.releaseUnused().then(() => {
      throw new LockClosedError(`the locksmith was closed; ${JSON.stringify(name)} was not acquired`, { key: name })
    })
  }

  /** Acquires several names one by one in the global order. Releases all of them if one cannot be acquired. */
  private async claimAll(
    names: readonly string[],
    lockMode: LockMode,
    options: ResolvedAcquireOptions,
    onBusy: BusyHandler,
  ): Promise<ManagedLock | null> {
    const deadlineMs = this.clock.now() + options.waitMs
    const locks: SingleHeldLock[] = []
    const rollBack = () => Promise.allSettled(locks.map((lock) => lock.releaseUnused()))
    try {
      for (const name of acquisitionOrder(names)) {
        const waitMs = Math.max(0, Math.ceil(deadlineMs - this.clock.now()))
        const waitOptions = { waitMs: options.waitMs === 0 ? 0 : waitMs, signal: options.signal }
        const lock = await runWithHeldLocks([...locks], this.getStoreId, () =>
          this.claimOne(name, lockMode, options, waitOptions, returnNull),
        )
        if (lock === null) {
          await rollBack()
          return onBusy(name, options, names.join(', '))
        }
        locks.push(lock)
      }
    } catch (error) {
      await rollBack()
      throw error
    }
    const lost = locks.find((lock) => lock.state === 'lost')
    if (lost !== undefined) {
      await rollBack()
      const message = `the lease of ${JSON.stringify(lost.name)} ended while the other names were waited for`
      throw new LockUnavailableError(message, { key: lost.name, cause: lost.signal.reason })
    }
    return combineLocks(locks)
  }

  private createLock(
    terms: LeaseTerms,
    sharedGrant: SharedGrant,
    fencingToken: number,
    grantedAtMs: number,
    context?: AsyncContext,
  ): SingleHeldLock {
    const lease = new Lease(terms, sharedGrant, fencingToken, this.clock, grantedAtMs, context)
    this.leaseManager.track(lease)
    const lock = new SingleHeldLock(lease, this.services)
    // No finalizer for a section, which may still be running (on a timer, for example) although nothing references its lock.
    // None either if the store detects process exit: an application may then hold a lock for its lifetime without a reference.
    if ((terms.isSection !== true || this.defaults.isV2Api) && this.store.detectsProcessExit !== true)
      untrackWhenCollected(lock, lease, this.leaseManager)
    return lock
  }

  private readonly throwTimeout: BusyHandler = async (name, { waitMs, isV2Api: isOfV2 }, key = name, reason) => {
    // The v2 API has its own error for a single attempt and does not need the holders.
    if (isOfV2 === true && waitMs === 0) throw new LockTimeoutError(`the lock ${JSON.stringify(key)} was busy`, { key })
    throw await this.holderLookup.createTimeoutError(name, waitMs, key, reason)
  }
}

/** Combines locks into one. All parts get the highest token, so that later holders of each name get a higher one. */
function combineLocks(locks: readonly SingleHeldLock[]): ManagedLock {
  if (locks.length === 1) return locks[0] as ManagedLock
  const combined = new MultiHeldLock(locks)
  for (const lock of locks) lock.raiseToken(combined.fencingToken)
  return combined
}

const SIBLING_REASON = ': a call beside this one has its turn, inside the section that holds the lock'

/** Produces the result or error of a claim whose wait timed out. `key` is all its names joined, and `reason` the cause, if known. */
type BusyHandler = (name: string, options: ResolvedAcquireOptions, key?: string, reason?: string) => null | Promise<never>

function returnNull(): null {
  return null
}
