/**
 * The lease of a command's lock. It lasts longer than the command may go on without a renewal. In the rest of the time the command is
 * ended, before anybody else can get the lock.
 *
 * ```text
 * renewed ──── --ttl, without an answer ────▶ SIGTERM ──── --grace ────▶ SIGKILL ── margin ──▶ the next holder
 * ```
 */

import { MAX_DURATION_MS } from '../../checks.js'
import type { HeldLock } from '../../locks/held-lock.js'
import { ACQUIRE_DEFAULTS, checkTtlMs } from '../../options/acquire.js'
import { withTimeout } from '../../util/async/timeout.js'
import { createKeepAliveToggle } from '../../util/process/keep-alive.js'
import { type Clock, systemClock } from '../../util/time/clock.js'
import { renewalDueMs, retryDelayMs } from '../../util/time/lease-timing.js'

/** The times that follow from `--ttl` and `--grace`. */
export interface LeaseTerms {
  /** How long the command goes on without a renewal. */
  readonly ttlMs: number
  /** The length of the lease that we ask for. */
  readonly leaseMs: number
  /** When no more than this is left of the lease, the command has to be ended. */
  readonly reserveMs: number
}

/** How long it may take to kill what is left after the grace. */
const KILL_MS = 1_000
/** The longest safety margin that the library keeps of a lease, because clocks differ. */
const CLOCKS_MS = 1_000
/** How long the last renewal may take, even if less is left. This comes out of the time to kill. */
const LAST_ANSWER_MS = 250

/** @throws LockOptionError `ttlMs` is too short */
export function computeLeaseTerms(ttlMs: number | undefined, graceMs: number): LeaseTerms {
  const checkedMs = ttlMs === undefined ? ACQUIRE_DEFAULTS.ttlMs : checkTtlMs(ttlMs)
  // A lease lasts a year at most. If `ttlMs` is close to that, less is left for the grace.
  const leaseMs = Math.min(MAX_DURATION_MS, checkedMs + graceMs + KILL_MS + CLOCKS_MS)
  return { ttlMs: checkedMs, leaseMs, reserveMs: Math.max(0, leaseMs - checkedMs - CLOCKS_MS) }
}

/** Renews the lock of a command, as often as the library renews a lease of `ttlMs`. */
export class CommandLeaseRenewer {
  private isOver = false
  private wake = (): void => {}

  constructor(
    private readonly lock: HeldLock,
    private readonly terms: LeaseTerms,
    private readonly clock: Clock = systemClock,
  ) {}

  /**
   * Waits until the command may begin. After a wait, the first lease may be short, and has to be renewed first. False: the lock was lost
   * before that.
   */
  async waitUntilReady(): Promise<boolean> {
    const stay = createKeepAliveToggle()
    stay(true)
    try {
      while (this.leftMs <= 0 && !this.isLost) {
        if (!(await this.renew(this.lock.remainingMs))) await this.pause(retryDelayMs(this.lock.remainingMs))
      }
    } finally {
      stay(false)
    }
    return !this.isLost
  }

  /**
   * Renews the lock until `end()` is called or the lock is lost. Resolves to true if no renewal succeeds in time, so that the command has
   * to be ended.
   */
  async renewUntilStopped(): Promise<boolean> {
    while (!this.isOver && !this.isLost) {
      const dueInMs = renewalDueMs(this.leftMs, this.terms.ttlMs)
      if (dueInMs > 0) await this.pause(dueInMs)
      else if (!(await this.renew(this.leftMs)) && !this.isOver && !this.isLost) {
        if (this.leftMs <= 0) return true
        await this.pause(Math.min(this.leftMs, retryDelayMs(this.leftMs)))
      }
    }
    return false
  }

  stop(): void {
    this.isOver = true
    this.wake()
  }

  /**
   * How long the command may still go on without a renewal. 0 or less also if this machine may have been paused: then only the server
   * knows.
   */
  private get leftMs(): number {
    return this.lock.remainingMs - this.terms.reserveMs
  }

  private get isLost(): boolean {
    return this.lock.signal.aborted
  }

  /** Tries to renew the lease. False: that failed, or took longer than `limitMs`. */
  private async renew(limitMs: number): Promise<boolean> {
    const late = () => new Error('late')
    const renewed = withTimeout(Math.max(limitMs, LAST_ANSWER_MS), this.clock, this.lock.extend(this.terms.leaseMs), late)
    return renewed.then(
      () => true,
      () => false,
    )
  }

  private pause(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      // True: fire early if the machine has slept, because little of the lease may be left.
      const timer = this.clock.after(delayMs, resolve, true)
      this.wake = () => {
        timer.cancel()
        resolve()
      }
    })
  }
}
