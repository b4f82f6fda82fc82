/**
 * A Map and a Set for entries that come and go all the time. V8 links each outgrown table of a Map to the next one. Once one of them is in
 * the old part of the heap, all later ones are copied there with their entries, and stay until the next full garbage collection. A new Map
 * now and then breaks the chain. Without that, a process with 256 claims under way spent a third of its time on it.
 *
 * V8 also makes a new table whenever a Map becomes empty, which it does all the time in a process with one claim. So an entry that comes
 * into an empty map is kept beside it.
 */

/** The Map is copied after so many removals for each entry in it, but not before {@link FEWEST_REMOVALS}. */
const REMOVALS_PER_ENTRY = 4
const FEWEST_REMOVALS = 512

export class CompactingMap<K extends NonNullable<unknown>, V> {
  /** The oldest entry, if it came into an empty map. */
  private firstKey: K | undefined
  private firstValue: V | undefined
  private map = new Map<K, V>()
  private removals = 0

  get size(): number {
    return this.firstKey === undefined ? this.map.size : this.map.size + 1
  }

  get(key: K): V | undefined {
    if (key === this.firstKey) return this.firstValue
    return this.map.size === 0 ? undefined : this.map.get(key)
  }

  has(key: K): boolean {
    return key === this.firstKey || this.map.has(key)
  }

  set(key: K, value: V): void {
    if (this.size === 0) this.firstKey = key
    if (key === this.firstKey) this.firstValue = value
    else this.map.set(key, value)
  }

  delete(key: K): void {
    if (key === this.firstKey) {
      this.firstKey = undefined
      this.firstValue = undefined
      return
    }
    if (!this.map.delete(key)) return
    this.removals += 1
    if (this.removals < FEWEST_REMOVALS || this.removals < this.map.size * REMOVALS_PER_ENTRY) return
    this.map = new Map(this.map)
    this.removals = 0
  }

  /** A copy of the present values. */
  values(): V[] {
    return this.firstKey === undefined ? [...this.map.values()] : [this.firstValue as V, ...this.map.values()]
  }

  /** A copy of the present keys. */
  keys(): K[] {
    return this.firstKey === undefined ? [...this.map.keys()] : [this.firstKey, ...this.map.keys()]
  }
}

export class CompactingSet<T extends NonNullable<unknown>> {
  private readonly map = new CompactingMap<T, T>()

  get size(): number {
    return this.map.size
  }

  add(value: T): void {
    this.map.set(value, value)
  }

  delete(value: T): void {
    this.map.delete(value)
  }

  /** A copy of the present values. */
  values(): T[] {
    return this.map.values()
  }
}
