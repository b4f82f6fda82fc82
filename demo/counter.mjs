// @ts-check
/** The shared resource: a counter in a file, and a journal of its increments. This module does no locking. */
import { appendFile, open, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

/** Enough for any value that the demo reaches. */
const DIGITS = 8

/**
 * @typedef {object} Entry one increment, as recorded by its worker
 * @property {number} worker
 * @property {number} value the value after the increment
 * @property {number} token the fencing token that the worker held
 */

export class Counter {
  #valuePath
  #journalPath

  /** @param {string} dir */
  constructor(dir) {
    this.#valuePath = join(dir, 'counter')
    this.#journalPath = join(dir, 'journal')
  }

  async reset() {
    await writeFile(this.#valuePath, '0'.padStart(DIGITS, '0'))
    await writeFile(this.#journalPath, '')
  }

  /** @returns {Promise<number>} */
  async read() {
    return Number(await readFile(this.#valuePath, 'utf8'))
  }

  /**
   * Writes a fixed-width value in a single call, so that a reader in another process never sees a partial write. Updates that are lost
   * without a lock are therefore lost only to interleaving.
   *
   * @param {number} value
   */
  async write(value) {
    const file = await open(this.#valuePath, 'r+')
    try {
      await file.write(String(value).padStart(DIGITS, '0'), 0)
    } finally {
      await file.close()
    }
  }

  /** @param {Entry} entry */
  async appendEntry({ worker, value, token }) {
    await appendFile(this.#journalPath, `${worker} ${value} ${token}\n`)
  }

  /** @returns {Promise<Entry[]>} in write order */
  async entries() {
    const lines = (await readFile(this.#journalPath, 'utf8')).split('\n').filter((line) => line !== '')
    return lines.map((line) => {
      const [worker = Number.NaN, value = Number.NaN, token = Number.NaN] = line.split(' ').map(Number)
      return { worker, value, token }
    })
  }
}
