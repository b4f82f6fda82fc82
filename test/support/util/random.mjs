// @ts-check
/** A seeded random number generator: the same seed gives the same numbers, in the tests and in their child processes. */

/**
 * Parses a seed, or returns a random one if none is given.
 *
 * @param {string} [text]
 * @throws Error if the string is not a non-negative integer
 */
export function parseSeed(text = `${Math.floor(Math.random() * 2 ** 32)}`) {
  if (!/^\d+$/.test(text)) throw new Error(`the seed must be a non-negative integer, got ${text}`)
  return Number(text)
}

export class Random {
  #state

  /** @param {number} seed an integer */
  constructor(seed) {
    this.#state = seed >>> 0
  }

  /** Returns a number in [0, 1), using the mulberry32 algorithm. */
  next() {
    this.#state = (this.#state + 0x6d2b79f5) >>> 0
    let mixed = Math.imul(this.#state ^ (this.#state >>> 15), this.#state | 1)
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61)
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32
  }

  /**
   * Returns an integer in an inclusive range.
   *
   * @param {readonly [min: number, max: number]} range
   */
  intInRange([min, max]) {
    return min + Math.floor(this.next() * (max - min + 1))
  }

  /**
   * @template T
   * @param {readonly T[]} items must not be empty
   * @returns {T}
   */
  pick(items) {
    return /** @type {T} */ (items[Math.floor(this.next() * items.length)])
  }

  /**
   * @template T
   * @param {readonly T[]} items
   * @returns {T[]} a shuffled copy
   */
  shuffle(items) {
    const remaining = [...items]
    const shuffled = []
    while (remaining.length > 0) shuffled.push(...remaining.splice(Math.floor(this.next() * remaining.length), 1))
    return shuffled
  }
}
