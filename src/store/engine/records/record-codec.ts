/** Format 1 of a record's value: a line of JSON, whose unknown members are ignored, followed by the lock's document. */

import { randomInt } from 'node:crypto'
import { StoreFailure } from '../../store.js'
import { joinDocument, splitDocument } from '../documents/state-codec.js'
import type { Row, RowWrite } from '../optimistic/row-storage.js'
import type { RecordWrite, StoredRecord } from './backend.js'

const FORMAT = 1
/** Databases do not say which writes of a batch matched, and a reply can be lost. The versions of this many writes tell afterwards. */
const HISTORY_LENGTH = 16
/** How long an unused record is kept for its last token. */
export const RETENTION_MS = 3_600_000
/** A transaction may stay open long after the release, and only the record says to check for it. */
export const GUARDED_RETENTION_MS = 30 * 24 * RETENTION_MS
const EXPIRY_STEP_MS = 600_000

interface Header {
  readonly v: number
  readonly writes: readonly number[]
  readonly heldUntil: number
}

export interface RecordRow extends Row {
  readonly history: readonly number[]
  readonly heldUntilMs: number
  readonly reservedUntilMs?: number
  readonly failure?: StoreFailure
}

const MISSING_ROW: RecordRow = { version: 0, document: undefined, history: [], heldUntilMs: 0 }

export const createVersion = (): number => randomInt(1, 2 ** 48)
export const toExpiryMs = (timeMs: number): number => Math.ceil(timeMs / EXPIRY_STEP_MS) * EXPIRY_STEP_MS

/** Returns the record to write, and the row that it decodes to. */
export function encodeRecord(write: RowWrite, nowMs: number): { record: RecordWrite; row: RecordRow } {
  const { key, base, document } = write
  const version = createVersion()
  const history = [version, ...(base.history ?? [])].slice(0, HISTORY_LENGTH)
  const heldUntilMs = write.isInUse ? Math.ceil(write.expiresAtMs) : 0
  const header: Header = { v: FORMAT, writes: history, heldUntil: heldUntilMs }
  const expiresAtMs = toExpiryMs(Math.max(write.expiresAtMs, nowMs) + (write.mayBeGuarded ? GUARDED_RETENTION_MS : RETENTION_MS))
  const value = `${JSON.stringify(header)}\n${joinDocument(document)}`
  const record = { key, version, value, expectedVersion: base.version, heldUntilMs, expiresAtMs }
  return { record, row: { version, document, history, heldUntilMs } }
}

export function decodeRecord(record: StoredRecord | undefined): RecordRow {
  if (record === undefined) return MISSING_ROW
  try {
    const { version, value, reservedUntilMs } = record
    const start = value.indexOf('\n') + 1
    const { v, writes: history, heldUntil: heldUntilMs } = JSON.parse(value.slice(0, start)) as Header
    if (v === FORMAT) return { version, document: splitDocument(value.slice(start)), history, heldUntilMs, reservedUntilMs }
  } catch {
    // Reported below.
  }
  const reason = `the record "${record.key}" belongs to another application or a newer halocksmith. Use another prefix, or update halocksmith`
  return { ...MISSING_ROW, failure: new StoreFailure('conflict', reason) }
}

/** Whether the write that produced `written` has been executed. Undefined if too many writes have followed, or the record was deleted. */
export function wasWritten({ history: [version, previous] }: RecordRow, { history = [] }: Row): boolean | undefined {
  if (history.includes(version as number)) return true
  // The write's absence proves something only if the history reaches back to its base or, for an insert, to the record's creation.
  const coversWrite = previous === undefined ? history.length < HISTORY_LENGTH : history.includes(previous)
  return coversWrite ? false : undefined
}
