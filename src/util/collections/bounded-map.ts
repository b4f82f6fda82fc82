/** A Map with a maximum size. When it overflows, the oldest entry is evicted (first in, first out). */
export class BoundedMap<K, V> {
  private readonly map = new Map<K, V>()

  constructor(private readonly maxSize: number) {}

  get size(): number {
    return this.map.size
  }

  get(key: K): V | undefined {
    return this.map.get(key)
  }

  /** Overwriting an entry does not change its position in the eviction order. */
  set(key: K, value: V): void {
    this.map.set(key, value)
    if (this.map.size > this.maxSize) this.map.delete(this.map.keys().next().value as K)
  }

  /** Returns whether the entry existed. */
  delete(key: K): boolean {
    return this.map.delete(key)
  }

  clear(): void {
    this.map.clear()
  }
}
