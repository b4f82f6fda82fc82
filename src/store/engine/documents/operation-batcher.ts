/**
 * Queues the operations on each lock, in order. An update takes all that are waiting when it starts, and more before each retry. Its document
 * is decoded, encoded and written once for all of them, and no operation waits for a batch to fill.
 */

import { yieldToEventLoop } from '../../../util/async/yielding.js'
import { StoreFailure } from '../../store.js'
import type { DocumentBackend, DocumentSnapshot, DocumentUpdate, OperationBatch } from './backend.js'

/** An operation takes time in proportion to the lock's entries. Further operations wait for a later iteration of the event loop. */
export const MAX_BATCH_SIZE = 250

/** Applies operations in order. The result has one element for each: its result, or the `StoreFailure` that rejects it. */
type ApplyOperations<Operation> = (name: string, operations: readonly Operation[], snapshot: DocumentSnapshot) => DocumentUpdate<unknown[]>

interface Job<Operation> {
  readonly operation: Operation
  readonly holdersOnly: boolean
  /** The backend has rejected a value in the job's last update, so it now gets an update of its own. */
  isAlone?: boolean
  resolve(result: unknown): void
  reject(error: unknown): void
}

export class OperationBatcher<Operation> {
  /** A lock has a queue, possibly an empty one, exactly while it has an update that has not started. */
  private readonly queues = new Map<string, Job<Operation>[]>()
  /** For the operations that are too far back for the next update. They never reject. */
  private readonly deferred = new Set<Promise<unknown>>()

  constructor(
    private readonly backend: DocumentBackend,
    private readonly apply: ApplyOperations<Operation>,
  ) {}

  /** @param holdersOnly the operation is a renewal, which does not need the lock's waiters */
  submit(name: string, operation: Operation, holdersOnly: boolean): Promise<unknown> {
    const queue = this.queues.get(name)
    const result = new Promise((resolve, reject) => {
      const job = { operation, holdersOnly, resolve, reject }
      if (queue === undefined) this.prepend(name, [job])
      else queue.push(job)
    })
    if (holdersOnly) this.backend.expedite?.(name)
    if (queue !== undefined && queue.length > MAX_BATCH_SIZE) {
      const settled: Promise<unknown> = Promise.allSettled([result]).then(() => this.deferred.delete(settled))
      this.deferred.add(settled)
    }
    return result
  }

  /** Resolves when the operations that the backend has not received yet are complete. Undefined if there are none. */
  whenDeferredSettled(): Promise<unknown> | undefined {
    return this.deferred.size === 0 ? undefined : Promise.all(this.deferred)
  }

  private prepend(name: string, jobs: Job<Operation>[]): void {
    const queue = this.queues.get(name)
    if (queue !== undefined) return void queue.unshift(...jobs)
    this.queues.set(name, jobs)
    void this.run(name)
  }

  private async run(name: string): Promise<void> {
    const jobs: Job<Operation>[] = []
    let hasCollected = false
    /** The first collection has left jobs in the queue, which need another update. */
    let hasBacklog = false
    const collect: OperationBatch['collect'] = () => {
      const queue = this.queues.get(name) ?? []
      const isAlone = jobs[0]?.isAlone || queue[0]?.isAlone
      // A job that needs an update of its own is taken only into an empty batch, and no job joins it later.
      const maxCount = isAlone ? 1 - jobs.length : MAX_BATCH_SIZE
      for (const job of queue.splice(0, maxCount)) {
        batch.size = jobs.push(job)
        if (job.holdersOnly) batch.renewalCount += 1
      }

      if (hasCollected) return
      hasCollected = true
      hasBacklog = queue.length > 0
      if (!hasBacklog) this.queues.delete(name)
    }
    const batch = { size: 0, renewalCount: 0, collect }
    const apply = (snapshot: DocumentSnapshot) => {
      if (!hasCollected) collect()
      const operations = jobs.map(({ operation }) => operation)
      return this.apply(name, operations, snapshot)
    }

    try {
      const results = await this.backend.update(name, apply, batch)
      jobs.forEach(({ resolve, reject }, index) => {
        const result = results[index]
        if (result instanceof StoreFailure) reject(result)
        else resolve(result)
      })
    } catch (error) {
      if (!hasCollected) collect()
      for (const job of jobs) job.isAlone = true
      const shouldRetrySeparately = jobs.length > 1 && this.backend.isValueError?.(error)
      if (shouldRetrySeparately) {
        this.prepend(name, jobs)
      } else {
        for (const { reject } of jobs) reject(error)
      }
    }
    if (hasBacklog) void yieldToEventLoop().then(() => this.run(name))
  }
}
