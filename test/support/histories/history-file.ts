import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { HistoryWriter } from '../processes/workers/history-writer.mjs'
import type { HistoryEvent } from './history.js'

/** The fields of a record of kind `K`, without the kind and the timestamp. */
type FieldsOf<K> = HistoryEvent extends infer E
  ? E extends { kind: infer Kind }
    ? K extends Kind
      ? Omit<E, 'kind' | 'atNs'>
      : never
    : never
  : never

/** The log to which all processes of a run append their operations, and the test process its injected faults. Long runs rotate it. */
export class HistoryFile {
  readonly #dir = mkdtempSync(join(tmpdir(), 'halocksmith-history-'))
  readonly #writer: HistoryWriter
  #rotations = 0

  constructor() {
    this.#writer = new HistoryWriter(this.path)
  }

  /** The current file, which several processes append to. */
  get path(): string {
    return this.#getPath(this.#rotations)
  }

  record<K extends HistoryEvent['kind']>(kind: K, fields: FieldsOf<K>): void {
    this.#writer.record(kind, fields)
  }

  /**
   * Starts a new file and deletes all older ones except the previous file. Returns the path of the previous file, which is complete once
   * every process has switched.
   */
  rotate(): string {
    const previous = this.path
    rmSync(this.#getPath(this.#rotations - 1), { force: true })
    this.#rotations++
    this.#writer.switchTo(this.path)
    return previous
  }

  /** Removes the files, unless `keep` is set for later inspection. */
  close(keep: boolean): void {
    this.#writer.close()
    if (!keep) rmSync(this.#dir, { recursive: true, force: true })
  }

  #getPath(index: number): string {
    return join(this.#dir, `${index}.jsonl`)
  }
}
