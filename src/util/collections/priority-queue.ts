/** Waiting entries by priority, then by arrival. Adding and removing take no search among entries of the same priority. */

import { LinkedList, type ListNode } from './linked-list.js'

/** `before` and `behind` are of the same priority. */
export interface PriorityQueueEntry<T> extends ListNode<T> {
  readonly priority: number
}

class PriorityBucket<T extends PriorityQueueEntry<T>> extends LinkedList<T> {
  constructor(readonly priority: number) {
    super()
  }
}

export class PriorityQueue<T extends PriorityQueueEntry<T>> {
  /** One for each priority in use, the highest first. There are few, however many wait. */
  private readonly ranks: PriorityBucket<T>[] = []
  private count = 0

  get size(): number {
    return this.count
  }

  /** The next one. */
  get first(): T | undefined {
    return this.ranks[0]?.first
  }

  add(entry: T): void {
    this.count += 1
    const place = this.placeOf(entry.priority)
    let rank = this.ranks[place]
    if (rank?.priority !== entry.priority) {
      rank = new PriorityBucket(entry.priority)
      this.ranks.splice(place, 0, rank)
    }
    rank.add(entry)
  }

  /** Removes an entry, which must be in the line. */
  remove(entry: T): void {
    this.count -= 1
    const place = this.placeOf(entry.priority)
    const rank = this.ranks[place] as PriorityBucket<T>
    rank.remove(entry)
    if (rank.first === undefined) this.ranks.splice(place, 1)
  }

  private placeOf(priority: number): number {
    let place = 0
    while (place < this.ranks.length && (this.ranks[place] as PriorityBucket<T>).priority > priority) place += 1
    return place
  }

  *[Symbol.iterator](): Generator<T> {
    for (const rank of this.ranks) yield* rank
  }
}
