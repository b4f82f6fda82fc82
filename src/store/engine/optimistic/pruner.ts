/** Decides when to delete the rows of lock names that are no longer in use. Only writes start a run, so an idle process sends nothing. */

import { systemClock } from '../../../util/time/clock.js'

/** Rows are retained for an hour, so a shorter interval would only add statements, from every locksmith. */
const INTERVAL_MS = 60_000
/** The shorter interval after a run that deleted more than {@link BACKLOG_THRESHOLD} names. */
const BACKLOG_INTERVAL_MS = 500
const BACKLOG_THRESHOLD = 100
/** A run is also due after this many new names. It examines thousands, so pruning keeps up with any rate. */
const NEW_NAMES_PER_RUN = 500

export class Pruner {
  private dueMs: number | undefined
  /** Starts at random, so that processes that each use only a few names do their share. */
  private newNameCount = Math.random() * NEW_NAMES_PER_RUN
  private isRunning = false

  /** @param prune resolves to the number of deleted names */
  constructor(private readonly prune: () => Promise<number>) {}

  /** Starts a run if one is due. @param newNameCount how many names the write added to the table */
  onWrite(newNameCount: number): void {
    const nowMs = systemClock.now()
    this.dueMs ??= nowMs + INTERVAL_MS * Math.random()
    this.newNameCount += newNameCount
    const isTooEarly = nowMs < this.dueMs && this.newNameCount < NEW_NAMES_PER_RUN
    if (this.isRunning || isTooEarly) return
    this.isRunning = true
    this.newNameCount = 0
    // Errors are ignored: the next run or another process deletes the rows.
    void this.prune()
      .catch(() => 0)
      .then((count) => {
        this.isRunning = false
        this.dueMs = systemClock.now() + (count > BACKLOG_THRESHOLD ? BACKLOG_INTERVAL_MS : INTERVAL_MS)
      })
  }
}
