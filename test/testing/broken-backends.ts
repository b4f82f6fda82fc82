/** Record backends with one mistake each. */

import type { RecordBackend, RecordReservation, RecordWrite, StoredRecord } from '../../src/store/index.js'
import type { MemoryDatabase } from '../stores/records/memory-records.js'
import type { MemoryRecord } from '../support/store/record-table.js'

/** Returns the methods that differ from those of the correct backend. */
export type Mistake = (correct: RecordBackend, database: MemoryDatabase) => Partial<RecordBackend>

/** Changes each record before it is written. */
function storing(change: (write: RecordWrite, stored: MemoryRecord | undefined, batchSize: number) => Partial<RecordWrite>): Mistake {
  return ({ write }, { records }) => ({
    write: (batch) => write(batch.map((record) => ({ ...record, ...change(record, records.get(record.key), batch.length) }))),
  })
}

function unconditional(applies: (write: RecordWrite, stored: MemoryRecord | undefined, batchSize: number) => boolean): Mistake {
  return storing((write, stored, size) => (applies(write, stored, size) ? { expectedVersion: stored?.version ?? 0 } : {}))
}

function counting(change: (count: number, batchSize: number) => number): Mistake {
  return ({ write }) => ({ write: async (batch) => change(await write(batch), batch.length) })
}

function reading(change: (records: readonly StoredRecord[]) => StoredRecord[]): Mistake {
  return ({ read }) => ({ read: (...args) => read(...args).then((reply) => ({ ...reply, records: change(reply.records) })) })
}

function withClock(change: (nowMs: number) => number): Mistake {
  return ({ read }) => ({ read: (keys) => read(keys, true).then((reply) => ({ ...reply, nowMs: change(reply.nowMs as number) })) })
}

/** Treats keys as equal if `fold` maps them to the same string, as a collation does. */
function collating(fold: (key: string) => string): Mistake {
  return ({ read, write }, { records }) => {
    const find = (key: string) => [...records.keys()].find((stored) => fold(stored) === fold(key)) ?? key
    return {
      read: (keys, withTime) => read(keys.map(find), withTime),
      async write(batch) {
        let count = 0
        for (const record of batch) count += await write([{ ...record, key: find(record.key) }])
        return count
      },
    }
  }
}

function reserving(change: (reservation: RecordReservation, stored: MemoryRecord | undefined) => Partial<RecordReservation>): Mistake {
  return ({ reserve }, { records }) => ({ reserve: (key, request) => reserve(key, { ...request, ...change(request, records.get(key)) }) })
}

function limitLength(records: readonly StoredRecord[], maxLength: number): StoredRecord[] {
  let length = 0
  return records.filter(({ value }, index) => (length += value.length) <= maxLength || index === 0)
}

const checksBeforeWriting: Mistake = (_, database) => ({
  async write(batch) {
    const { records } = database
    const matching = await database.execute(() => batch.filter((write) => (records.get(write.key)?.version ?? 0) === write.expectedVersion))
    return database.execute(() => matching.map((write) => records.set(write.key, { ...write, reservedUntilMs: 0 })).length)
  },
})

const readsFromCache: Mistake = ({ read }) => {
  const cache = new Map<string, StoredRecord>()
  return {
    async read(keys, withTime) {
      const { records, nowMs } = await read(keys, withTime)
      const outdated = records.map((record) => cache.get(record.key) ?? record)
      for (const record of records) cache.set(record.key, record)
      return { records: outdated, nowMs }
    },
  }
}

const scansUnordered: Mistake = (_, database) => ({
  scan: (fromKey, nowMs, limit) =>
    database.execute(() => [...database.records.values()].filter((one) => one.key >= fromKey && one.heldUntilMs > nowMs).slice(0, limit)),
})

const reservesByRewriting: Mistake = ({ reserve }, database) => ({
  async reserve(key, reservation) {
    const record = await database.execute(() => database.records.get(key))
    if (record !== undefined) database.records.set(key, record)
    return reserve(key, reservation)
  },
})

/** Selects records, and then deletes them without a condition. */
function pruning(field: 'heldUntilMs' | 'expiresAtMs'): Mistake {
  return (_, database) => ({
    async prune(nowMs) {
      const selected = await database.execute(() => [...database.records.values()].filter((record) => record[field] < nowMs))
      return database.execute(() => selected.filter(({ key }) => database.records.delete(key)).length)
    },
  })
}

let hostCount = 0
const usesHostClock: Mistake = (...args) => {
  const aheadMs = 500 * (hostCount++ % 2)
  return withClock((nowMs) => nowMs + aheadMs)(...args)
}

/** @param rate the speed of the clock */
function drifting(rate: number): Mistake {
  return (correct, database) => {
    const startMs = database.now()
    return withClock((nowMs) => startMs + rate * (nowMs - startMs))(correct, database)
  }
}

/** Each mistake, followed by the starts of case names. For each start, a case must fail. */
export const BROKEN_BACKENDS: Record<string, readonly [Mistake, ...string[]]> = {
  'counts a whole batch if one record matched': [counting((count, size) => count && size), 'batches', 'backend: writes'],
  'counts every batch in full': [counting((count, size) => (size > 1 ? size : count)), 'batches', 'backend: writes'],
  'counts a partly written batch as 0': [counting((count, size) => (count < size ? 0 : count)), 'batches', 'backend: writes'],
  'counts each record twice': [counting((count) => 2 * count), 'batches', 'backend: writes'],
  'counts at most one record': [counting((count) => Math.min(count, 1)), 'backend: writes'],
  'writes batches unconditionally': [unconditional((_, __, size) => size > 1), 'batches', 'backend: writes'],
  'inserts batches unconditionally': [unconditional((write, _, size) => size > 1 && !write.expectedVersion), 'batches', 'backend: writes'],
  'updates batches unconditionally': [
    unconditional((write, _, size) => size > 1 && write.expectedVersion > 0),
    'batches',
    'backend: writes',
  ],
  'recreates a deleted record on update': [unconditional((_, stored) => stored === undefined), 'backend: writes'],
  'drops all but 100 records of a batch': [
    ({ write }) => ({ write: async (batch) => (await write(batch.slice(0, 100))) + batch.slice(100).length }),
    'batches',
    'backend: writes',
  ],
  'checks versions in a separate step': [checksBeforeWriting, 'batches', 'backend: executes'],
  'stores 32 bits of a version': [storing(({ version }) => ({ version: version >>> 0 })), 'backend: writes'],
  'cuts values at 64 KiB': [storing(({ value }) => ({ value: value.slice(0, 2 ** 16) })), 'sizes: keeps', 'backend: stores'],
  'cuts values at 1 MiB': [storing(({ value }) => ({ value: value.slice(0, 2 ** 20) })), 'sizes: returns', 'backend: stores'],
  'cuts values at 4 MiB': [storing(({ value }) => ({ value: value.slice(0, 2 ** 22) })), 'backend: stores'],
  'replaces four-byte characters': [storing(({ value }) => ({ value: value.replaceAll('😀', '?') })), 'names: stores', 'backend: stores'],
  'never updates heldUntilMs': [storing((write, stored) => ({ heldUntilMs: (stored ?? write).heldUntilMs })), 'backend: scans'],
  'never updates expiresAtMs': [storing((write, stored) => ({ expiresAtMs: (stored ?? write).expiresAtMs })), 'backend: prunes'],

  'ignores the case of keys': [collating((key) => key.toLowerCase()), 'names: treats', 'backend: compares'],
  'ignores trailing spaces of keys': [collating((key) => key.trimEnd()), 'names: treats', 'backend: compares'],
  'normalizes keys': [collating((key) => key.normalize()), 'names: treats', 'backend: compares'],
  'compares 1,024 bytes of keys': [collating((key) => key.slice(0, 1_024)), 'sizes: distinguishes', 'backend: compares'],

  'reads at most 100 records': [reading((records) => records.slice(0, 100)), 'backend: reads 500'],
  'refuses to read more than 100 keys': [
    ({ read }) => ({ read: (keys, withTime) => (keys.length > 100 ? Promise.reject(new Error('too many keys')) : read(keys, withTime)) }),
    'batches',
  ],
  'reads at most 256 records': [reading((records) => records.slice(0, 256)), 'backend: reads 500'],
  'reads at most 2 MiB': [reading((records) => limitLength(records, 2 ** 21)), 'backend: stores'],
  'reads at most 16 MiB': [reading((records) => limitLength(records, 2 ** 24)), 'backend: stores'],
  'reads outdated records': [readsFromCache, 'releases', 'backend: executes'],
  'reads versions as strings': [reading((all) => all.map((one) => ({ ...one, version: `${one.version}` as never }))), 'backend: writes'],

  'scans in the order of insertion': [scansUnordered, 'sizes: query', 'backend: reads 500'],
  'scans at most 500 records': [({ scan }) => ({ scan: (key, nowMs) => scan(key, nowMs, 500) }), 'sizes: query', 'backend: reads 500'],
  'scans without a limit': [({ scan }) => ({ scan: (key, nowMs) => scan(key, nowMs, 1e9) }), 'backend: reads 500'],
  'scans from the first key': [({ scan }) => ({ scan: (_, ...rest) => scan('', ...rest) }), 'sizes: query', 'backend: reads 500'],
  'scans after fromKey': [({ scan }) => ({ scan: (key, ...rest) => scan(`${key}\0`, ...rest) }), 'sizes: query', 'backend: reads 500'],
  'scans free records': [({ scan }) => ({ scan: (key, _, limit) => scan(key, -1, limit) }), 'backend: scans'],
  'filters a scan after the limit': [
    ({ scan }) => ({
      scan: async (key, nowMs, limit) => ((await scan(key, -1, limit)) as MemoryRecord[]).filter((one) => one.heldUntilMs > nowMs),
    }),
    'sizes: query',
    'backend: scans',
  ],
  'scans in the order of a language': [
    ({ scan }) => ({ scan: async (...args) => [...(await scan(...args))].sort((a, b) => a.key.localeCompare(b.key, 'en')) }),
    'backend: compares',
  ],

  'returns the time in seconds': [withClock((nowMs) => nowMs / 1_000), 'leases', 'backend: reads one clock'],
  'returns the time in microseconds': [withClock((nowMs) => nowMs * 1_000), 'leases', 'backend: reads one clock'],
  'rounds the time to seconds': [withClock((nowMs) => nowMs - (nowMs % 1_000)), 'overview', 'backend: reads one clock'],
  'returns the time of a time zone': [withClock((nowMs) => nowMs + 3_600_000), 'backend: reads one clock'],
  'returns the time at which it connected': [drifting(0), 'leases', 'backend: reads one clock'],
  'has a fast clock': [drifting(1.2), 'leases', 'backend: reads one clock'],
  'uses the clocks of hosts that disagree': [usesHostClock, 'leases', 'backend: reads one clock'],

  'only pretends to reserve': [() => ({ reserve: async () => true }), 'backend: reserves'],
  'never reserves': [() => ({ reserve: async () => false }), 'backend: reserves'],
  'reserves without a new version': [reserving((_, stored) => ({ version: stored?.version ?? 0 })), 'backend: reserves'],
  'does not report reservations': [reading((records) => records.map((one) => ({ ...one, reservedUntilMs: 0 }))), 'backend: reserves'],
  'displaces every reservation': [reserving(() => ({ rankMs: 0 })), 'backend: refuses'],
  'displaces no reservation': [reserving(() => ({ yieldsBeforeMs: 0 })), 'backend: refuses'],
  'ignores the owner of a reservation': [reserving(({ version }) => ({ owner: version })), 'backend: refuses'],
  'ignores the end of a reservation': [reserving(() => ({ nowMs: 0 })), 'backend: refuses'],
  'ignores the horizon of a reservation': [reserving(() => ({ horizonMs: Number.POSITIVE_INFINITY })), 'backend: refuses'],
  'reserves by rewriting the record': [reservesByRewriting, 'backend: does not undo'],

  'prunes free records': [pruning('heldUntilMs'), 'backend: prunes'],
  'prunes in a separate step': [pruning('expiresAtMs'), 'backend: does not prune'],
  'prunes nothing': [() => ({ prune: async () => 0 }), 'backend: prunes'],
}
