/**
 * Renews the lock of a command. The lease is longer than the time that the command may run without a renewal. The remainder is reserved for
 * terminating the command before another process can acquire the lock.
 *
 * ```text
 * renewed ──── --ttl without a renewal ────▶ SIGTERM ──── --grace ────▶ SIGKILL ── margin ──▶ next holder
 * ```
 */

import { MAX_DURATION_MS } from '../../checks.js'
import type { HeldLock } from '../../locks/held-lock.js'
import { ACQUIRE_DEFAULTS, checkTtlMs } from '../../options/acquire.js'
import { withTimeout } from '../../util/async/timeout.js'
import { withProcessAlive } from '../../util/process/keep-alive.js'
import { type Clock, systemClock } from '../../util/time/clock.js'
import { renewalDueMs, retryDelayMs } from '../../util/time/lease-timing.js'
import { processWarnings } from '../../warnings.js'

/** Durations derived from `--ttl` and `--grace`. */
export interface LeaseTerms {
  /** How long the command may run without a renewal. */
  readonly ttlMs: number
  /** The lease that is requested from the store. */
  readonly leaseMs: number
  /** The command is terminated when no more than this remains of the lease. */
  readonly reserveMs: number
}

/** Time allowed for killing the processes that remain after the grace period. */
const KILL_MS = 1_000
/** The largest safety margin that the library subtracts from a lease for clock drift. */
const CLOCK_DRIFT_MS = 1_000
/** The minimum timeout of a renewal, even if less time remains. The excess comes out of `KILL_MS`. */
const MIN_RENEWAL_TIMEOUT_MS = 250

/** @throws LockOptionError if `ttlMs` is too short */
export function computeLeaseTerms(ttlMs: number | undefined, graceMs: number): LeaseTerms {
  const checkedMs = ttlMs === undefined ? ACQUIRE_DEFAULTS.ttlMs : checkTtlMs(ttlMs, processWarnings)
  // A lease is limited to one year. If `ttlMs` is close to that limit, the reserve shrinks.
  const leaseMs = Math.min(MAX_DURATION_MS, checkedMs + graceMs + KILL_MS + CLOCK_DRIFT_MS)
  return { ttlMs: checkedMs, leaseMs, reserveMs: Math.max(0, leaseMs - checkedMs - CLOCK_DRIFT_MS) }
}

/** Renews a command's lock at the rate that the library uses for a lease of `ttlMs`. */
export class CommandLeaseRenewer {
  private isStopped = false
  private wake = (): void => {}

  constructor(
    private readonly lock: HeldLock,
    private readonly terms: LeaseTerms,
    private readonly clock: Clock = systemClock,
  ) {}

  /**
   * Waits until the lease is long enough to start the command: a lock that was granted after a wait may have a short initial lease.
   * Resolves to false if the lock is lost first.
   */
  waitUntilReady(): Promise<boolean> {
    return withProcessAlive(async () => {
      while (this.remainingRunMs <= 0 && !this.isLost) {
        if (!(await this.renew(this.lock.remainingMs))) await this.sleep(retryDelayMs(this.lock.remainingMs))
      }
      return !this.isLost
    })
  }

  /** Renews until `stop()` is called or the lock is lost. Resolves to true if renewals fail for so long that the command must be killed. */
  async renewUntilStopped(): Promise<boolean> {
    while (!this.isStopped && !this.isLost) {
      const dueInMs = renewalDueMs(this.remainingRunMs, this.terms.ttlMs)
      if (dueInMs > 0) await this.sleep(dueInMs)
      else if (!(await this.renew(this.remainingRunMs)) && !this.isStopped && !this.isLost) {
        if (this.remainingRunMs <= 0) return true
        await this.sleep(Math.min(this.remainingRunMs, retryDelayMs(this.remainingRunMs)))
      }
    }
    return false
  }

  stop(): void {
    this.isStopped = true
    this.wake()
  }

  /** How long the command may still run without a renewal. Not positive after a possible suspend, when only the store knows. */
  private get remainingRunMs(): number {
    return this.lock.remainingMs - this.terms.reserveMs
  }

  private get isLost(): boolean {
    return this.lock.signal.aborted
  }

  /** Attempts one renewal. Resolves to false if it fails or times out. */
  private async renew(timeoutMs: number): Promise<boolean> {
    const onTimeout = () => new Error('timed out')
    const renewed = withTimeout(Math.max(timeoutMs, MIN_RENEWAL_TIMEOUT_MS), this.clock, this.lock.extend(this.terms.leaseMs), onTimeout)
    return renewed.then(
      () => true,
      () => false,
    )
  }

  private sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      // `true` makes the timer fire early after a system suspend, when little of the lease may remain.
      const timer = this.clock.after(delayMs, resolve, true)
      this.wake = () => {
        timer.cancel()
        resolve()
      }
    })
  }
}
