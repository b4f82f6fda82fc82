/**
 * Combines the concurrent operations on one lock, so that its document is decoded, encoded and written once for all of them. An operation
 * joins an update that the backend has accepted but not started, so batching never delays it. Operations keep their order.
 */

import { yieldToEventLoop } from '../../util/async/yielding.js'
import { StoreFailure } from '../store.js'
import type { DocumentBackend, DocumentSnapshot, DocumentUpdate } from './backend.js'

/** An operation takes time in proportion to the lock's entries. Further operations wait for a later iteration of the event loop. */
export const MAX_BATCH_SIZE = 250

/** Applies operations in order. The result has one element for each: its result, or the `StoreFailure` that rejects it. */
type ApplyOperations<Operation> = (name: string, operations: readonly Operation[], snapshot: DocumentSnapshot) => DocumentUpdate<unknown[]>

interface Job<Operation> {
  readonly operation: Operation
  resolve(result: unknown): void
  reject(error: unknown): void
}

interface Batch<Operation> {
  readonly jobs: Job<Operation>[]
  readonly firstLineOnly: boolean
  /** Resolves when all jobs have been settled. */
  settled?: Promise<void>
}

export class OperationBatcher<Operation> {
  /** The last batch of each lock, until the backend starts to read or apply it. */
  private readonly openBatches = new Map<string, Batch<Operation>>()
  private readonly deferred = new Set<Promise<void>>()

  constructor(
    private readonly backend: DocumentBackend,
    private readonly apply: ApplyOperations<Operation>,
  ) {}

  /** @param firstLineOnly see {@link DocumentBackend.update} */
  submit(name: string, operation: Operation, firstLineOnly: boolean): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const job = { operation, resolve, reject }
      const last = this.openBatches.get(name)
      const isFull = last?.jobs.length === MAX_BATCH_SIZE
      if (last !== undefined && !isFull && (firstLineOnly || !last.firstLineOnly)) return void last.jobs.push(job)
      // A deferred batch accepts every operation, so that none can overtake it.
      const batch: Batch<Operation> = { jobs: [job], firstLineOnly: firstLineOnly && !isFull }
      this.openBatches.set(name, batch)
      batch.settled = isFull ? this.runAfter(last, name, batch) : this.run(name, batch)
    })
  }

  /** Resolves when the operations that the backend has not received yet are complete. Undefined if there are none. */
  whenDeferredSettled(): Promise<unknown> | undefined {
    return this.deferred.size === 0 ? undefined : Promise.all(this.deferred)
  }

  private runAfter(previous: Batch<Operation>, name: string, batch: Batch<Operation>): Promise<void> {
    const settled: Promise<void> = Promise.resolve(previous.settled)
      .then(yieldToEventLoop)
      .then(() => this.run(name, batch))
      .then(() => void this.deferred.delete(settled))
    this.deferred.add(settled)
    return settled
  }

  private async run(name: string, batch: Batch<Operation>): Promise<void> {
    const { jobs, firstLineOnly } = batch
    const close = () => this.close(name, batch)
    const apply = (snapshot: DocumentSnapshot) => {
      close()
      const operations = jobs.map(({ operation }) => operation)
      return this.apply(name, operations, snapshot)
    }
    try {
      const results = await this.backend.update(name, apply, firstLineOnly, close)
      jobs.forEach(({ resolve, reject }, i) => void (results[i] instanceof StoreFailure ? reject : resolve)(results[i]))
    } catch (error) {
      close()
      // The server may have rejected a value of one operation, which must not fail the others.
      const isRefused = error instanceof StoreFailure && error.kind === 'refused'
      if (isRefused && jobs.length > 1) await Promise.all(jobs.map((job) => this.run(name, { jobs: [job], firstLineOnly })))
      else for (const { reject } of jobs) reject(error)
    }
  }

  private close(name: string, batch: Batch<Operation>): void {
    if (this.openBatches.get(name) === batch) this.openBatches.delete(name)
  }
}
