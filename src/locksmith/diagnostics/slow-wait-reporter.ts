/** Warns of claims that wait for long, and says who has the lock. */

import type { PendingClaim } from '../../acquire/wait-queue.js'
import type { Lease } from '../../lease/lease.js'
import type { HolderRecord, StoreFilter, StoreSnapshot } from '../../store/store.js'
import { getSessionId } from '../../util/claim-id.js'
import type { Clock } from '../../util/time/clock.js'
import { warn } from '../../warnings.js'
import { getEnclosingLocks } from '../section/lock-context.js'
import { type HolderLookup, SELF_DEADLOCK_HINT } from './holder-lookup.js'

/** A claim that has waited for so long may wait for ever. */
const LONG_MS = 5_000
/** Claims with a `waitMs` up to this get no warning: their error will say the same. */
const SHORT_WAIT_MS = 60_000
/** How many names are warned of: programs that wait by design, each time for another name, would fill the log. */
const MOST_NAMES = 5
/** In a process that holds more locks than this, nobody could say which of them belong together. */
const MOST_HELD = 5

export class SlowWaitReporter {
  private toldNested = false
  private readonly told = new Set<string>()

  constructor(
    private readonly busyLocks: Pick<HolderLookup, 'getHolders' | 'describeHolders'>,
    private readonly clock: Pick<Clock, 'now'>,
    private readonly query: (filter: StoreFilter) => Promise<StoreSnapshot>,
    /** The locks that this locksmith holds. */
    private readonly leases: () => Iterable<Lease>,
  ) {}

  /** Called from time to time for a claim that has waited for a while. */
  onSlowWait(pending: PendingClaim): void {
    const { claim, startedAtMs, context } = pending
    if (this.clock.now() - startedAtMs <= LONG_MS) return
    const around = getEnclosingLocks(context).filter(({ name }) => name === claim.name)
    if (around.length > 0 && !this.toldNested) {
      this.toldNested = true
      void this.tellNested(pending, new Set(around.map(({ id }) => id)))
    } else if (around.length === 0 && this.isNews(pending)) {
      this.told.add(claim.name)
      void this.tellHolders(pending)
    }
  }

  private isNews({ claim, waitOptions: patience }: PendingClaim): boolean {
    if (patience.isLongWaitExpected === true || patience.waitMs <= SHORT_WAIT_MS) return false
    return this.told.size < MOST_NAMES && !this.told.has(claim.name)
  }

  /** Warns of a claim that waits for a lock of its own section. Only of the first, because others are most likely from the same code. */
  private async tellNested(pending: PendingClaim, around: ReadonlySet<string>): Promise<void> {
    const { name } = pending.claim
    const held = await this.busyLocks.getHolders(name)
    // The claim may share the lock with the section, and wait for other holders.
    if (pending.settled || !held.some(({ id }) => around.has(id))) {
      this.toldNested = false
      return
    }
    const waited = `which has waited for it for ${this.secondsOf(pending)} s`
    warn('NESTED', `the lock ${JSON.stringify(name)} is held by this very process, ${waited}. ${SELF_DEADLOCK_HINT}`, name)
  }

  private async tellHolders(pending: PendingClaim): Promise<void> {
    const { name } = pending.claim
    const held = await this.busyLocks.getHolders(name)
    const who = this.busyLocks.describeHolders(held, true)
    const crossing = who === undefined ? '' : await this.crossing(name, held).catch(() => '')
    if (pending.settled) return void this.told.delete(name)
    // The server did not answer, or the lock has just been released: the next call may find out.
    if (who === undefined) return void this.told.delete(name)
    const waited = `a claim has waited for the lock ${JSON.stringify(name)} for ${this.secondsOf(pending)} s`
    warn('WAITING', `${waited}. It is held by ${who}${crossing}`, name)
  }

  /**
   * Says whether the holder waits for a lock that is held here. With locks of `acquire` nobody can know which claim belongs to which lock,
   * so such circles are not ended. But the author of the program can see it from this text.
   */
  private async crossing(name: string, held: readonly HolderRecord[]): Promise<string> {
    const names = new Set<string>()
    for (const { terms } of this.leases()) if (names.add(terms.name).size > MOST_HELD) return ''
    names.delete(name)
    const holders = new Set(held.map(({ id }) => getSessionId(id)))
    for (const ours of names) {
      const { pending } = await this.query({ name: ours })
      if (!pending.some(({ id }) => holders.has(getSessionId(id)))) continue
      const both = `${JSON.stringify(name)} and ${JSON.stringify(ours)}`
      return `. It waits for ${JSON.stringify(ours)} itself, which is held here. If one is claimed while the other is held, claim ${both} in one call`
    }
    return ''
  }

  private secondsOf({ startedAtMs }: PendingClaim): number {
    return Math.round((this.clock.now() - startedAtMs) / 1_000)
  }
}
