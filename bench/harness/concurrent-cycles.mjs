// @ts-check
/** Runs many uncontended acquire-release cycles concurrently, each on its own lock name. */

/** The number of lock names that each loop rotates through. */
const NAMES_PER_LOOP = 16

/**
 * @typedef {object} CycleStats
 * @property {number} cycles
 * @property {number} elapsedMs
 * @property {number} clientCpuMs
 * @property {Float64Array} durationsMs
 */

/**
 * Runs in a worker process.
 *
 * @param {import('../contenders/index.mjs').Locker} locker
 * @param {string} prefix of the lock names
 * @param {number} inFlight
 * @param {number} durationMs
 * @returns {Promise<CycleStats>}
 */
export async function runConcurrentCycles(locker, prefix, inFlight, durationMs) {
  /** @type {number[]} */
  const durationsMs = []
  const cpuBefore = process.cpuUsage()
  const startedMs = performance.now()
  const endMs = startedMs + durationMs
  const runLoop = async (/** @type {number} */ index) => {
    let requestedAtMs = performance.now()
    for (let count = 0; requestedAtMs < endMs; count++) {
      const held = await locker.acquire(`${prefix}-${index}-${count % NAMES_PER_LOOP}`)
      await held.release()
      const nowMs = performance.now()
      durationsMs.push(nowMs - requestedAtMs)
      requestedAtMs = nowMs
    }
  }
  await Promise.all(Array.from({ length: inFlight }, (_, index) => runLoop(index)))
  const elapsedMs = performance.now() - startedMs
  const { user, system } = process.cpuUsage(cpuBefore)
  return { cycles: durationsMs.length, elapsedMs, clientCpuMs: (user + system) / 1_000, durationsMs: Float64Array.from(durationsMs) }
}
