/**
 * Warns if claims wait for a server that can't be reached: they may wait for ever, and the program would not say why it does not go on.
 * Warns once for each cause, until the server answers again.
 */

import type { LockStore } from '../store/store.js'
import { type Clock, STALL_THRESHOLD_MS, type Timer } from '../util/time/clock.js'
import { warn } from '../warnings.js'
import type { WaitQueue } from './wait-queue.js'

/** No warning for shorter outages, such as a restart of the server. */
const PATIENCE_MS = 2_000
/**
 * The time is counted in steps of this length. A step does not count if the event loop was late at its end: then the answer may have
 * arrived, and not been read yet.
 */
const STEP_MS = 250
/** How many causes are told. Some texts differ each time. */
const MOST_CAUSES = 10

export class OutageReporter {
  private readonly told = new Set<string>()
  private timer: Timer | undefined
  /** How long the outage has lasted. */
  private lastedMs = 0
  private closed = false

  constructor(
    private readonly store: Pick<LockStore, 'hasResponded' | 'lastError' | 'load'>,
    private readonly clock: Clock,
    /** The queues of all names for which claims wait. */
    private readonly queues: () => readonly WaitQueue[],
  ) {}

  /** To be called when a claim waits and the server has not answered. Calling it again costs nothing. */
  watch(): void {
    if (this.timer !== undefined || this.closed) return
    const dueMs = this.clock.now() + STEP_MS
    this.timer = this.clock.after(STEP_MS, () => {
      this.timer = undefined
      const onTime = this.clock.now() < dueMs + STALL_THRESHOLD_MS && this.store.load?.() === undefined
      this.look(onTime ? STEP_MS : 0)
    })
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
  }

  private look(stepMs: number): void {
    // If the server has answered other claims, it will soon answer these too, or the request will fail.
    const isSilent = !this.store.hasResponded
    const stranded = this.queues().filter(
      ({ waiters: line, hasResponded: answered, lastError: problem }) =>
        line.first !== undefined && (problem !== undefined || (isSilent && !answered)),
    )
    if (stranded.length === 0) {
      this.lastedMs = 0
      return this.told.clear()
    }
    this.lastedMs += stepMs
    if (this.lastedMs >= PATIENCE_MS) this.tell(stranded)
    this.watch()
  }

  private tell(queues: readonly WaitQueue[]): void {
    const [{ name, lastError: problem }] = queues as [WaitQueue]
    const cause = (this.store.lastError ?? problem)?.message ?? 'no answer'
    if (this.told.has(cause) || this.told.size >= MOST_CAUSES) return
    this.told.add(cause)
    const others = queues.reduce((count, { waiters: line }) => count + line.size, -1)
    const more = others > 0 ? `, and ${others} more` : ''
    warn('UNREACHABLE', `the server can't be reached: ${cause}. Waiting for it: the lock ${JSON.stringify(name)}${more}`, name)
  }
}
