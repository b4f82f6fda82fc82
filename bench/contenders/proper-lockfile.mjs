// @ts-check
/**
 * proper-lockfile: a folder that one process can make, and whose date says that it lives. Here it polls every 1 to 10 ms; each attempt is a
 * call of its own, as its own retries could not be given up.
 */
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { lock } from 'proper-lockfile'

/** Its default, and the least that it takes: after that a lock counts as left behind. */
const STALE_MS = 10_000
const LEAST_STALE_MS = 2_000

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const folder = url.slice('file:'.length)
  await mkdir(folder, { recursive: true })
  let waves = 0
  return {
    async acquire(name, { ttlMs = STALE_MS } = {}) {
      const file = join(folder, encodeURIComponent(name))
      // Without a listener, a lock that is lost ends the process.
      const options = { realpath: false, stale: Math.max(LEAST_STALE_MS, ttlMs), onCompromised: () => {} }
      for (const wave = waves; ; ) {
        try {
          return { release: await lock(file, options) }
        } catch (error) {
          if (wave !== waves || /** @type {NodeJS.ErrnoException} */ (error).code !== 'ELOCKED') throw error
          // At random, so that no process is always late.
          await delay(1 + 9 * Math.random())
        }
      }
    },
    async giveUp() {
      waves++
    },
    async close() {
      waves++
    },
  }
}
