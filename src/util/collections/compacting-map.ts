/**
 * A Map and a Set for entries with high turnover, working around V8's garbage collection. V8 links each outgrown hash table of a Map to its
 * successor. Once one table is in the old generation, all later ones are promoted with their entries and survive until the next full
 * collection. Copying the Map periodically breaks the chain. Without this, GC took a third of the time with 256 claims in flight.
 *
 * V8 also allocates a new table whenever a Map becomes empty, which happens constantly with one claim at a time. An entry that is added
 * to an empty map is therefore stored inline.
 */

/** The Map is copied after this many removals per remaining entry, but not before {@link MIN_REMOVALS}. */
const REMOVALS_PER_ENTRY = 4
const MIN_REMOVALS = 512

export class CompactingMap<K extends NonNullable<unknown>, V> {
  /** The inline entry: the oldest one, if it was added to an empty map. */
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
    if (this.removals < MIN_REMOVALS || this.removals < this.map.size * REMOVALS_PER_ENTRY) return
    this.map = new Map(this.map)
    this.removals = 0
  }

  /** Returns a snapshot of the values. */
  values(): V[] {
    return this.firstKey === undefined ? [...this.map.values()] : [this.firstValue as V, ...this.map.values()]
  }

  /** Returns a snapshot of the keys. */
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

  /** Returns a snapshot of the values. */
  values(): T[] {
    return this.map.values()
  }
}
