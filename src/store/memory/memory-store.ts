/** The in-process store. It adds a clock, a map of locks and session listeners to the state machine in `../engine/rules/`. */

import { checkDuration, checkObject, readOption, rejectUnknownOptions } from '../../checks.js'
import { LockOptionError } from '../../errors.js'
import { keepInTick, TickBudget } from '../../util/async/yielding.js'
import { getSessionId } from '../../util/claim-id.js'
import { type Clock, MemoryClock } from '../../util/time/clock.js'
import { wallMs } from '../../util/time/native-timers.js'
import { getUnexpectedLeaseEnd } from '../engine/rules/lease-end.js'
import { createSharedState } from '../engine/rules/lock-state.js'
import { LockStateMachine, type RulesContext } from '../engine/rules/lock-state-machine.js'
import { type PoolRequest, poolingStores } from '../pools.js'
import {
  ALL_CAPABILITIES,
  type ClaimReply,
  type ClaimRequest,
  closedFailure,
  type DowngradeReply,
  type HolderRecord,
  type HolderUpdate,
  type LockStore,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  type ReplaceReply,
  type ReplaceRequest,
  rejectMinReplicas,
  type SessionListener,
  type StoreFilter,
  type StoreSnapshot,
  VERIFY_TTL_MS,
  type WaiterRecord,
} from '../store.js'
import { toTokenTimeUs } from '../token-time.js'

/** Options for a {@link MemoryStore}. */
export interface MemoryStoreOptions {
  /** The clock of the store and of the locksmiths that use it. Tests can pass a `FakeClock`. By default, real time is used. */
  clock?: Clock
  /**
   * How many milliseconds a waiter has to confirm a lock that was granted to it. Use more than twice `checkEveryMs`, or a waiter that
   * misses its notification loses its turn.
   * @default 5000
   */
  claimWindowMs?: number
  /**
   * The interval in milliseconds at which a waiter polls if it receives no notification.
   * @default 2000
   */
  checkEveryMs?: number
  /**
   * A waiter that has not polled for this many milliseconds is removed from the queue.
   * @default 10000
   */
  waiterLifeMs?: number
}

const OPTIONS: ReadonlySet<string> = new Set(['clock', 'claimWindowMs', 'checkEveryMs', 'waiterLifeMs'])

/** How often unused locks are evicted. There is no timer: the first operation after the interval does the eviction. */
const EVICTION_INTERVAL_MS = 60_000

/**
 * Stores locks in the memory of the current process. Locksmiths exclude each other only if they share the instance. Nothing is persisted.
 *
 * @example
 * const locksmith = createLocksmith({ store: new MemoryStore() })
 * @throws {LockOptionError} if an option is unknown, `clock` is not a `Clock`, or a duration is not an integer between 1 ms and one year
 */
export class MemoryStore implements LockStore {
  readonly capabilities?: LockStore['capabilities'] = ALL_CAPABILITIES
  readonly clock: Clock
  readonly claimWindowMs: number
  readonly checkEveryMs: number
  readonly hasAnswered = true
  readonly isSynchronous?: boolean | undefined = true
  private readonly context: RulesContext
  private readonly locks = new Map<string, LockStateMachine>()
  private readonly listeners = new Map<string, SessionListener>()
  private readonly changeListeners = new Set<() => void>()
  /** Any other method, of a subclass or a mock, may have replies that this class cannot foresee. @internal */
  protected readonly builtinMethods: Record<'renew' | 'replacePermits', unknown> = BUILTIN_METHODS
  private readonly tickBudget = new TickBudget()
  private nextEvictionMs: number
  private isClosed = false

  constructor(rawOptions: MemoryStoreOptions = {}) {
    const options = readOption('options', rawOptions, () => checkOptions(rawOptions))
    this.clock = options.clock ?? new MemoryClock()
    this.claimWindowMs = resolveDuration('claimWindowMs', options.claimWindowMs, 5_000)
    this.checkEveryMs = resolveDuration('checkEveryMs', options.checkEveryMs, 2_000)
    const waiterLifeMs = resolveDuration('waiterLifeMs', options.waiterLifeMs, 10_000)
    const startMs = this.clock.now()
    // Tokens start at the wall-clock time, so that they keep increasing after a restart. Later clock changes have no effect.
    const startUs = toTokenTimeUs(wallMs())
    this.nextEvictionMs = startMs + EVICTION_INTERVAL_MS
    this.context = {
      claimWindowMs: this.claimWindowMs,
      waiterTtlMs: waiterLifeMs,
      toEpochUs: (nowMs) => startUs + Math.floor((nowMs - startMs) * 1_000),
      getSession: getSessionId,
      isLocal: (id) => this.listeners.get(getSessionId(id))?.isLocal?.() === true,
      isListening: (id) => this.listeners.has(getSessionId(id)),
      notifyGranted: (id, grant) => this.notify(id, (listener) => listener.granted(id, grant)),
      notifyChanged: (id) => this.notify(id, (listener) => listener.changed(id)),
      notifyOthersWait: (id) => this.notify(id, (listener) => listener.othersWait(id)),
    }
    poolingStores.add(this)
  }

  /** The number of locks in memory: those that are held, are waited for, or were used in the last hour. */
  get size(): number {
    return this.locks.size
  }

  async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    this.assertOpen()
    this.listeners.set(session, listener)
    return async () => {
      // Another listener may have replaced this one.
      if (this.listeners.get(session) === listener) this.listeners.delete(session)
    }
  }

  /** @internal */
  get leaseWatchers(): Set<() => void> | undefined {
    return this.renew === this.builtinMethods.renew ? this.changeListeners : undefined
  }

  /** @internal */
  protected notifyLeaseWatchers(): void {
    for (const onChange of this.changeListeners) onChange()
  }

  async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const nowMs = this.beginChange()
    rejectMinReplicas(request.minReplicas)
    const lock = this.getOrCreateLock(request.name)
    const reply = this.watchLeaseEnd(lock, nowMs, () => lock.acquire(request, nowMs))
    const yielding = this.tickBudget.yieldIfExhausted(this.clock)
    if (yielding !== undefined) await yielding
    return reply
  }

  async renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number): Promise<RenewReply> {
    const nowMs = ttlMs > VERIFY_TTL_MS ? this.beginChange() : this.begin()
    rejectMinReplicas(minReplicas)
    return this.locks.get(name)?.renew(id, ttlMs, nowMs, holder) ?? { status: 'lost' }
  }

  async release(name: string, id: string, options: ReleaseOptions = {}): Promise<ReleaseReply> {
    const nowMs = this.beginChange()
    const lock = options.withdraw ? this.getOrCreateLock(name) : this.locks.get(name)
    return lock ? this.watchLeaseEnd(lock, nowMs, () => lock.release(id, options, nowMs)) : { status: 'absent' }
  }

  async forceRelease(name: string, id?: string): Promise<number> {
    const nowMs = this.beginChange()
    const lock = this.locks.get(name)
    return lock ? this.watchLeaseEnd(lock, nowMs, () => lock.forceRelease(nowMs, id)) : 0
  }

  async downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    const nowMs = this.begin()
    const lock = this.locks.get(name)
    return lock ? this.watchLeaseEnd(lock, nowMs, () => lock.downgrade(id, fencingToken, nowMs)) : { status: 'lost' }
  }

  async replacePermits(request: ReplaceRequest): Promise<ReplaceReply> {
    const nowMs = this.beginChange()
    rejectMinReplicas(request.minReplicas)
    const lock = this.getOrCreateLock(request.name)
    return this.watchLeaseEnd(lock, nowMs, () => lock.replacePermits(request, nowMs))
  }

  /** A subclass or a mock that overrides these methods would not see the requests for pools. @internal */
  get hasPools(): boolean {
    return this.renew === this.builtinMethods.renew && this.replacePermits === this.builtinMethods.replacePermits
  }

  /** @internal */
  async poolPermits(request: PoolRequest): Promise<void> {
    const nowMs = this.beginChange()
    this.locks.get(request.name)?.poolPermits(request, nowMs)
  }

  async forget(name: string, text?: string): Promise<boolean> {
    const nowMs = this.begin()
    return this.locks.get(name)?.forget(nowMs, text) ?? false
  }

  async getResultTtlMs(name: string): Promise<number> {
    const nowMs = this.begin()
    return this.locks.get(name)?.getResultTtlMs(nowMs) ?? 0
  }

  async query(filter: StoreFilter): Promise<StoreSnapshot> {
    const nowMs = this.begin()
    // With a fake clock, the caller must not yield while it processes the result.
    keepInTick(this.clock)
    const held: HolderRecord[] = []
    const pending: WaiterRecord[] = []
    for (const name of filter.name === undefined ? this.locks.keys() : [filter.name]) {
      if (filter.name === undefined && !name.startsWith(filter.prefix ?? '')) continue
      const snapshot = this.locks.get(name)?.inspect(nowMs)
      if (snapshot === undefined) continue
      for (const record of snapshot.held) held.push(record)
      for (const record of snapshot.pending) pending.push(record)
    }
    return { held, pending }
  }

  async close(): Promise<void> {
    this.isClosed = true
    this.notifyLeaseWatchers()
    this.locks.clear()
    this.listeners.clear()
  }

  /** Starts an operation that can end or extend a lease. */
  private beginChange(): number {
    this.notifyLeaseWatchers()
    return this.begin()
  }

  /** Starts an operation and returns the current time. */
  private begin(): number {
    this.assertOpen()
    const nowMs = this.clock.now()
    if (nowMs >= this.nextEvictionMs) {
      this.nextEvictionMs = nowMs + EVICTION_INTERVAL_MS
      for (const [name, lock] of this.locks) if (lock.isEvictable(nowMs)) this.locks.delete(name)
    }
    return nowMs
  }

  /** Runs an operation that may advance the queue or shorten a lease, and tells the first waiter if it must poll sooner. */
  private watchLeaseEnd<Result>(lock: LockStateMachine, nowMs: number, operate: () => Result): Result {
    const before = lock.leaseEnd
    const result = operate()
    const end = getUnexpectedLeaseEnd(before, lock.leaseEnd, nowMs + this.checkEveryMs)
    if (end !== undefined) this.notify(end.id, (listener) => listener.leaseEnds?.(end.id, end.atMs))
    return result
  }

  private getOrCreateLock(name: string): LockStateMachine {
    let lock = this.locks.get(name)
    if (lock === undefined) {
      lock = new LockStateMachine(name, createSharedState(), this.context)
      this.locks.set(name, lock)
    }
    return lock
  }

  private assertOpen(): void {
    if (this.isClosed) throw closedFailure()
  }

  /** As over a network, a notification arrives after the operation that caused it, and is lost if the session has unsubscribed by then. */
  private notify(id: string, deliver: (listener: SessionListener) => void): void {
    // Jest's fake timers intercept queueMicrotask(), so with that function waiters would never be woken.
    void Promise.resolve().then(() => {
      const listener = this.listeners.get(getSessionId(id))
      if (listener) deliver(listener)
    })
  }
}

const BUILTIN_METHODS = { renew: MemoryStore.prototype.renew, replacePermits: MemoryStore.prototype.replacePermits }

function checkOptions(options: MemoryStoreOptions): MemoryStoreOptions {
  checkObject('options', options)
  rejectUnknownOptions(options, OPTIONS, 'MemoryStore')
  const { clock } = options
  if (clock !== undefined && !isClock(clock)) {
    throw new LockOptionError('clock', clock, 'must be a Clock with now() and after() methods')
  }
  return { ...options }
}

function isClock(value: Partial<Clock> | null): boolean {
  return typeof value?.now === 'function' && typeof value.after === 'function'
}

function resolveDuration(option: string, value: number | undefined, defaultMs: number): number {
  return value === undefined ? defaultMs : checkDuration(option, value, 1, Math.ceil)
}
