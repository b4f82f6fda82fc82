/** Batches jobs that are submitted together, to save round trips. A key is in at most one batch in flight; its later jobs wait. */

/** How many batches may be in flight. Jobs that are submitted meanwhile accumulate into one larger batch. */
const MAX_IN_FLIGHT = 2
const MAX_BATCH_KEYS = 500

type Batch<Job> = readonly (readonly [key: string, jobs: readonly Job[]])[]

export class KeyedBatcher<Job> {
  private readonly waiting = new Map<string, Job[]>()
  private readonly busyKeys = new Set<string>()
  private inFlight = 0
  private isScheduled = false

  constructor(
    /** Executes a batch. Must not reject. */
    private readonly run: (batch: Batch<Job>) => Promise<void>,
  ) {}

  add(key: string, job: Job): void {
    const jobs = this.waiting.get(key)
    if (jobs === undefined) this.waiting.set(key, [job])
    else jobs.push(job)
    this.schedule()
  }

  private schedule(): void {
    if (this.isScheduled || this.inFlight === MAX_IN_FLIGHT) return
    this.isScheduled = true
    void Promise.resolve().then(() => {
      this.isScheduled = false
      const batch = this.takeBatch()
      if (batch.length === 0) return
      this.inFlight += 1
      void this.run(batch).then(() => {
        this.inFlight -= 1
        for (const [key] of batch) this.busyKeys.delete(key)
        this.schedule()
      })
      this.schedule()
    })
  }

  private takeBatch(): Batch<Job> {
    const batch: [string, Job[]][] = []
    for (const [key, jobs] of this.waiting) {
      if (batch.length === MAX_BATCH_KEYS) break
      if (this.busyKeys.has(key)) continue
      batch.push([key, jobs])
      this.waiting.delete(key)
      this.busyKeys.add(key)
    }
    return batch
  }
}
