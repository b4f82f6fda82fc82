// @ts-check
/** Records a hold in the history, for as long as the lock reports that it is held. A well-behaved holder does nothing after that. */

const NS_PER_MS = 1_000_000
/** Replaces the unlimited lease of the SQLite store. */
const MAX_LEASE_MS = 86_400_000

export class HoldRecorder {
  #lock
  #history
  #holds
  #isHeld = true

  /**
   * @param {any} lock
   * @param {import('./history-writer.mjs').HistoryWriter} history
   * @param {import('./history-writer.mjs').HoldInfo[]} holds one entry for each of the lock's names
   */
  constructor(lock, history, holds) {
    this.#lock = lock
    this.#history = history
    this.#holds = holds
    const untilNs = this.#untilNs()
    for (const hold of holds) history.enter({ ...hold, untilNs })
    if (lock.signal.aborted) this.end()
    else lock.signal.addEventListener('abort', this.end, { once: true })
  }

  /** Records the lease's current validity, which renewals extend. */
  recordValidity() {
    if (!this.#isHeld) return
    const untilNs = this.#untilNs()
    for (const { holder, name } of this.#holds) this.#history.record('look', { holder, name, untilNs })
  }

  /** Call it before the release. Losing the lock calls it automatically. */
  end = () => {
    if (!this.#isHeld) return
    this.#isHeld = false
    this.#lock.signal.removeEventListener('abort', this.end)
    for (const hold of this.#holds) this.#history.leave(hold)
  }

  #untilNs() {
    // Read the time first: if this process is stopped between the two reads, the hold appears shorter than it was, never longer.
    const nowNs = process.hrtime.bigint()
    return nowNs + BigInt(Math.floor(Math.min(this.#lock.remainingMs, MAX_LEASE_MS) * NS_PER_MS))
  }
}
