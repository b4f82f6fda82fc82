/** Turns acquire calls (claims) into held locks: {@link AcquireCoordinator} waits for the locks, and {@link LeaseManager} renews them. */

import { randomBytes } from 'node:crypto'
import { AcquireCoordinator } from '../acquire/acquire-coordinator.js'
import { createClosedError } from '../acquire/acquire-errors.js'
import { type CacheHit, type Claim, type GrantedClaim, getEventFields, type WaitOptions } from '../acquire/claim.js'
import { LockClosedError, LockTimeoutError } from '../errors.js'
import { hasSubscribers, publish } from '../events.js'
import { Lease } from '../lease/lease.js'
import { LeaseManager } from '../lease/lease-manager.js'
import { Releaser } from '../lease/releaser.js'
import type { RenewalWorkerClient } from '../lease/renewal-worker-client.js'
import type { SharedGrant } from '../lease/shared-grant.js'
import { SilenceMonitor } from '../lease/silence-monitor.js'
import { isBookkeeping } from '../limiter-contract.js'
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
import { combineLocks } from '../locks/multi-held-lock.js'
import { parseSerializedLocks } from '../locks/serialization.js'
import { type AcquireOptions, type ResolvedAcquireOptions, resolveAcquireOptions } from '../options/acquire.js'
import { checkCallback, warnIfWaitIgnored } from '../options/call-styles.js'
import type { HandoffLimits } from '../options/locksmith.js'
import { checkName, checkNames } from '../options/names.js'
import type { LockStore, StoreFilter, StoreSnapshot } from '../store/store.js'
import { lazy } from '../util/lazy.js'
import { withProcessAlive } from '../util/process/keep-alive.js'
import { IS_WORKERD } from '../util/runtime.js'
import { nextSequenceNumber } from '../util/sequence.js'
import type { Clock } from '../util/time/clock.js'
import type { Warnings } from '../warnings.js'
import { acquireAll } from './acquire-all.js'
import { DeadlockDetector } from './diagnostics/deadlock-detector.js'
import { HolderLookup } from './diagnostics/holder-lookup.js'
import { SlowWaitReporter } from './diagnostics/slow-wait-reporter.js'
import { WaitMonitor } from './diagnostics/wait-monitor.js'
import { untrackWhenCollected } from './finalizers.js'
import { HolderStarter } from './holder-starter.js'
import type { IdempotentAttempt, IdempotentOptions } from './idempotent.js'
import type { LimiterHost } from './limiter-host.js'
import { queryLocks } from './query.js'
import { checkOwnedLock, isRaisedByOwner, type OwnedLock, type RestoredPart, restoreGrants } from './restore.js'
import { getLockParts, runWithHeldLocks } from './section/lock-context.js'
import { getLinkedLocks, runReentrantSection, shareEnclosingLock } from './section/reentrant.js'
import { runSection } from './section/run-section.js'
import { shutDown } from './shutdown.js'
import { Subscription } from './subscription.js'

const idempotent = lazy((): typeof import('./idempotent.js') => require('./idempotent.js'))
const limiterHost = lazy((): typeof import('./limiter-host.js') => require('./limiter-host.js'))

/** A claim can receive a cached result instead of the lock only if its mode accepts one. */
type Acquired<Mode extends LockMode> = SingleHeldLock | (Mode extends { readonly acceptCachedResult: true } ? CacheHit : never)

/** Replaces the built-in type, which the oldest supported TypeScript lacks. */
type NoInfer<T> = [T][T extends unknown ? 0 : never]
type ClaimOptions = ResolvedAcquireOptions & WaitOptions
type Names = string | readonly string[]
type Start<Result, T> = (result: Result) => T | Promise<T>

/** Produces the result or error of a claim whose wait timed out. `key` is all its names joined, and `reason` the cause, if known. */
type BusyHandler = (name: string, options: ResolvedAcquireOptions, key?: string, reason?: string) => null | Promise<never>

interface HoldHooks<Result, Skipped> {
  /** Makes the call a single attempt, and provides the result if the lock is busy. */
  readonly onSkip?: ((name: string) => Skipped) | undefined
  /** Wraps each attempt. There are several if a lock is lost before its holder could start. */
  readonly aroundAttempt?: (attempt: () => Promise<NoInfer<Result | Skipped>>) => Promise<NoInfer<Result | Skipped>>
}

const returnNull = () => null
const SINGLE_ATTEMPT = { onSkip: returnNull }
const returnLock = <Lock>(lock: Lock) => lock
/** A lock belongs to its owner from when its holder starts. */
const detachLock = <Lock extends HeldLock | null>(lock: Lock) => {
  for (const part of lock === null ? [] : getLockParts(lock)) if (part instanceof SingleHeldLock) part.detach()
  return lock
}
const SIBLING_REASON = ': a concurrent reentrant call inside the same callback is using it'

interface LockManagerOptions extends Pick<LockServices, 'assertSameRequest'> {
  readonly store: LockStore
  readonly clock: Clock
  readonly defaults: ResolvedAcquireOptions
  readonly identity: ClientIdentity
  readonly handoffLimits: HandoffLimits
  /** Whether claims know which locks their enclosing sections hold. */
  readonly detectDeadlocks: boolean
  readonly createWorker?: ((session: string) => RenewalWorkerClient) | undefined
  /** Appended to errors, to suggest enabling the worker. */
  readonly stallHint?: string | undefined
  /** Undefined if the application has created the store. */
  readonly storeName?: string | undefined
}

export class LockManager implements ClaimRunner {
  readonly warnings: Warnings
  readonly clock: Clock
  private readonly starter: HolderStarter
  private readonly store: LockStore
  private readonly leaseManager: LeaseManager
  private readonly coordinator: AcquireCoordinator
  readonly services: LockServices
  private readonly defaultInfo: string
  private readonly holderLookup: HolderLookup
  private readonly deadlockDetector: DeadlockDetector
  readonly sectionDefaults: ResolvedAcquireOptions
  private readonly subscription: Subscription
  private limiterHost: LimiterHost | undefined
  isClosed = false

  constructor(private readonly options: LockManagerOptions) {
    const { store, clock, defaults, identity, handoffLimits, createWorker, stallHint, assertSameRequest } = options
    // 128 random bits. The session must stay secret, because it allows releasing this locksmith's locks.
    const session = randomBytes(16).toString('base64url')
    this.warnings = defaults.warnings
    const silenceMonitor = new SilenceMonitor(store, clock)
    const releaser = new Releaser(store, clock, silenceMonitor, this.warnings)
    const context = { store, clock, session, silenceMonitor, releaser, warnings: this.warnings }
    this.store = store
    this.clock = clock
    this.starter = new HolderStarter(context, () => this.isClosed)
    this.defaultInfo = encodeClaimInfo(identity)
    this.sectionDefaults = Object.freeze({ ...defaults, isSection: true })
    this.leaseManager = new LeaseManager(context, {
      worker: createWorker?.(session),
      stallHint,
      isRaisedByOwner: (name, id) => isRaisedByOwner(store, name, id),
    })
    this.subscription = new Subscription(
      context,
      this.leaseManager,
      () => this.coordinator,
      () => this.limiterHost?.retryNow(),
    )
    const query = (filter: StoreFilter) => this.query(filter)
    this.holderLookup = new HolderLookup(query, clock, identity)
    this.deadlockDetector = new DeadlockDetector(query, clock, () => this.coordinator, this.holderLookup)
    const slowWaitReporter = new SlowWaitReporter(this.holderLookup, clock, this.warnings, query, () => this.leaseManager.leases)
    const waitObserver = new WaitMonitor(clock, [slowWaitReporter, this.deadlockDetector])
    this.coordinator = new AcquireCoordinator(context, { handoffLimits, notifications: this.subscription, waitObserver, appendClaimCount })
    const handOff = (name: string, sharedGrant: SharedGrant, nowMs: number) => this.coordinator.handOff(name, sharedGrant, nowMs)
    this.services = { ...context, leaseManager: this.leaseManager, handOff, assertSameRequest }
  }

  acquire(names: Names, lockMode: LockMode, options: AcquireOptions | undefined, isTry?: false): Promise<HeldLock>
  acquire(names: Names, lockMode: LockMode, options: AcquireOptions | undefined, isTry: true): Promise<HeldLock | null>
  // The hot path. Not async, to avoid allocating extra promises.
  acquire(names: Names, lockMode: LockMode, options: AcquireOptions | undefined, isTry = false): Promise<HeldLock | null> {
    try {
      if (isTry) warnIfWaitIgnored('tryAcquire', options, this.warnings)
      const resolved = resolveAcquireOptions(options, this.options.defaults)
      if (resolved.idempotent) return this.acquireIdempotently(names, lockMode, isTry ? { ...resolved, waitMs: 0 } : resolved, isTry)
      return this.hold(
        names,
        lockMode,
        resolved,
        resolved.owner === undefined ? returnLock : detachLock,
        isTry ? SINGLE_ATTEMPT : undefined,
      )
    } catch (error) {
      return Promise.reject(error)
    }
  }

  private async acquireIdempotently(names: Names, lockMode: LockMode, options: ResolvedAcquireOptions, isTry: boolean) {
    this.services.assertSameRequest?.()
    const checked = typeof names === 'string' ? [checkName(names)] : [checkNames(names)].flat()
    // Loading the client library does not count toward `waitMs`.
    const loading = this.store.load?.()
    if (loading !== undefined) await loading
    const attempt: IdempotentAttempt = new (idempotent().IdempotentAttempt)(this, checked, lockMode, options as IdempotentOptions)
    const lock = await this.starter.run({ waitMs: options.waitMs }, () => attempt.run(), returnLock)
    return lock ?? (isTry ? null : this.throwTimeout(lockMode, attempt.busyName, options, checked.join(', ')))
  }

  /** Acquires one name for a feature, which describes a timeout itself. */
  acquireOrNull(name: string, lockMode: LockMode, options: ResolvedAcquireOptions): Promise<SingleHeldLock | null> {
    const claim = (attempt: ClaimOptions) => this.claim(name, lockMode, attempt, returnNull) as Promise<SingleHeldLock | null>
    return this.starter.run(options, claim, returnLock)
  }

  async run<T>(
    names: Names,
    lockMode: LockMode,
    options: AcquireOptions | undefined,
    fn: CriticalSection<T>,
    isTry = false,
  ): Promise<{ ran: true; value: T } | SkippedResult> {
    checkCallback(fn)
    const resolved = resolveAcquireOptions(options, this.sectionDefaults)
    if (isTry) warnIfWaitIgnored('tryUsing', options, this.warnings)
    let busyName = ''
    const onSkip = (name: string) => {
      busyName = name
      return null
    }
    const start = async (lock: ManagedLock | null) =>
      lock === null
        ? this.getSkippedResult(busyName)
        : { ran: true as const, value: await runSection(lock, this.wrapSection(lockMode, resolved, fn)) }
    return await this.hold(names, lockMode, resolved, start, isTry ? { onSkip } : undefined)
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
    const getStoreId = this.options.detectDeadlocks ? this.getStoreId : undefined
    if (!reentrant) return getStoreId === undefined ? fn : (lock) => runWithHeldLocks(getLockParts(lock), getStoreId, () => fn(lock))
    return (lock) => runReentrantSection(lock, getStoreId, () => fn(lock), { manager: this, lockMode })
  }

  /** Shows deadlock detection which names a request for several keeps while it waits for the next one. */
  whileHolding<T>(locks: readonly HeldLock[], claim: () => T): T {
    return this.options.detectDeadlocks ? runWithHeldLocks(locks, this.getStoreId, claim) : claim()
  }

  /** A linear search is enough, because only slow waits need the ID. A reentrant handle has none: its enclosing section lists the lock. */
  private readonly getStoreId = (lock: HeldLock): string | undefined => {
    if (!(lock instanceof SingleHeldLock)) return undefined
    const { name, claimId } = lock
    for (const { terms, id } of this.leaseManager.leases) if (terms.name === name && String(terms.claimId) === claimId) return id
    return undefined
  }

  restore(source: string | OwnedLock): Promise<HeldLock> {
    this.services.assertSameRequest?.()
    const parts = typeof source === 'object' && source !== null ? checkOwnedLock(source) : parseSerializedLocks(source)
    return this.starter.run({ waitMs: 0 }, () => this.restoreLock(parts), returnLock)
  }

  /** The lock of an owner is that owner's from the start, so nothing releases it if its holder cannot start. */
  async restoreLock(source: RestoredPart[] | OwnedLock): Promise<HeldLock> {
    const { services, defaultInfo: info, subscription } = this
    const grants = await restoreGrants(source, { ...services, info, subscription, isClosed: () => this.isClosed })
    if (this.isClosed) throw new LockClosedError('Failed to restore the lock: the locksmith was closed')
    const locks = grants.map(({ terms, grant, verification }) => {
      const lease = new Lease(terms, grant, this.clock)
      const lock = this.createLock(lease)
      if (terms.owner === undefined) this.leaseManager.watch(lease)
      else lock.detach()
      if (verification?.reply.status === 'held') this.leaseManager.confirmStored(lease, verification.reply, verification.sentAtMs)
      return lock
    })
    return combineLocks(locks)
  }

  getLimiterServices(): LimiterHost {
    const { defaults, identity, storeName } = this.options
    this.limiterHost ??= new (limiterHost().LimiterHost)({
      ...this.services,
      defaults,
      identity,
      storeName,
      createId: () => this.createId(),
      acquire: (name, lockMode, options) => this.hold(name, lockMode, options, detachLock) as Promise<SingleHeldLock>,
    })
    if (this.isClosed) this.limiterHost.close()
    return this.limiterHost
  }

  createId(): string {
    return String(this.coordinator.nextId())
  }

  get defaults(): ResolvedAcquireOptions {
    return this.options.defaults
  }

  get identity(): ClientIdentity {
    return this.options.identity
  }

  /** Whether there are no pending claims, held locks or releases in flight. */
  get isIdle(): boolean {
    return this.coordinator.isIdle && this.leaseManager.isEmpty && this.services.releaser.releases.size === 0
  }

  /** Lists holders and waiters, both in the store and in this process. */
  query(filter: StoreFilter): Promise<StoreSnapshot> {
    return queryLocks(filter, this.services, this.leaseManager, this.coordinator)
  }

  close(drainMs = 0): Promise<void> {
    this.isClosed = true
    this.limiterHost?.close()
    return withProcessAlive(() => shutDown(drainMs, this.services, this.coordinator, this.subscription))
  }

  get cachesResults(): boolean {
    return this.store.forget !== undefined
  }

  /** The only way to a new lock: acquires it, and calls `start` at a moment when its lease is long enough. See {@link HolderStarter}. */
  hold<Mode extends LockMode, T, Skipped extends null = never>(
    name: string,
    lockMode: Mode,
    options: ClaimOptions & { readonly reentrant: false },
    start: Start<Acquired<Mode> | NoInfer<Skipped>, T>,
    hooks?: HoldHooks<Acquired<Mode>, Skipped>,
  ): Promise<T>
  hold<T>(
    names: Names,
    lockMode: LockMode,
    options: ClaimOptions,
    start: Start<ManagedLock | null, T>,
    hooks?: HoldHooks<ManagedLock, null>,
  ): Promise<T>
  hold<Result, T>(
    names: Names,
    lockMode: LockMode,
    options: ClaimOptions,
    start: Start<Result | null, T>,
    hooks?: HoldHooks<Result, null>,
  ): Promise<T> {
    this.services.assertSameRequest?.()
    const allowLong = options.policies?.allowLongNames
    // Copies an array, because the caller may modify it.
    const checked = typeof names === 'string' ? checkName(names, 'name', allowLong) : checkNames(names, allowLong)
    const { onSkip, aroundAttempt } = hooks ?? {}
    const onBusy: BusyHandler = onSkip ?? ((...args) => this.throwTimeout(lockMode, ...args))
    const claim = (attempt: ClaimOptions) => this.claim(checked, lockMode, attempt, onBusy) as Promise<Result | null>
    const acquire = aroundAttempt === undefined ? claim : (attempt: ClaimOptions) => aroundAttempt(() => claim(attempt))
    return this.starter.run(onSkip === undefined ? options : { ...options, waitMs: 0 }, acquire, start)
  }

  private claim(names: Names, lockMode: LockMode, options: ResolvedAcquireOptions, onBusy: BusyHandler): Promise<ManagedLock | null> {
    if (options.reentrant) return this.claimNested([names].flat(), lockMode, options, onBusy)
    return this.whenLoaded(lockMode, options, (): Promise<ManagedLock | null> => {
      if (typeof names === 'string') return this.claimOne(names, lockMode, options, options, onBusy)
      if (names.length === 1) return this.claimOne(names[0] as string, lockMode, options, options, onBusy)
      return acquireAll(names, options, this.services, {
        acquireOne: (name, waitMs, acquired) =>
          this.whileHolding([...acquired], () => this.claimOne(name, lockMode, options, { waitMs, signal: options.signal }, returnNull)),
        assertOpen: () => {
          if (this.isClosed) throw createClosedError(names.join(', '))
        },
        onBusy: (name) => onBusy(name, options, names.join(', ')),
      })
    })
  }

  /** Loading the client library does not count toward `waitMs`. With strict ordering, every claim waits for it. */
  private whenLoaded<T>({ strictOrder }: LockMode, { waitMs }: WaitOptions, claim: () => Promise<T>): Promise<T> {
    const loading = waitMs < Number.POSITIVE_INFINITY || strictOrder ? this.store.load?.() : undefined
    return loading === undefined ? claim() : loading.then(claim)
  }

  /** Shares the names that an enclosing section holds first, so that a claim waiting for one holds no lock that others wait for. */
  private async claimNested(
    names: readonly string[],
    lockMode: LockMode,
    options: ResolvedAcquireOptions,
    onBusy: BusyHandler,
  ): Promise<ManagedLock | null> {
    const claim = {
      manager: this,
      lockMode,
      signal: options.signal,
      isSection: options.isSection === true,
      throwIfLost: options.throwIfLost,
      ttlMs: options.ttlMs === this.options.defaults.ttlMs ? undefined : options.ttlMs,
      maxHoldMs: options.maxHoldMs,
      sequenceNumber: nextSequenceNumber(),
    }
    // Claims that are made together are siblings, so all of them must have their sequence numbers before one is granted.
    await undefined
    // Awaited, so that the stack trace of an immediate error includes the caller.
    return await acquireAll(names, options, this.services, {
      acquireOne: (name, waitMs) => shareEnclosingLock(name, claim, waitMs),
      acquireRest: (rest, waitMs) => this.claim(rest, lockMode, { ...options, waitMs, reentrant: false }, onBusy),
      getLinkedLocks: () => getLinkedLocks(this, names),
      onBusy: (name) => onBusy(name, options, names.join(', '), SIBLING_REASON),
    })
  }

  private claimOne<Mode extends LockMode>(
    name: string,
    lockMode: Mode,
    options: ResolvedAcquireOptions,
    waitOptions: WaitOptions,
    onBusy: BusyHandler,
  ): Promise<Acquired<Mode> | null> {
    const {
      priority,
      maxHoldMs,
      minReplicas,
      metadata,
      autoExtend,
      limiter,
      isSilent,
      provisionalOwner,
      owner = provisionalOwner,
    } = options
    const { mode, permits, limit, acceptCachedResult, strictOrder, steal } = lockMode
    const ttlMs = Math.min(options.ttlMs, maxHoldMs)
    const ownership = owner === undefined ? undefined : { owner, ttlMs, minReplicas, isProvisional: provisionalOwner !== undefined }
    const hasOwnInfo = (metadata ?? ownership ?? limiter) !== undefined
    const info = hasOwnInfo ? encodeClaimInfo(this.options.identity, metadata, ownership, limiter?.limit) : this.defaultInfo
    const keepForMs = this.store.detectsProcessExit === true && autoExtend ? maxHoldMs : undefined
    const claim: Claim = {
      name,
      mode,
      permits,
      limit,
      ttlMs,
      priority,
      info,
      minReplicas,
      acceptCachedResult,
      strictOrder,
      steal,
      keepForMs,
      owner,
      keepsArrivalOrder: owner !== undefined || options.keepsArrivalOrder,
      limiter,
      isSilent,
    }
    return this.coordinator.acquire(claim, waitOptions).then<Acquired<Mode> | null>((result) => {
      if (result === null) return onBusy(name, options, undefined, this.deadlockDetector.getTimeoutReason(claim))
      return 'cachedResult' in result ? (result as Acquired<Mode>) : this.handleGrant(result, claim, options)
    })
  }

  private handleGrant(
    granted: GrantedClaim,
    claim: Claim,
    { autoExtend, maxHoldMs, minHoldMs, minReplicas, isSection, throwIfLost, owner, provisionalOwner }: ResolvedAcquireOptions,
  ): SingleHeldLock | Promise<SingleHeldLock> {
    const { name, info, ttlMs, limiter, isSilent } = claim
    const { claimId, fencingToken, startedAtMs } = granted
    if (hasSubscribers('halocksmith:granted') && !isSilent) {
      const fields = { ...getEventFields(claim, String(claimId)), ...(claim.owner !== undefined && !limiter && { owner: claim.owner }) }
      publish('halocksmith:granted', { ...fields, fencingToken, waitedMs: this.clock.now() - startedAtMs })
    }
    if (isBookkeeping(limiter)) publish('halocksmith:released', { name, id: String(claimId), fencingToken, released: true })
    const terms = {
      name,
      claimId,
      info,
      ttlMs,
      autoExtend,
      maxHoldMs,
      minHoldMs,
      minReplicas,
      isSection,
      throwIfLost,
      owner,
      limiter,
      isSilent,
      isProvisional: provisionalOwner !== undefined,
    }
    const lease = new Lease(terms, granted, this.clock)
    // Such a store has bound the grant to this process.
    if (owner !== undefined && this.store.detectsProcessExit === true) lease.needsConfirmation = true
    const lock = this.createLock(lease)
    this.subscription.scheduleSubscribe()
    this.leaseManager.verifyConflicting(lease)
    return this.rejectIfClosed(lock)
  }

  /** Releases a lock that was granted while the locksmith was being closed. */
  private rejectIfClosed(lock: SingleHeldLock): SingleHeldLock | Promise<never> {
    if (!this.isClosed) return lock
    return lock.releaseUnused().then(() => {
      throw createClosedError(lock.name)
    })
  }

  private createLock(lease: Lease): SingleHeldLock {
    this.leaseManager.track(lease)
    const lock = new SingleHeldLock(lease, this.services)
    // In workerd, a finalizer does not belong to the holder's request, and only that request may abort the signal.
    if (IS_WORKERD) return lock
    // No finalizer for a section, which may still be running (on a timer, for example) although nothing references its lock.
    // None either if the store detects process exit: an application may then hold a lock for its lifetime without a reference.
    const { isSection, owner } = lease.terms
    if (owner !== undefined || ((isSection !== true || this.defaults.policies?.finalizeSections) && this.store.detectsProcessExit !== true))
      untrackWhenCollected(lock, lease, this.services)
    return lock
  }

  private async throwTimeout(lockMode: LockMode, name: string, options: ClaimOptions, key = name, reason?: string): Promise<never> {
    const { waitMs, policies, limiter } = options
    const skipsLookup = isBookkeeping(limiter) || (policies?.skipHolderLookupOnTry && waitMs === 0)
    if (skipsLookup) throw new LockTimeoutError(`Lock ${JSON.stringify(key)} is busy`, { key })
    throw await this.holderLookup.createTimeoutError(lockMode, name, options, key, reason)
  }
}
