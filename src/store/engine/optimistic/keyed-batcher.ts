/** Batches the jobs of different keys, to save round trips. A key has at most one job in progress, and one that waits for it. */

/** How many batches may be in flight. Jobs that become ready meanwhile accumulate into one larger batch. */
const MAX_IN_FLIGHT = 2
/** A larger burst is split, so that this process prepares one batch while the server executes another. */
const MAX_BATCH_KEYS = 128

export class KeyedBatcher<Job extends { readonly key: string }> {
  private readonly ready: Job[] = []
  /** For each key with a job in progress, the job that follows it. */
  private readonly successors = new Map<string, Job | undefined>()
  private inFlightCount = 0
  private isScheduled = false

  /** @param run executes a batch, and must not reject. Each job stays in progress until its key is passed to `finish()` */
  constructor(private readonly run: (batch: readonly Job[]) => Promise<void>) {}

  /** Whether more jobs are in progress than fit into a batch. */
  get hasBacklog(): boolean {
    return this.successors.size > MAX_BATCH_KEYS
  }

  add(job: Job): void {
    if (this.successors.has(job.key)) this.successors.set(job.key, job)
    else {
      this.successors.set(job.key, undefined)
      this.retry(job)
    }
  }

  /** Queues a job that is in progress. Retries share the limit of batches, or they would fill the connection ahead of a renewal. */
  retry(job: Job): void {
    this.ready.push(job)
    this.schedule()
  }

  finish(key: string): void {
    const successor = this.successors.get(key)
    this.successors.delete(key)
    if (successor !== undefined) this.add(successor)
  }

  private schedule(): void {
    if (this.isScheduled || this.ready.length === 0 || this.inFlightCount === MAX_IN_FLIGHT) return
    this.isScheduled = true
    void Promise.resolve().then(() => {
      this.isScheduled = false
      this.inFlightCount += 1
      void this.run(this.ready.splice(0, MAX_BATCH_KEYS)).then(() => {
        this.inFlightCount -= 1
        this.schedule()
      })
      this.schedule()
    })
  }
}
