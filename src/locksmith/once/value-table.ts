/** Writes the table of value-codec.ts as JSON. Its text and binary data can be large, so they never become one string on the heap. */

import { stringifyInSlices } from './bounded-json.js'

/** A multiple of three, so that only the last slice has base64 padding. */
const SLICE_BYTES = 3 * 16_384
const CHUNK_LENGTH = 65_536

/** Binary data in the table. It is written as `["bytes", kind, base64]`. */
export class BytesEntry {
  constructor(
    readonly kind: string,
    readonly bytes: Buffer,
  ) {}
}

/** Returns the table's JSON as UTF-8. If that exceeds `maxBytes`, the result is cut off shortly after the limit. */
export function writeTable(table: readonly unknown[], maxBytes: number): Buffer {
  const chunks: Buffer[] = []
  let totalBytes = 0
  let pending = ''
  for (const piece of stringifyTable(table)) {
    pending += piece
    if (pending.length < CHUNK_LENGTH) continue

    const chunk = Buffer.from(pending)
    pending = ''
    chunks.push(chunk)
    totalBytes += chunk.length
    if (totalBytes > maxBytes) break
  }
  return Buffer.concat([...chunks, Buffer.from(pending)])
}

function* stringifyTable(table: readonly unknown[]): Generator<string> {
  yield '['
  for (const [index, entry] of table.entries()) {
    if (index > 0) yield ','
    if (entry instanceof BytesEntry) {
      yield* stringifyBytes(entry)
    } else if (typeof entry === 'string') {
      yield* stringifyInSlices(entry)
    } else {
      yield JSON.stringify(entry)
    }
  }
  yield ']'
}

function* stringifyBytes({ kind, bytes }: BytesEntry): Generator<string> {
  yield `["bytes",${JSON.stringify(kind)},"`
  for (let start = 0; start < bytes.length; start += SLICE_BYTES) yield bytes.toString('base64', start, start + SLICE_BYTES)
  yield '"]'
}
