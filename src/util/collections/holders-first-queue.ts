/**
 * The order of a process's operations when the store cannot take them all at once. Behind thousands of waiters, a renewal or release would
 * arrive after its lease has expired, so holders go first.
 *
 * - The items of one key keep their order. A holder's item therefore takes the earlier items of its key along.
 * - Keys take turns, so that a key with many items delays another holder by at most `MAX_STREAK_LENGTH` of them.
 * - Waiters keep a share of the turns, so that many holders do not starve them.
 */

import { CompactingMap } from './compacting-map.js'
import { LinkedList, type ListNode } from './linked-list.js'

/** Each grant causes at least one operation of a holder, so holders need more turns than waiters to keep up. */
const HOLDER_TURNS_PER_WAITER_TURN = 3
/**
 * How many items a key can send before it goes to the end of the holders. With only one, a renewal would wait for all other holders again
 * after each earlier item, such as a local waiter's poll and status lookup. With many, busy read locks would delay all other renewals.
 */
const MAX_STREAK_LENGTH = 4

interface Entry<Item> {
  readonly item: Item
  next: Entry<Item> | undefined
}

/** The queued items of one key. It has at least one. */
interface Group<Item> extends ListNode<Group<Item>> {
  readonly key: string
  first: Entry<Item>
  last: Entry<Item>
  /** The key takes its turns among the holders until this entry has been removed. */
  lastUrgent: Entry<Item> | undefined
  /** How many items have been shifted since the key last went to the end of a list. */
  streakLength: number
}

export class HoldersFirstQueue<Item> {
  private readonly groups = new CompactingMap<string, Group<Item>>()
  private readonly holders = new LinkedList<Group<Item>>()
  private readonly waiters = new LinkedList<Group<Item>>()
  /** How many turns holders have had in a row while a waiter was queued. */
  private holderTurnCount = 0
  private itemCount = 0

  get size(): number {
    return this.itemCount
  }

  has(key: string): boolean {
    return this.groups.get(key) !== undefined
  }

  /** @param isHolder a lease depends on the item, as on a renewal or a release */
  add(key: string, item: Item, isHolder: boolean): void {
    const entry = { item, next: undefined }
    const group = this.groups.get(key)
    if (group === undefined) {
      const created = { key, first: entry, last: entry, lastUrgent: undefined, streakLength: 0, prev: undefined, next: undefined }
      this.groups.set(key, created)
      this.waiters.add(created)
    } else {
      group.last.next = entry
      group.last = entry
    }

    this.itemCount += 1
    if (isHolder) this.promote(key)
  }

  /** Moves the items that are queued for `key` ahead of the waiters, because an operation of a holder waits for them. */
  promote(key: string): void {
    const group = this.groups.get(key)
    if (group === undefined) return

    if (group.lastUrgent === undefined) {
      this.waiters.remove(group)
      this.holders.add(group)
    }
    group.lastUrgent = group.last
  }

  /** Returns the item that `shift()` would remove. */
  peek(): Item | undefined {
    return this.getNextList().first?.first.item
  }

  shift(): Item | undefined {
    const group = this.getNextList().first
    if (group === undefined) return undefined

    this.countTurn(group)
    group.streakLength += 1
    return this.removeFirst(group, group.streakLength < MAX_STREAK_LENGTH)
  }

  /** Removes and returns the next items, at most `maxCount`. */
  take(maxCount: number): Item[] {
    return Array.from({ length: Math.min(maxCount, this.itemCount) }, () => this.shift() as Item)
  }

  /** For a request that can have only one key: removes and returns the items of the next key that `isReady`, as one turn. */
  takeOneKey(maxCount: number, isReady: (key: string) => boolean): Item[] {
    const nextList = this.getNextList()
    const otherList = nextList === this.holders ? this.waiters : this.holders
    for (const list of [nextList, otherList]) {
      for (const group of list) {
        if (!isReady(group.key)) continue
        this.countTurn(group)
        return this.removeKey(group.key, maxCount)
      }
    }
    return []
  }

  /** Removes and returns the first items of `key`, out of turn. Default: all. */
  removeKey(key: string, maxCount = Number.POSITIVE_INFINITY): Item[] {
    const removed: Item[] = []
    while (removed.length < maxCount) {
      const group = this.groups.get(key)
      if (group === undefined) break
      removed.push(this.removeFirst(group))
    }
    return removed
  }

  /** Removes and returns the first items of each key, up to the first one that does not match. */
  removeWhile(matches: (item: Item) => boolean): Item[] {
    const removed: Item[] = []
    for (const group of this.groups.values()) {
      const list = this.getList(group)
      let entry: Entry<Item> | undefined = group.first
      for (; entry !== undefined && matches(entry.item); entry = entry.next) {
        removed.push(entry.item)
        if (entry === group.lastUrgent) group.lastUrgent = undefined
      }

      if (entry === undefined) {
        list.remove(group)
        this.groups.delete(group.key)
        continue
      }
      group.first = entry
      if (list !== this.getList(group)) this.moveToEnd(group, list)
    }
    this.itemCount -= removed.length
    return removed
  }

  /** Visits the items key by key, which is not the order of `shift()`. */
  *[Symbol.iterator](): Generator<Item> {
    for (const group of this.groups.values()) {
      for (let entry: Entry<Item> | undefined = group.first; entry !== undefined; entry = entry.next) yield entry.item
    }
  }

  private countTurn(group: Group<Item>): void {
    const passesWaiter = group.lastUrgent !== undefined && this.waiters.first !== undefined
    this.holderTurnCount = passesWaiter ? this.holderTurnCount + 1 : 0
  }

  /** If the key has further items, it goes to the end of its list, unless it is still among the holders and `mayKeepPlace`. */
  private removeFirst(group: Group<Item>, mayKeepPlace = false): Item {
    const entry = group.first
    const list = this.getList(group)
    this.itemCount -= 1
    if (entry === group.lastUrgent) group.lastUrgent = undefined
    if (entry.next === undefined) {
      list.remove(group)
      this.groups.delete(group.key)
    } else {
      group.first = entry.next
      if (!mayKeepPlace || group.lastUrgent === undefined) this.moveToEnd(group, list)
    }
    return entry.item
  }

  private moveToEnd(group: Group<Item>, previousList: LinkedList<Group<Item>>): void {
    previousList.remove(group)
    group.streakLength = 0
    this.getList(group).add(group)
  }

  private getNextList(): LinkedList<Group<Item>> {
    if (this.holders.first === undefined) return this.waiters
    const isWaitersTurn = this.waiters.first !== undefined && this.holderTurnCount >= HOLDER_TURNS_PER_WAITER_TURN
    return isWaitersTurn ? this.waiters : this.holders
  }

  private getList({ lastUrgent }: Group<Item>): LinkedList<Group<Item>> {
    return lastUrgent === undefined ? this.waiters : this.holders
  }
}
