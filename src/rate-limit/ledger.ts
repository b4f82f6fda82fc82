/**
 * The quota that a locksmith has used in the last window, where no pool can have it: in a short window, whose permits are released on time,
 * on a store without pools, and for very many running calls. Permits that end within the same step of the window form a group, and are
 * merged in the store.
 */

import {
  isShortWindow,
  type LimiterRequest,
  type LimiterServices,
  PERMIT_OWNER,
  type PermitChange,
  type Refund,
  STEPS_PER_WINDOW,
} from '../limiter-contract.js'
import { coalesce } from '../util/async/coalesce.js'
import { runOutsideContext } from '../util/async/context.js'
import { missedMs, storeClock } from '../util/time/clock.js'
import { DRIFT } from '../util/time/lease-timing.js'

/** Permits are merged when that removes this many holders from the store. */
const MIN_MERGED_COUNT = 16

/** A holder in the store. */
interface Entry {
  readonly id: string
  readonly permits: number
  /** How many of the permits have turned out to be unused, and are still in the store. */
  unused: number
  /** The holder that has replaced this one. */
  successor?: Entry
}

interface Replacement {
  readonly change: PermitChange
  readonly entries: readonly Entry[]
}

/** The limiters of a locksmith share their ledgers, because an application may create one for each call. */
const ledgers = new WeakMap<LimiterServices, Map<string, Ledger>>()

/** Returns a ledger for immediate use. One without permits is not kept. */
export function getLedger(services: LimiterServices, lockName: string, limiter: LimiterRequest, windowMs: number): Ledger {
  const registry = ledgers.get(services) ?? new Map<string, Ledger>()
  ledgers.set(services, registry)
  const key = `${windowMs} ${limiter.limit} ${lockName}`
  const onUse = (ledger: Ledger | undefined) => {
    if (ledger === undefined) {
      registry.delete(key)
    } else {
      registry.set(key, ledger)
    }
  }
  return registry.get(key) ?? new Ledger(services, { lockName, limiter, owner: PERMIT_OWNER }, windowMs, onUse)
}

type Target = Pick<PermitChange, 'lockName' | 'limiter' | 'owner'>

export class Ledger {
  private readonly groups = new Map<number, PermitGroup>()

  constructor(
    private readonly services: LimiterServices,
    private readonly target: Target,
    private readonly windowMs: number,
    /** Called with the ledger when it gets its first permits, and with undefined when the last have ended. */
    private readonly onUse: (ledger: Ledger | undefined) => void,
  ) {}

  /** Records the permits of a call that has just started. @param remainingMs that of their lease */
  record(id: string, permits: number, remainingMs: number): Refund {
    const { windowMs } = this
    const endMs = this.services.clock.now() + (isShortWindow(windowMs) ? windowMs * (1 + DRIFT) : remainingMs)
    const group = this.services.canMerge ? this.getGroup(endMs) : this.createSingleGroup(endMs)
    const entry: Entry = { id, permits, unused: 0 }
    group.add(entry, endMs)

    let mergeableCount = 0
    for (const { size } of this.groups.values()) mergeableCount += Math.max(0, size - 1)
    // merge() does not send at once, so one request also covers the other calls that were granted together with this one.
    if (mergeableCount >= MIN_MERGED_COUNT) runOutsideContext(() => this.groups.forEach((other) => other.merge()))
    return (unused) => group.refund(entry, unused)
  }

  private getGroup(endMs: number): PermitGroup {
    const index = Math.floor((endMs * STEPS_PER_WINDOW) / this.windowMs)
    const existing = this.groups.get(index)
    if (existing !== undefined) return existing

    const group = new PermitGroup(this.services, this.target, endMs)
    this.groups.set(index, group)
    if (this.groups.size === 1) this.onUse(this)
    this.scheduleEnd(group, () => {
      const wasDeleted = this.groups.delete(index)
      if (wasDeleted && this.groups.size === 0) this.onUse(undefined)
    })
    return group
  }

  /**
   * A store without `replacePermits()` replaces a holder in two steps, and counts its permits twice for a round trip. Each call then gets
   * its own group, so that a refund does not double the permits of other calls.
   */
  private createSingleGroup(endMs: number): PermitGroup {
    const group = new PermitGroup(this.services, this.target, endMs)
    if (isShortWindow(this.windowMs)) this.scheduleEnd(group, () => {})
    return group
  }

  private scheduleEnd(group: PermitGroup, onEnd: () => void, sinceMs = storeClock.now()): void {
    this.services.after(group.endMs - this.services.clock.now(), () => {
      // The group has received later permits, or the timer was early.
      if (this.services.clock.now() < group.endMs) return this.scheduleEnd(group, onEnd, sinceMs)

      onEnd()
      // After a system suspend, whose length the clock rounds up, the window may not have ended. The permits are then left to expire.
      const shouldRelease = isShortWindow(this.windowMs) && missedMs(storeClock, sinceMs) === 0
      group.end(shouldRelease)
    })
  }
}

/** Permits that end at about the same time. One request at a time replaces all of their holders with one. */
class PermitGroup {
  /** The holders that are not part of `pending`. */
  private entries: Entry[] = []
  /** The request in flight, or one that has failed. That is repeated first, because the store may have executed it. */
  private pending: Replacement | undefined
  private isMergeRequested = false
  /** No permit has been refunded or released yet. */
  private isOnlyMerge = true
  /** After `endMs`, the permits are either left to expire or released. */
  private state: 'open' | 'expired' | 'releasing' = 'open'
  private readonly update = coalesce<void, void>(async () => {
    this.isMergeRequested = false
    if (this.pending !== undefined) await this.send(this.pending)

    // If some holders no longer exist, the store changes nothing, and the request is repeated without them. The loop therefore ends.
    for (let next = this.prepare(); next !== undefined; next = this.prepare()) {
      const isReplaced = await this.send(next)
      if (isReplaced) break
    }
    return []
  })

  constructor(
    private readonly services: LimiterServices,
    private readonly target: Target,
    public endMs: number,
  ) {}

  get size(): number {
    return this.entries.length
  }

  add(entry: Entry, endMs: number): void {
    this.entries.push(entry)
    this.endMs = Math.max(this.endMs, endMs)
  }

  /** A merge only saves space, so a failure needs no report. The next one repeats it. */
  merge(): void {
    if (this.size < 2 || this.isMergeRequested) return
    this.isMergeRequested = true
    this.update().catch(() => (this.isMergeRequested = false))
  }

  async refund(entry: Entry, permits: number): Promise<void> {
    if (permits === 0) return
    const hasEnded = this.state !== 'open' || this.services.clock.now() >= this.endMs
    if (hasEnded) return

    this.isOnlyMerge = false
    // If the call's holder has been replaced, its permits are now in the last successor.
    let current = entry
    while (current.successor !== undefined) current = current.successor
    current.unused += permits
    await this.update()
  }

  /** If the release fails, the permits expire. */
  end(shouldRelease: boolean): void {
    this.isOnlyMerge = false
    this.state = shouldRelease ? 'releasing' : 'expired'
    if (shouldRelease) this.update().catch(() => undefined)
  }

  /** Sets `pending` and returns it, unless the store is up to date. */
  private prepare(): Replacement | undefined {
    const { entries, state } = this
    if (state === 'expired' || entries.length === 0) return undefined

    const used = state === 'releasing' ? 0 : countUsed(entries)
    const isUpToDate = entries.length === 1 && entries[0]?.permits === used
    if (isUpToDate) return undefined

    const replaces = entries.map(({ id }) => id)
    this.pending = { change: { ...this.target, id: this.services.createId(), permits: used, replaces, untilMs: this.endMs }, entries }
    this.entries = []
    return this.pending
  }

  /** Resolves to false if nothing has changed, because some of the holders no longer exist. */
  private async send({ change, entries }: Replacement): Promise<boolean> {
    const result = await this.services.replace({ ...change, isOptional: this.isOnlyMerge })
    this.pending = undefined
    if ('lostIds' in result) {
      const lostIds = new Set(result.lostIds)
      this.entries = [...entries.filter(({ id }) => !lostIds.has(id)), ...this.entries]
      return false
    }
    if (change.permits === 0) return true

    // More permits may have turned out to be unused in the meantime.
    const successor = { id: result.id, permits: change.permits, unused: change.permits - countUsed(entries) }
    for (const entry of entries) entry.successor = successor
    this.entries.push(successor)
    return true
  }
}

function countUsed(entries: readonly Entry[]): number {
  return entries.reduce((total, { permits, unused }) => total + permits - unused, 0)
}
