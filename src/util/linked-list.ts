/** A list from which an entry can be removed without a search. */

/** Only the list writes `before` and `behind`. An entry can be in one list only. */
export interface Linked<T> {
  before: T | undefined
  behind: T | undefined
}

export class LinkedList<T extends Linked<T>> {
  first: T | undefined
  private last: T | undefined

  has(entry: T): boolean {
    return entry.before !== undefined || this.first === entry
  }

  add(entry: T): void {
    entry.before = this.last
    if (this.last === undefined) this.first = entry
    else this.last.behind = entry
    this.last = entry
  }

  /** Removes an entry, which must be in the list. */
  remove(entry: T): void {
    const { before, behind } = entry
    if (before === undefined) this.first = behind
    else before.behind = behind
    if (behind === undefined) this.last = before
    else behind.before = before
    entry.before = undefined
    entry.behind = undefined
  }

  *[Symbol.iterator](): Generator<T> {
    for (let entry = this.first; entry !== undefined; entry = entry.behind) yield entry
  }
}
