import type { RecordReservation, RecordWrite, StoredRecord } from '../../../src/store/index.js'

export type MemoryRecord = RecordWrite & StoredRecord & { readonly reservation?: RecordReservation }

/** The records of a `RecordBackend` in memory, by key. */
export class RecordTable extends Map<string, MemoryRecord> {
  find(keys: readonly string[]): MemoryRecord[] {
    return keys.flatMap((key) => this.get(key) ?? [])
  }

  /** Applies the writes whose expected version matches, and returns their number. */
  write(writes: readonly RecordWrite[]): number {
    const matching = writes.filter(({ key, expectedVersion }) => (this.get(key)?.version ?? 0) === expectedVersion)
    for (const record of matching) this.set(record.key, { ...record, reservedUntilMs: 0 })
    return matching.length
  }
}
