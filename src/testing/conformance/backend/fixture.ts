/** The fixture that each case for a `RecordBackend` receives: two backends on one database, and keys that no other case uses. */

import assert from 'node:assert/strict'
import { randomInt, randomUUID } from 'node:crypto'
import type { RecordBackend, RecordWrite, StoredRecord } from '../../../store/index.js'

/** The most records that the store passes to `write()`. */
export const MAX_WRITE_RECORDS = 128
/** The most keys that the store passes to `read()`. It scans one record more. */
export const MAX_READ_KEYS = 500
/** Outlasts any case. */
const RETENTION_MS = 600_000

export interface BackendCase {
  readonly name: string
  run(fixture: BackendFixture): Promise<void>
}

export class BackendFixture {
  /** The start of the case's keys. The database may contain other records. */
  readonly prefix = `${randomUUID()}:`

  constructor(
    readonly backend: RecordBackend,
    /** Acts as another process. */
    readonly peer: RecordBackend,
    /** The server's time at the start of the case. */
    readonly nowMs: number,
  ) {}

  /** Returns the first write of a record. Numbers become keys in the same order. */
  createInsert(name: string | number, fields?: Partial<RecordWrite>): RecordWrite {
    const key = this.prefix + (typeof name === 'number' ? `${name}`.padStart(4, '0') : name)
    const untilMs = this.nowMs + RETENTION_MS
    return { key, ...createContent(), expectedVersion: 0, heldUntilMs: untilMs, expiresAtMs: untilMs, ...fields }
  }

  createInserts(count: number, fields?: Partial<RecordWrite>): RecordWrite[] {
    return Array.from({ length: count }, (_, index) => this.createInsert(index, fields))
  }

  /** Writes the records in batches, and asserts that all of them are counted. */
  async write(records: readonly RecordWrite[]): Promise<void> {
    for (let start = 0; start < records.length; start += MAX_WRITE_RECORDS) {
      const batch = records.slice(start, start + MAX_WRITE_RECORDS).sort((a, b) => (a.key < b.key ? -1 : 1))
      assertCount(await this.backend.write(batch), batch.length)
    }
  }

  /** Asserts that another process, which reads the keys of `requested`, receives exactly the `expected` records. */
  async assertStored(expected: readonly RecordWrite[], requested = expected): Promise<void> {
    const keys = requested.map(({ key }) => key)
    for (const withTime of [false, true]) {
      const { records } = await this.peer.read(keys, withTime)
      assertRecords('read()', sortByKey(records), sortByKey(expected))
    }
  }

  /** Asserts which of the case's records a scan returns. */
  async assertScanned(expected: readonly RecordWrite[], fromKey = this.prefix, limit = expected.length): Promise<void> {
    const records = (await this.peer.scan(fromKey, this.nowMs, limit)).filter(({ key }) => key.startsWith(this.prefix))
    assertRecords('scan()', records, sortByKey(expected))
  }
}

/** Returns a version that needs all 48 bits. */
export function createVersion(): number {
  return randomInt(2 ** 47, 2 ** 48)
}

/** Returns the write that follows `previous`. */
export function createUpdate(previous: RecordWrite, fields?: Partial<RecordWrite>): RecordWrite {
  return { ...previous, ...createContent(), expectedVersion: previous.version, ...fields }
}

export function assertCount(actual: number, expected: number): void {
  assert.equal(actual, expected, `write() must resolve to ${expected}, the number of matching records, not the ${typeof actual} ${actual}`)
}

export async function readTimeMs(backend: RecordBackend): Promise<number> {
  const { nowMs } = await backend.read([randomUUID()], true)
  assert.ok(typeof nowMs === 'number' && nowMs > 0, 'read() must return the time as the number nowMs, even if no record exists')
  return nowMs
}

function createContent(): Pick<RecordWrite, 'version' | 'value'> {
  return { version: createVersion(), value: randomUUID() }
}

function sortByKey<T extends { readonly key: string }>(records: readonly T[]): T[] {
  return [...records].sort((a, b) => Buffer.compare(Buffer.from(a.key), Buffer.from(b.key)))
}

/** Reports only the first difference, because a diff could have megabytes. */
function assertRecords(method: string, actual: readonly StoredRecord[], expected: readonly RecordWrite[]): void {
  assert.equal(actual.length, expected.length, `${method} returned ${actual.length} records instead of ${expected.length}`)
  for (const [index, record] of expected.entries()) {
    for (const field of ['key', 'version', 'value'] as const)
      assert.ok(actual[index]?.[field] === record[field], `${method} returned the wrong ${field} for "${record.key.slice(0, 80)}"`)
  }
}
