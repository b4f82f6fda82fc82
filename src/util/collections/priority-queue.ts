/** A queue ordered by priority, then by arrival. Adding and removing take constant time among entries of the same priority. */

import { LinkedList, type ListNode } from './linked-list.js'

/** `prev` and `next` link entries of the same priority. */
export interface PriorityQueueEntry<T> extends ListNode<T> {
  readonly priority: number
}

class PriorityBucket<T extends PriorityQueueEntry<T>> extends LinkedList<T> {
  constructor(readonly priority: number) {
    super()
  }
}

export class PriorityQueue<T extends PriorityQueueEntry<T>> {
  /** One bucket per priority in use, highest first. There are few buckets, however long the queue is. */
  private readonly buckets: PriorityBucket<T>[] = []
  private count = 0

  get size(): number {
    return this.count
  }

  /** The oldest entry with the highest priority. */
  get first(): T | undefined {
    return this.buckets[0]?.first
  }

  add(entry: T): void {
    this.count += 1
    const index = this.findBucketIndex(entry.priority)
    let bucket = this.buckets[index]
    if (bucket?.priority !== entry.priority) {
      bucket = new PriorityBucket(entry.priority)
      this.buckets.splice(index, 0, bucket)
    }
    bucket.add(entry)
  }

  /** Removes an entry, which must be in the queue. */
  remove(entry: T): void {
    this.count -= 1
    const index = this.findBucketIndex(entry.priority)
    const bucket = this.buckets[index] as PriorityBucket<T>
    bucket.remove(entry)
    if (bucket.first === undefined) this.buckets.splice(index, 1)
  }

  private findBucketIndex(priority: number): number {
    let index = 0
    while (index < this.buckets.length && (this.buckets[index] as PriorityBucket<T>).priority > priority) index += 1
    return index
  }

  *[Symbol.iterator](): Generator<T> {
    for (const bucket of this.buckets) yield* bucket
  }
}
