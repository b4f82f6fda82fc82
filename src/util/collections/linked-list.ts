/** A list from which an entry can be removed without a search. */

/** Only the list writes `before` and `behind`. An entry can be in one list only. */
export interface ListNode<T> {
  prev: T | undefined
  next: T | undefined
}

export class LinkedList<T extends ListNode<T>> {
  first: T | undefined
  private last: T | undefined

  has(entry: T): boolean {
    return entry.prev !== undefined || this.first === entry
  }

  add(entry: T): void {
    entry.prev = this.last
    if (this.last === undefined) this.first = entry
    else this.last.next = entry
    this.last = entry
  }

  /** Removes an entry, which must be in the list. */
  remove(entry: T): void {
    const { prev: before, next: behind } = entry
    if (before === undefined) this.first = behind
    else before.next = behind
    if (behind === undefined) this.last = before
    else behind.prev = before
    entry.prev = undefined
    entry.next = undefined
  }

  *[Symbol.iterator](): Generator<T> {
    for (let entry = this.first; entry !== undefined; entry = entry.next) yield entry
  }
}
