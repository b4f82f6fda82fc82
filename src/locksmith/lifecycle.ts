/** What the calls of a locksmith and its shutdown know of each other. */

import { addPending } from '../util/async/pending-set.js'

export class Lifecycle {
  /** `close()` was called, so requests are rejected. A call that already has its lock can still start. */
  isClosed = false
  /** `close()` no longer waits for holders, so no further one starts. */
  isDrained = false
  /**
   * One promise for each running `restore()` of a transferred lock. Such a call has its lock in the store without a lease that
   * `close()` would wait for. The promises never reject.
   */
  readonly takeovers = new Set<Promise<void>>()
  /** One promise for each running callback of a rate limiter, which holds no lock unless it has a `concurrency`. They never reject. */
  readonly limitedCalls = new Set<Promise<void>>()
  private operationCount = 0

  get hasOperations(): boolean {
    return this.operationCount > 0
  }

  /**
   * Whether a call that has its lock must be rejected instead of started. A drain does not wait for the lock of an owner, so its step would
   * begin on a closed locksmith, and could not release the lock.
   */
  isTooLateToStart(owner: string | undefined): boolean {
    return owner === undefined ? this.isDrained : this.isClosed
  }

  /** Keeps a garbage-collected locksmith open until {@link endOperation}. Wrapping a promise instead would change the order of callbacks. */
  beginOperation(): void {
    this.operationCount += 1
  }

  endOperation(): void {
    this.operationCount -= 1
  }

  /** Adds an entry to {@link takeovers}. Returns the function that ends it. */
  beginTakeover(): () => void {
    return addPending(this.takeovers)
  }

  /** Adds an entry to {@link limitedCalls}. Returns the function that ends it. */
  beginLimitedCall(): () => void {
    return addPending(this.limitedCalls)
  }
}
