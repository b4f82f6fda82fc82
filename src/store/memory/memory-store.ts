/** Locks in the memory of one process. The rules are in `../rules/`; this file adds the clock, the map of names and the listeners. */

import { checkInteger, checkObject, MAX_DURATION_MS, readOption, rejectUnknownOptions } from '../../checks.js'
import { LockOptionError } from '../../errors.js'
import { TickBudget } from '../../util/async/yielding.js'
import { getSessionId } from '../../util/claim-id.js'
import { type Clock, memoryClock } from '../../util/time/clock.js'
import { wallMs } from '../../util/time/native-timers.js'
import { addDeprecatedReplyFields, builtinStores, defineDeprecatedNames, normalizeRequest } from '../deprecated-names.js'
import { createLockState } from '../rules/lock-state.js'
import { LockStateMachine } from '../rules/lock-state-machine.js'
import type { RulesContext } from '../rules/rules-context.js'
import {
  type ClaimReply,
  type ClaimRequest,
  closedFailure,
  type DowngradeReply,
  type HolderRecord,
  type HolderUpdate,
  type LockStore,
  OptionFailure,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  type SessionListener,
  type StoreFilter,
  type StoreSnapshot,
  type WaiterRecord,
} from '../store.js'
import { toTokenTimeUs } from '../token-time.js'

/** Options of a {@link MemoryStore}. Times are in ms. */
export interface MemoryStoreOptions {
  /** Default: the clock of the process. Tests pass one that they move by hand; locksmiths on the store use it too. */
  clock?: Clock
  /**
   * How long a waiter that was granted the lock has to confirm it. Default 5,000. Choose more than twice `checkEveryMs`, or a waiter whose
   * wake-up was lost loses its turn.
   */
  claimWindowMs?: number
  /** How often a waiter asks again although nothing happened. Default 2,000. */
  checkEveryMs?: number
  /** A waiter that has not asked for this long is dropped. Default 10,000. */
  waiterLifeMs?: number
}

const OPTIONS: ReadonlySet<string> = new Set(['clock', 'claimWindowMs', 'checkEveryMs', 'waiterLifeMs'])

/** How often unused names are dropped. There is no timer: the first operation after this time does it. */
const FORGET_EVERY_MS = 60_000

/**
 * Locks in the memory of this process. Locksmiths exclude each other only if they use the same store. Nothing survives the process.
 *
 * @throws LockOptionError an option is unknown, `clock` is no clock, or a time is no whole number of milliseconds from 1 to a year
 */
export class MemoryStore implements LockStore {
  readonly clock: Clock
  readonly claimWindowMs: number
  readonly checkEveryMs: number
  readonly hasResponded = true
  /** @deprecated Use `hasResponded`. */
  declare readonly hasAnswered: true
  private readonly surroundings: RulesContext
  private readonly names = new Map<string, LockStateMachine>()
  private readonly listeners = new Map<string, SessionListener>()
  private readonly turn = new TickBudget()
  private forgetAtMs: number
  private closed = false

  constructor(given: MemoryStoreOptions = {}) {
    const options = readOption('options', given, () => checkOptions(given))
    this.clock = options.clock ?? memoryClock
    this.claimWindowMs = milliseconds('claimWindowMs', options.claimWindowMs, 5_000)
    this.checkEveryMs = milliseconds('checkEveryMs', options.checkEveryMs, 2_000)
    const waiterLifeMs = milliseconds('waiterLifeMs', options.waiterLifeMs, 10_000)
    const startMs = this.clock.now()
    // Tokens begin at the date, so that they go on growing after a restart. Setting the date later has no effect.
    const startUs = toTokenTimeUs(wallMs())
    this.forgetAtMs = startMs + FORGET_EVERY_MS
    this.surroundings = {
      claimWindowMs: this.claimWindowMs,
      waiterTtlMs: waiterLifeMs,
      toEpochUs: (nowMs) => startUs + Math.floor((nowMs - startMs) * 1_000),
      getSession: getSessionId,
      isListening: (id) => this.listeners.has(getSessionId(id)),
      notifyGranted: (id, grant) => this.tell(id, (listener) => listener.granted(id, addDeprecatedReplyFields(grant))),
      notifyChanged: (id) => this.tell(id, (listener) => listener.changed(id)),
      notifyOthersWait: (id) => this.tell(id, (listener) => listener.othersWait(id)),
    }
    if (new.target === MemoryStore) builtinStores.add(this)
  }

  /** How many names are in memory: those held, waited for, or used in the last hour. */
  get size(): number {
    return this.names.size
  }

  async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    this.assertOpen()
    this.listeners.set(session, listener)
    return async () => {
      // Another listener may have taken the session's place since.
      if (this.listeners.get(session) === listener) this.listeners.delete(session)
    }
  }

  async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const nowMs = this.begin()
    refuseReplicas(request.minReplicas)
    let state = this.names.get(request.name)
    if (!state) {
      state = new LockStateMachine(request.name, createLockState(), this.surroundings)
      this.names.set(request.name, state)
    }
    const reply = addDeprecatedReplyFields(state.acquire(normalizeRequest(request), nowMs))
    const turnOver = this.turn.yieldIfExhausted()
    if (turnOver !== undefined) await turnOver
    return reply
  }

  async renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number): Promise<RenewReply> {
    const nowMs = this.begin()
    refuseReplicas(minReplicas)
    return this.names.get(name)?.renew(id, ttlMs, nowMs, holder) ?? { status: 'lost' }
  }

  async release(name: string, id: string, options: ReleaseOptions = {}): Promise<ReleaseReply> {
    const nowMs = this.begin()
    let state = this.names.get(name)
    if (!state && options.withdraw) {
      state = new LockStateMachine(name, createLockState(), this.surroundings)
      this.names.set(name, state)
    }
    return state?.release(id, options, nowMs) ?? { status: 'absent' }
  }

  async forceRelease(name: string, id?: string): Promise<number> {
    const nowMs = this.begin()
    return this.names.get(name)?.forceRelease(nowMs, id) ?? 0
  }

  async downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    const nowMs = this.begin()
    return this.names.get(name)?.downgrade(id, fencingToken, nowMs) ?? { status: 'lost' }
  }

  async forget(name: string, text?: string): Promise<boolean> {
    const nowMs = this.begin()
    return this.names.get(name)?.forget(nowMs, text) ?? false
  }

  async query(filter: StoreFilter): Promise<StoreSnapshot> {
    const nowMs = this.begin()
    const held: HolderRecord[] = []
    const pending: WaiterRecord[] = []
    for (const name of filter.name === undefined ? this.names.keys() : [filter.name]) {
      if (filter.name === undefined && !name.startsWith(filter.prefix ?? '')) continue
      const found = this.names.get(name)?.inspect(nowMs)
      if (found === undefined) continue
      for (const one of found.held) held.push(one)
      for (const one of found.pending) pending.push(one)
    }
    return { held, pending }
  }

  async close(): Promise<void> {
    this.closed = true
    this.names.clear()
    this.listeners.clear()
  }

  /** Begins an operation; returns its time. */
  private begin(): number {
    this.assertOpen()
    const nowMs = this.clock.now()
    if (nowMs >= this.forgetAtMs) {
      this.forgetAtMs = nowMs + FORGET_EVERY_MS
      for (const [name, state] of this.names) if (state.isEvictable(nowMs)) this.names.delete(name)
    }
    return nowMs
  }

  private assertOpen(): void {
    if (this.closed) throw closedFailure()
  }

  /** As over a network, the message arrives after the operation that caused it, and is lost if nobody listens by then. */
  private tell(id: string, message: (listener: SessionListener) => void): void {
    // Not by queueMicrotask: Jest's fake timers stop it, and waiters would never be woken.
    void Promise.resolve().then(() => {
      const listener = this.listeners.get(getSessionId(id))
      if (listener) message(listener)
    })
  }
}

defineDeprecatedNames(MemoryStore.prototype, 'store')

function refuseReplicas(minReplicas = 0): void {
  if (minReplicas > 0) throw new OptionFailure('minReplicas', minReplicas, 'must be 0: locks in the memory of a process have no replicas')
}

function checkOptions(options: MemoryStoreOptions): MemoryStoreOptions {
  checkObject('options', options)
  rejectUnknownOptions(options, OPTIONS, 'MemoryStore')
  const { clock } = options
  if (clock !== undefined && !isClock(clock)) {
    throw new LockOptionError('clock', clock, 'must be a Clock: it needs now() and after()')
  }
  return { ...options }
}

function isClock(value: Partial<Clock> | null): boolean {
  return typeof value?.now === 'function' && typeof value.after === 'function'
}

function milliseconds(option: string, value: number | undefined, orElse: number): number {
  return value === undefined ? orElse : checkInteger(option, value, 1, MAX_DURATION_MS)
}
