// A custom backend with only the members that this release requires.

import type { RecordBackend, RecordReservation, RecordWrite, StoredRecord } from 'halocksmith/store'

export type Entry = Omit<RecordWrite, 'expectedVersion'> & { reservation?: RecordReservation }

const toRecord = ({ key, version, value, reservation }: Entry): StoredRecord => ({
  key,
  version,
  value,
  reservedUntilMs: reservation?.untilMs ?? 0,
})
const compare = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b))

export class MapBackend implements RecordBackend {
  readonly entries = new Map<string, Entry>()

  async read(keys: readonly string[], withTime: boolean) {
    return { records: keys.flatMap((key) => this.entries.get(key) ?? []).map(toRecord), nowMs: withTime ? Date.now() : undefined }
  }

  async write(records: readonly RecordWrite[]): Promise<number> {
    const matching = records.filter(({ key, expectedVersion }) => (this.entries.get(key)?.version ?? 0) === expectedVersion)
    for (const { key, version, value, heldUntilMs, expiresAtMs } of matching)
      this.entries.set(key, { key, version, value, heldUntilMs, expiresAtMs })
    return matching.length
  }

  async reserve(key: string, reservation: RecordReservation): Promise<boolean> {
    const entry = this.entries.get(key)
    if (entry === undefined) return false
    const { owner, untilMs, yieldsBeforeMs } = entry.reservation ?? reservation
    const isActive = untilMs >= reservation.nowMs && untilMs <= reservation.horizonMs
    if (owner !== reservation.owner && isActive && yieldsBeforeMs <= reservation.rankMs) return false
    this.entries.set(key, { ...entry, version: reservation.version, reservation })
    return true
  }

  async scan(fromKey: string, nowMs: number, limit: number): Promise<StoredRecord[]> {
    const held = [...this.entries.values()].filter(({ key, heldUntilMs }) => compare(key, fromKey) >= 0 && heldUntilMs > nowMs)
    return held
      .sort((a, b) => compare(a.key, b.key))
      .slice(0, limit)
      .map(toRecord)
  }

  async close(): Promise<void> {}
}
