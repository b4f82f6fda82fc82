/**
 * A Map and a Set for entries that come and go all the time. V8 links each outgrown table of a Map to the next one. Once one of them is in
 * the old part of the heap, all later ones are copied there with their entries, and stay until the next full garbage collection. A new Map
 * now and then breaks the chain. Without that, a process with 256 claims under way spent a third of its time on it.
 */

/** The Map is copied after so many removals for each entry in it, but not before {@link FEWEST_REMOVALS}. */
const REMOVALS_PER_ENTRY = 4
const FEWEST_REMOVALS = 512

export class ChurningMap<K, V> {
  private map = new Map<K, V>()
  private removals = 0

  get size(): number {
    return this.map.size
  }

  get(key: K): V | undefined {
    return this.map.get(key)
  }

  has(key: K): boolean {
    return this.map.has(key)
  }

  set(key: K, value: V): void {
    this.map.set(key, value)
  }

  delete(key: K): void {
    if (!this.map.delete(key)) return
    this.removals += 1
    if (this.removals < FEWEST_REMOVALS || this.removals < this.map.size * REMOVALS_PER_ENTRY) return
    this.map = new Map(this.map)
    this.removals = 0
  }

  /** A copy of the present values. */
  values(): V[] {
    return [...this.map.values()]
  }

  /** A copy of the present keys. */
  keys(): K[] {
    return [...this.map.keys()]
  }
}

export class ChurningSet<T> {
  private readonly map = new ChurningMap<T, T>()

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
