/**
 * Queues the operations on each lock, in order. An update takes all that are waiting when it starts, and more before each retry. Its document
 * is decoded, encoded and written once for all of them, and no operation waits for a batch to fill.
 *
 * An update with the operation of a holder starts at once, and takes the earlier operations on its lock along. The others may be postponed.
 */

import { yieldToEventLoop } from '../../../util/async/yielding.js'
import { StoreFailure } from '../../store.js'
import type { DocumentBackend, DocumentSnapshot, DocumentUpdate, OperationBatch } from './backend.js'
import { type ScheduledUpdate, UpdateScheduler } from './update-scheduler.js'

/** An operation takes time in proportion to the lock's entries. Further operations wait for a later iteration of the event loop. */
export const MAX_BATCH_SIZE = 250

/** Applies operations in order. The result has one element for each: its result, or the `StoreFailure` that rejects it. */
type ApplyOperations<Operation> = (name: string, operations: readonly Operation[], snapshot: DocumentSnapshot) => DocumentUpdate<unknown[]>

/** `release` is that of a held lock, and `holder` any further operation of its holder. `waiter` is everything else. */
export type OperationKind = 'renewal' | 'release' | 'holder' | 'waiter'

interface Job<Operation> {
  readonly operation: Operation
  readonly kind: OperationKind
  /** The backend has rejected a value in the job's last update, so it now gets an update of its own. */
  isAlone?: boolean
  resolve(result: unknown): void
  reject(error: unknown): void
}

/** The jobs of a lock that no update has taken yet. */
interface Queue<Operation> extends ScheduledUpdate {
  readonly jobs: Job<Operation>[]
}

export class OperationBatcher<Operation> {
  /** A lock has a queue, possibly an empty one, exactly while it has an update that has not started. */
  private readonly queues = new Map<string, Queue<Operation>>()
  private readonly scheduler = new UpdateScheduler()
  /** For the operations that are too far back for the next update. They never reject. */
  private readonly deferred = new Set<Promise<unknown>>()

  constructor(
    private readonly backend: DocumentBackend,
    private readonly apply: ApplyOperations<Operation>,
  ) {}

  get isHoldingBackWaiters(): boolean {
    return this.scheduler.hasPostponed
  }

  submit(name: string, operation: Operation, kind: OperationKind): Promise<unknown> {
    const queue = this.queues.get(name)
    const result = new Promise((resolve, reject) => {
      const job = { operation, kind, resolve, reject }
      if (queue === undefined) this.prepend(name, [job])
      else queue.jobs.push(job)
    })
    if (isUrgent(kind)) this.backend.expedite?.(name)
    if (queue === undefined) return result

    if (kind !== 'waiter') this.scheduler.promote(queue)
    if (queue.jobs.length > MAX_BATCH_SIZE) {
      const settled: Promise<unknown> = Promise.allSettled([result]).then(() => this.deferred.delete(settled))
      this.deferred.add(settled)
    }
    return result
  }

  /** Resolves when a listing would not miss an operation because it was held back here. Undefined if there is no such operation. */
  whenListable(): Promise<unknown> | undefined {
    const started = this.backend.listsInOrder ? this.scheduler.whenStarted() : undefined
    return this.deferred.size === 0 ? started : Promise.all([started, ...this.deferred])
  }

  private prepend(name: string, jobs: Job<Operation>[]): void {
    const existing = this.queues.get(name)
    if (existing === undefined) {
      const queue = { jobs, run: () => this.run(name, queue), prev: undefined, next: undefined }
      this.queues.set(name, queue)
      this.schedule(queue)
    } else {
      existing.jobs.unshift(...jobs)
      if (jobs.some(isOfHolder)) this.scheduler.promote(existing)
    }
  }

  private schedule(queue: Queue<Operation>): void {
    this.scheduler.add(queue, queue.jobs.some(isOfHolder))
  }

  private async run(name: string, ownQueue: Queue<Operation>): Promise<void> {
    const jobs: Job<Operation>[] = []
    let hasCollected = false
    /** The first collection has left jobs in the queue, which need another update. */
    let hasBacklog = false
    const collect: OperationBatch['collect'] = () => {
      const queue = this.queues.get(name)?.jobs ?? []
      const isAlone = jobs[0]?.isAlone || queue[0]?.isAlone
      // A job that needs an update of its own is taken only into an empty batch, and no job joins it later.
      const maxCount = isAlone ? 1 - jobs.length : MAX_BATCH_SIZE
      for (const job of queue.splice(0, maxCount)) {
        batch.size = jobs.push(job)
        if (job.kind === 'renewal') batch.renewalCount += 1
        if (isUrgent(job.kind)) batch.urgentCount += 1
      }

      if (hasCollected) return
      hasCollected = true
      hasBacklog = queue.length > 0
      if (!hasBacklog) this.queues.delete(name)
    }
    const batch = { size: 0, renewalCount: 0, urgentCount: 0, collect }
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
    if (hasBacklog) void yieldToEventLoop().then(() => this.schedule(ownQueue))
  }
}

function isOfHolder({ kind }: Job<unknown>): boolean {
  return kind !== 'waiter'
}

/** See {@link OperationBatch.urgentCount}. */
function isUrgent(kind: OperationKind): boolean {
  return kind === 'renewal' || kind === 'release'
}
