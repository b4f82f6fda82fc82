/**
 * Collects the operations of one turn of the event loop into a batch. For each name only one batch is under way at a time; later operations
 * on it wait for the next one.
 */

/** How many batches may be under way. What is asked meanwhile becomes one larger batch. */
const MOST_UNDER_WAY = 2
const MOST_KEYS = 500

type Batch<Job> = readonly (readonly [key: string, jobs: readonly Job[]])[]

export class KeyedBatcher<Job> {
  private readonly waiting = new Map<string, Job[]>()
  private readonly busy = new Set<string>()
  private underWay = 0
  private isScheduled = false

  constructor(
    /** Carries out a batch. Must not reject. */
    private readonly run: (batch: Batch<Job>) => Promise<void>,
  ) {}

  add(key: string, job: Job): void {
    const jobs = this.waiting.get(key)
    if (jobs === undefined) this.waiting.set(key, [job])
    else jobs.push(job)
    this.schedule()
  }

  private schedule(): void {
    if (this.isScheduled || this.underWay === MOST_UNDER_WAY) return
    this.isScheduled = true
    void Promise.resolve().then(() => {
      this.isScheduled = false
      const batch = this.take()
      if (batch.length === 0) return
      this.underWay += 1
      void this.run(batch).then(() => {
        this.underWay -= 1
        for (const [key] of batch) this.busy.delete(key)
        this.schedule()
      })
      this.schedule()
    })
  }

  private take(): Batch<Job> {
    const batch: [string, Job[]][] = []
    for (const [key, jobs] of this.waiting) {
      if (batch.length === MOST_KEYS) break
      if (this.busy.has(key)) continue
      batch.push([key, jobs])
    }
    for (const [key] of batch) {
      this.waiting.delete(key)
      this.busy.add(key)
    }
    return batch
  }
}
