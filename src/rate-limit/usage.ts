/** Reads the holders and waiters of a limiter's locks. */

import type { LockInfo, Locksmith } from '../api.js'
import { type LimiterServices, PAUSE_OWNER } from '../limiter-contract.js'
import type { LimiterEntries } from '../locks/limiter-summary.js'
import type { Clock } from '../util/time/clock.js'
import type { LimiterSemaphore } from './limiter-semaphore.js'

/** A longer list is reused for a millisecond per holder, because reading it takes time in proportion. */
const MAX_UNCACHED_HOLDERS = 100
/** A list is reused for at most this share of the window. */
const MAX_REUSE_SHARE = 1 / 4

interface Snapshot extends LimiterEntries {
  readonly readAtMs: number
}

export async function readEntries(locksmith: Locksmith, locks: readonly LimiterSemaphore[]): Promise<LimiterEntries> {
  const results = await Promise.all(locks.map(({ lockName }) => locksmith.query({ name: lockName })))
  return { held: results.flatMap(({ held }) => held), pending: results.flatMap(({ pending }) => pending) }
}

/** Lets refusals and timeouts, which come in bursts, share one query. */
export class SharedUsage {
  private snapshot: Promise<Snapshot> | undefined

  constructor(
    private readonly locksmith: Locksmith,
    private readonly locks: readonly LimiterSemaphore[],
    private readonly windowMs: number,
    private readonly getServices: () => LimiterServices,
  ) {}

  async read(): Promise<LimiterEntries> {
    const { clock } = this.getServices()
    const { held, pending, readAtMs } = await (this.snapshot ?? this.query(clock))
    const ageMs = Math.floor(clock.now() - readAtMs)
    return { held: ageMs === 0 ? held : held.flatMap((info) => this.advance(info, ageMs)), pending }
  }

  /** Called when this process has changed the usage in a way that an older list does not predict. */
  invalidate(): void {
    this.snapshot = undefined
  }

  private query(clock: Clock): Promise<Snapshot> {
    const snapshot = readEntries(this.locksmith, this.locks).then((entries) => ({ ...entries, readAtMs: clock.now() }))
    const expire = () => {
      if (this.snapshot === snapshot) this.invalidate()
    }
    snapshot.then(({ held }) => {
      if (held.length <= MAX_UNCACHED_HOLDERS) {
        expire()
      } else {
        const reuseMs = Math.min(held.length, MAX_REUSE_SHARE * this.windowMs)
        this.getServices().after(reuseMs, expire)
      }
    }, expire)
    this.snapshot = snapshot
    return snapshot
  }

  /**
   * Predicts a holder `ageMs` after the query. The list is read for a call that found no room, so a permit that has expired since then
   * counts as used again for another window. An expired pause is dropped.
   */
  private advance(info: LockInfo, ageMs: number): LockInfo[] {
    const expiresInMs = (info.expiresInMs ?? 0) - ageMs
    if (expiresInMs > 0) return [{ ...info, expiresInMs }]
    return info.owner === PAUSE_OWNER ? [] : [{ ...info, expiresInMs: expiresInMs + this.windowMs }]
  }
}
