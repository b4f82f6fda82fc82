// @ts-check
/** Blocks a contender's event loop, and tracks the earliest time at which the library can have delivered a lock. */
import { block } from './block.mjs'

const TICK_MS = 10
/** A slow process blocks in this fraction of its timer ticks and of its holds. */
const BLOCK_PROBABILITY = 0.03
const BLOCK_MS = /** @type {const} */ ([10, 300])

export class EventLoopBlocker {
  #history
  #label
  #random
  #tickedAtNs = process.hrtime.bigint()
  #unblockedAtNs = this.#tickedAtNs
  /** @type {Map<import('../contender.js').BlockPoint, number>} */
  #scheduledMs = new Map()
  #timer = setInterval(() => {
    this.reach('timer')
    this.#tickedAtNs = process.hrtime.bigint()
  }, TICK_MS)

  /**
   * @param {import('./history-writer.mjs').HistoryWriter} history
   * @param {string} label the process
   * @param {import('../../util/random.mjs').Random} [random] makes the process slow: it also blocks briefly at random
   */
  constructor(history, label, random) {
    this.#history = history
    this.#label = label
    this.#random = random
  }

  /**
   * Blocks once, when the process next reaches `point`.
   *
   * @param {import('../contender.js').BlockPoint} point
   * @param {number} durationMs
   */
  schedule(point, durationMs) {
    this.#scheduledMs.set(point, durationMs)
  }

  /** @param {import('../contender.js').BlockPoint} point */
  reach(point) {
    const randomMs = this.#random && this.#random.next() < BLOCK_PROBABILITY ? this.#random.intInRange(BLOCK_MS) : undefined
    const durationMs = this.#scheduledMs.get(point) ?? randomMs
    if (durationMs === undefined) return
    this.#scheduledMs.delete(point)
    this.#history.record('stopped', { process: this.#label })
    block(durationMs)
    this.#history.record('continued', { process: this.#label })
    this.#unblockedAtNs = process.hrtime.bigint()
  }

  /**
   * Returns a time before the library's last check of a lock that has just been delivered. No timer runs in between. Other holders can run,
   * and block, before the code that awaits `acquire()`, but not before a callback.
   *
   * @param {import('../../histories/history.js').LockMethod} method
   */
  getEarliestDeliveryNs(method) {
    return method !== 'acquire' && this.#unblockedAtNs > this.#tickedAtNs ? this.#unblockedAtNs : this.#tickedAtNs
  }

  close() {
    clearInterval(this.#timer)
  }
}
