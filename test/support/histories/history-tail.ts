import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import type { HoldRecord } from './history.js'

const NS_SUFFIX = /Ns$/

/** Reads a history file while other processes append to it. */
export class HistoryTail {
  /** All records read so far. */
  readonly records: HoldRecord[] = []
  readonly #file: number
  #offset = 0

  constructor(path: string) {
    this.#file = openSync(path, 'r')
  }

  /** Returns the records appended since the last call. */
  read(): HoldRecord[] {
    const bytes = Buffer.alloc(fstatSync(this.#file).size - this.#offset)
    readSync(this.#file, bytes, 0, bytes.length, this.#offset)
    // Consume complete lines only.
    const length = bytes.lastIndexOf('\n') + 1
    this.#offset += length
    const lines = bytes.toString('utf8', 0, length).split('\n').slice(0, -1)
    const records = lines.map((line): HoldRecord => JSON.parse(line, (key, value) => (NS_SUFFIX.test(key) ? BigInt(value) : value)))
    this.records.push(...records)
    return records
  }

  close(): void {
    closeSync(this.#file)
  }
}
