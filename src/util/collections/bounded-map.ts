/** A Map with a limited number of entries. If there are more, the one that was added first is deleted. */
export class BoundedMap<K, V> {
  private readonly map = new Map<K, V>()

  constructor(private readonly most: number) {}

  get size(): number {
    return this.map.size
  }

  get(key: K): V | undefined {
    return this.map.get(key)
  }

  /** Setting an existing entry again does not make it newer. */
  set(key: K, value: V): void {
    this.map.set(key, value)
    if (this.map.size > this.most) this.map.delete(this.map.keys().next().value as K)
  }

  /** Returns whether there was such an entry. */
  delete(key: K): boolean {
    return this.map.delete(key)
  }
}
