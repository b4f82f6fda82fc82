/**
 * Renews leases for another thread, whose event loop may be blocked. That thread normally renews them itself, and says so each time: only
 * late renewals are made here. It gets the server's answers, and decides what they mean for the locks.
 */

import type { LockStore, SessionListener } from '../store/store.js'
import { CompactingMap } from '../util/collections/compacting-map.js'
import type { HeapEntry } from '../util/collections/deadline-heap.js'
import type { Clock } from '../util/time/clock.js'
import { DeadlineTimer } from '../util/time/deadline-timer.js'
import { deadlineMs, renewalOverdueMs, retryDelayMs } from '../util/time/lease-timing.js'

/** A lock that the other thread holds. */
export interface TrackedLease {
  /** The id by which the server knows it. */
  readonly id: string
  readonly name: string
  readonly ttlMs: number
  /** Until when the lock is certainly held. */
  readonly validUntilMs: number
  /** When `maxHoldMs` is over. */
  readonly endsMs: number
  readonly minReplicas: number | undefined
}

/** The result of a renewal. Neither `renewed` nor `problem`: the server does not have the lock any more. */
export interface RenewalReport {
  readonly id: string
  readonly renewed?: { readonly validUntilMs: number; readonly leaseMs: number; readonly tookMs: number }
  /** Why there was no answer. */
  readonly problem?: string
}

interface Entry extends HeapEntry {
  lease: TrackedLease
  /** It has been held for a while. Most locks are released sooner, and this thread needs no connection for them. */
  isLongHeld: boolean
}

/** A lock may need this thread when it has been held for so long, or for an eighth of its lease. */
const OLD_MS = 1_000
/** Leases that are due within this time of each other are renewed together. */
const TOGETHER_MS = 10

export class RenewalWorker {
  private readonly entries = new CompactingMap<string, Entry>()
  private readonly due: DeadlineTimer<Entry>
  private listening: Promise<unknown> | undefined

  constructor(
    private readonly store: LockStore,
    /** The session of the locks' claims, which gets the store's messages about them. */
    private readonly session: string,
    private readonly clock: Clock,
    private readonly tell: (report: RenewalReport) => void,
  ) {
    this.due = new DeadlineTimer(clock, () => this.tick())
  }

  /** The other thread has acquired or renewed a lock. */
  track(listed: TrackedLease): void {
    const known = this.entries.get(listed.id)
    if (known !== undefined) {
      known.lease = listed
      if (known.isLongHeld) this.schedule(known)
      return
    }
    const entry: Entry = { lease: listed, isLongHeld: false, dueMs: 0, heapIndex: -1 }
    this.entries.set(listed.id, entry)
    const nowMs = this.clock.now()
    this.due.set(entry, nowMs + Math.min(OLD_MS, (listed.validUntilMs - nowMs) / 8))
  }

  untrack(id: string): void {
    const entry = this.entries.get(id)
    if (entry === undefined) return
    this.entries.delete(id)
    this.due.remove(entry)
  }

  /** Handles all entries that are due. The loop ends, because each of them is due later then, or is removed. */
  private tick(): void {
    const nowMs = this.clock.now()
    for (let entry = this.due.first; entry !== undefined && entry.dueMs <= nowMs + TOGETHER_MS; entry = this.due.first) {
      const { validUntilMs, ttlMs, endsMs } = entry.lease
      const isOverdue = renewalOverdueMs(validUntilMs, ttlMs) <= nowMs + TOGETHER_MS
      entry.isLongHeld = true
      this.listen()
      // Nothing can be renewed any more: the lease, or `maxHoldMs`, is over.
      if (nowMs >= deadlineMs(validUntilMs, ttlMs) || (isOverdue && endsMs <= validUntilMs + TOGETHER_MS)) {
        this.untrack(entry.lease.id)
      } else if (isOverdue) {
        this.due.set(entry, validUntilMs)
        void this.ask(entry, Math.max(1, Math.floor(Math.min(ttlMs, endsMs - nowMs))))
      } else {
        this.schedule(entry)
      }
    }
  }

  private schedule(entry: Entry): void {
    this.due.set(entry, renewalOverdueMs(entry.lease.validUntilMs, entry.lease.ttlMs))
  }

  /** Subscribes, to learn at once when a lock is taken away. Then asks for all locks, because messages may have been missed before. */
  private listen(): void {
    const lookAtAll = () => {
      for (const entry of this.entries.values()) if (entry.isLongHeld) void this.ask(entry, 1)
    }
    const listener: SessionListener = {
      granted: () => {},
      changed: (id) => {
        const entry = this.entries.get(id)
        if (entry !== undefined) void this.ask(entry, 1)
      },
      othersWait: () => {},
      restored: lookAtAll,
      disconnected: () => {},
      // The other thread has a store with the same options, which gives the same warnings.
      warning: () => {},
    }
    this.listening ??= this.store.listen(this.session, listener).then(lookAtAll, () => {
      this.listening = undefined
    })
  }

  /** Renews a lease. With 1 ms it only asks whether the lock is still held. */
  private async ask(entry: Entry, leaseMs: number): Promise<void> {
    const { id, name, minReplicas } = entry.lease
    const askedAtMs = this.clock.now()
    try {
      const reply = await this.store.renew(name, id, leaseMs, undefined, minReplicas)
      // The other thread may have released the lock meanwhile.
      if (this.entries.get(id) !== entry) return
      if (reply.status === 'lost') {
        this.untrack(id)
        this.tell({ id })
      } else if (leaseMs > 1) {
        const { validUntilMs } = reply
        this.tell({ id, renewed: { validUntilMs, leaseMs, tookMs: this.clock.now() - askedAtMs } })
        this.track({ ...entry.lease, validUntilMs: Math.max(validUntilMs, entry.lease.validUntilMs) })
      }
    } catch (error) {
      if (leaseMs === 1 || this.entries.get(id) !== entry) return
      this.tell({ id, problem: (error as Error).message })
      const { validUntilMs, ttlMs } = entry.lease
      const nowMs = this.clock.now()
      this.due.set(entry, nowMs + retryDelayMs(deadlineMs(validUntilMs, ttlMs) - nowMs))
    }
  }
}
