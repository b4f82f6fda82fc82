/** Advances the queues that a guarded transaction blocks. No server reports the end of a transaction, so one loop per lock checks its guard. */

import type { Clock, Timer } from '../../../util/time/clock.js'

/** The delay is this fraction of the wait so far, within the limits. A commit rarely takes longer than the minimum. */
const WAIT_FRACTION = 1 / 4
const MIN_DELAY_MS = 20
const MAX_DELAY_MS = 250
/** If no update has found waiters for this long, they may have left. */
const RECHECK_MS = 3_000

interface BlockedQueue {
  readonly sinceMs: number
  /** When an update last found the queue blocked. Undefined while the poller's own update has not. */
  blockedAtMs: number | undefined
  guardMark: number | undefined
  timer?: Timer
}

export class GuardPoller {
  private readonly queues = new Map<string, BlockedQueue>()

  constructor(
    private readonly clock: Clock,
    private readonly isGuarded: (name: string, guardMark: number | undefined) => Promise<boolean> | undefined,
    /** Grants the lock to its next waiters, or calls {@link onBlocked} again. */
    private readonly advance: (name: string) => Promise<unknown>,
  ) {}

  onBlocked(name: string, guardMark: number | undefined): void {
    const blockedAtMs = this.clock.now()
    const existing = this.queues.get(name)
    if (existing !== undefined) return void Object.assign(existing, { blockedAtMs, guardMark })
    const queue = { sinceMs: blockedAtMs, blockedAtMs, guardMark }
    this.queues.set(name, queue)
    this.schedule(name, queue)
  }

  close(): void {
    for (const { timer } of this.queues.values()) timer?.cancel()
    this.queues.clear()
  }

  private schedule(name: string, queue: BlockedQueue): void {
    const delayMs = Math.min(MAX_DELAY_MS, Math.max(MIN_DELAY_MS, (this.clock.now() - queue.sinceMs) * WAIT_FRACTION))
    // After a failure, the waiters' own requests report it, and start another loop.
    queue.timer = this.clock.after(delayMs, () => void this.poll(name, queue).catch(() => this.queues.delete(name)))
  }

  private async poll(name: string, queue: BlockedQueue): Promise<void> {
    const isRecent = this.clock.now() - (queue.blockedAtMs as number) < RECHECK_MS
    const isStillBlocked = isRecent && (await this.isGuarded(name, queue.guardMark))
    if (!isStillBlocked) {
      // If the update finds the queue blocked, `onBlocked()` sets this time again, and the loop continues.
      queue.blockedAtMs = undefined
      await this.advance(name)
    }
    if (queue.blockedAtMs === undefined) this.queues.delete(name)
    if (this.queues.has(name)) this.schedule(name, queue)
  }
}
