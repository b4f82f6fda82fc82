/** A Map with a maximum size. When it overflows, the oldest entries are evicted (first in, first out). */
export class BoundedMap<K, V> {
  private readonly map = new Map<K, V>()
  private weight = 0

  /** @param getWeight how much a value counts toward the maximum. It must not change while the value is in the map */
  constructor(
    private readonly maxWeight: number,
    private readonly getWeight: (value: V) => number = () => 1,
  ) {}

  get size(): number {
    return this.map.size
  }

  get(key: K): V | undefined {
    return this.map.get(key)
  }

  values(): Iterable<V> {
    return this.map.values()
  }

  /** Overwriting an entry does not change its position in the eviction order. */
  set(key: K, value: V): void {
    this.weight += this.getWeight(value) - this.getEntryWeight(key)
    this.map.set(key, value)
    while (this.weight > this.maxWeight) this.delete(this.map.keys().next().value as K)
  }

  /** Returns whether the entry existed. */
  delete(key: K): boolean {
    this.weight -= this.getEntryWeight(key)
    return this.map.delete(key)
  }

  clear(): void {
    this.map.clear()
    this.weight = 0
  }

  private getEntryWeight(key: K): number {
    return this.map.has(key) ? this.getWeight(this.map.get(key) as V) : 0
  }
}
