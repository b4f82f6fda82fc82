// @ts-check
/** Acquires and releases many locks in one process. */

/** The number of concurrent requests. */
const BATCH_SIZE = 500

/**
 * @param {import('../contenders/index.mjs').Locker} locker
 * @param {string} prefix
 * @param {number} locks
 * @param {number} ttlMs
 * @returns {Promise<import('../contenders/index.mjs').LockHandle[]>}
 */
export async function acquireMany(locker, prefix, locks, ttlMs) {
  /** @type {import('../contenders/index.mjs').LockHandle[]} */
  const held = []
  while (held.length < locks) {
    const batch = Math.min(BATCH_SIZE, locks - held.length)
    const names = Array.from({ length: batch }, (_, i) => getLockName(prefix, held.length + i))
    held.push(...(await Promise.all(names.map((name) => locker.acquire(name, { ttlMs })))))
  }
  return held
}

/** @param {readonly import('../contenders/index.mjs').LockHandle[]} held */
export async function releaseMany(held) {
  for (let from = 0; from < held.length; from += BATCH_SIZE) {
    await Promise.all(held.slice(from, from + BATCH_SIZE).map((lock) => lock.release()))
  }
}

/**
 * Pads the index, so that all names have the same length and use the same amount of memory.
 *
 * @param {string} prefix
 * @param {number} index
 */
export function getLockName(prefix, index) {
  return `${prefix}:${String(index).padStart(6, '0')}`
}
