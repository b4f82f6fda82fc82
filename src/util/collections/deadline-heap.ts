/** A binary min-heap ordered by due time. Each entry stores its index, so it can be rescheduled or removed without a search. */

/** Only the heap writes `dueMs` and `heapIndex`. */
export interface HeapEntry {
  dueMs: number
  /** The entry's index in the heap, or -1 if it is not in a heap. */
  heapIndex: number
}

export class DeadlineHeap<T extends HeapEntry> {
  private readonly entries: T[] = []

  get size(): number {
    return this.entries.length
  }

  get first(): T | undefined {
    return this.entries[0]
  }

  /** Adds an entry, or reschedules it. */
  set(entry: T, dueMs: number): void {
    entry.dueMs = dueMs
    if (entry.heapIndex === -1) {
      entry.heapIndex = this.entries.length
      this.entries.push(entry)
    }
    this.siftDown(this.siftUp(entry))
  }

  /** Removes an entry, if it is in the heap. */
  remove(entry: T): void {
    const index = entry.heapIndex
    if (index === -1) return
    const last = this.entries.pop() as T
    if (last !== entry) {
      this.place(last, index)
      this.siftDown(this.siftUp(last))
    }
    entry.heapIndex = -1
  }

  private place(entry: T, index: number): void {
    this.entries[index] = entry
    entry.heapIndex = index
  }

  private siftUp(entry: T): T {
    let index = entry.heapIndex
    while (index > 0) {
      const parent = this.entries[(index - 1) >> 1] as T
      if (parent.dueMs <= entry.dueMs) break
      this.place(parent, index)
      index = (index - 1) >> 1
    }
    this.place(entry, index)
    return entry
  }

  private siftDown(entry: T): void {
    let index = entry.heapIndex
    for (;;) {
      const left = this.entries[2 * index + 1]
      const right = this.entries[2 * index + 2]
      const child = right !== undefined && left !== undefined && right.dueMs < left.dueMs ? right : left
      if (child === undefined || child.dueMs >= entry.dueMs) break
      const childIndex = child.heapIndex
      this.place(child, index)
      index = childIndex
    }
    this.place(entry, index)
  }
}
