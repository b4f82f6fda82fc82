/** A correct `RecordBackend` in memory. */

import { setImmediate } from 'node:timers/promises'
import type { RecordBackend, RecordReservation } from '../../../src/store/index.js'
import { RecordTable } from '../../support/store/record-table.js'

/** What the backends of all processes share. */
export class MemoryDatabase {
  readonly records = new RecordTable()

  constructor(
    readonly now: () => number = Date.now,
    /** Delays a request or a reply. */
    readonly transmit: () => Promise<void> = setImmediate,
  ) {}

  /** Runs `statement` atomically, in the middle of a round trip. */
  async execute<T>(statement: () => T): Promise<T> {
    await this.transmit()
    const result = statement()
    await this.transmit()
    return result
  }
}

export function openMemoryBackend(database: MemoryDatabase): Required<Omit<RecordBackend, 'disconnect'>> {
  const { records } = database
  return {
    read: (keys, withTime) =>
      database.execute(() => ({
        records: records.find(keys),
        nowMs: withTime ? Math.floor(database.now()) : undefined,
      })),
    write: (writes) => database.execute(() => records.write(writes)),
    reserve: (key, reservation) =>
      database.execute(() => {
        const record = records.get(key)
        if (record === undefined || (record.reservation && hasPrecedence(record.reservation, reservation))) return false
        records.set(key, { ...record, reservation, version: reservation.version, reservedUntilMs: reservation.untilMs })
        return true
      }),
    scan: (fromKey, nowMs, limit) =>
      database.execute(() => {
        const held = [...records.values()].filter(({ key, heldUntilMs }) => heldUntilMs > nowMs && compareKeys(key, fromKey) >= 0)
        return held.sort((a, b) => compareKeys(a.key, b.key)).slice(0, limit)
      }),
    prune: (nowMs, limit) =>
      database.execute(() => {
        const expired = [...records.values()].filter(({ expiresAtMs }) => expiresAtMs < nowMs).slice(0, limit)
        for (const { key } of expired) records.delete(key)
        return expired.length
      }),
    async close() {},
  }
}

function hasPrecedence(stored: RecordReservation, { owner, nowMs, horizonMs, rankMs }: RecordReservation): boolean {
  return stored.owner !== owner && nowMs <= stored.untilMs && stored.untilMs <= horizonMs && stored.yieldsBeforeMs <= rankMs
}

function compareKeys(a: string, b: string): number {
  return Buffer.from(a).compare(Buffer.from(b))
}
