/** Batches the jobs of different keys, to save round trips. A key is in at most one batch in flight, and has at most one job waiting. */

/** How many batches may be in flight. Jobs that are submitted meanwhile accumulate into one larger batch. */
const MAX_IN_FLIGHT = 2
/** A larger burst is split, so that this process prepares one batch while the server executes another. */
const MAX_BATCH_KEYS = 128

export class KeyedBatcher<Job extends { readonly key: string }> {
  private readonly waiting = new Map<string, Job>()
  private readonly busyKeys = new Set<string>()
  private readonly inFlight = new Set<readonly Job[]>()
  private isScheduled = false

  constructor(
    /** Executes a batch. Must not reject. Before a pause, it calls `keepOnly` with its unfinished keys, so that it delays no others. */
    private readonly run: (batch: readonly Job[], keepOnly: (keys: readonly string[]) => void) => Promise<void>,
  ) {}

  add(job: Job): void {
    this.waiting.set(job.key, job)
    this.schedule()
  }

  private schedule(): void {
    if (this.isScheduled || this.waiting.size === 0 || this.inFlight.size === MAX_IN_FLIGHT) return
    this.isScheduled = true
    void Promise.resolve().then(() => {
      this.isScheduled = false
      const batch = this.takeBatch()
      if (batch.length === 0) return
      this.start(batch)
      this.schedule()
    })
  }

  private start(batch: readonly Job[]): void {
    let keys: readonly string[] = batch.map(({ key }) => key)
    const keepOnly = (unfinished: readonly string[]): void => {
      this.inFlight.delete(batch)
      for (const key of keys) this.busyKeys.delete(key)
      for (const key of unfinished) this.busyKeys.add(key)
      keys = unfinished
      this.schedule()
    }
    this.inFlight.add(batch)
    void this.run(batch, keepOnly).then(() => keepOnly([]))
  }

  private takeBatch(): readonly Job[] {
    const batch: Job[] = []
    for (const [key, job] of this.waiting) {
      if (batch.length === MAX_BATCH_KEYS) break
      if (this.busyKeys.has(key)) continue
      batch.push(job)
      this.waiting.delete(key)
      this.busyKeys.add(key)
    }
    return batch
  }
}
