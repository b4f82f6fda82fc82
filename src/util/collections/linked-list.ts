/** An intrusive doubly linked list, with constant-time removal. */

/** Only the list writes `prev` and `next`. An entry can be in only one list at a time. */
export interface ListNode<T> {
  prev: T | undefined
  next: T | undefined
}

export class LinkedList<T extends ListNode<T>> {
  first: T | undefined
  last: T | undefined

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
    const { prev, next } = entry
    if (prev === undefined) this.first = next
    else prev.next = next
    if (next === undefined) this.last = prev
    else next.prev = prev
    entry.prev = undefined
    entry.next = undefined
  }

  *[Symbol.iterator](): Generator<T> {
    for (let entry = this.first; entry !== undefined; entry = entry.next) yield entry
  }
}
