// @ts-check
/**
 * proper-lockfile: the lock is a directory, created atomically, whose mtime shows that the holder is alive. `connect` polls every 1 to
 * 10 ms with separate calls, because the library's own retries cannot be canceled.
 */
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { lock } from 'proper-lockfile'

/** The library's default and minimum for `stale`, the age at which a lock counts as abandoned. */
const STALE_MS = 10_000
const MIN_STALE_MS = 2_000

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const dir = url.slice('file:'.length)
  await mkdir(dir, { recursive: true })
  let generation = 0
  return {
    async acquire(name, { ttlMs = STALE_MS } = {}) {
      const file = join(dir, encodeURIComponent(name))
      // Without `onCompromised`, a lost lock crashes the process.
      const options = { realpath: false, stale: Math.max(MIN_STALE_MS, ttlMs), onCompromised: () => {} }
      for (const startGeneration = generation; ; ) {
        try {
          return { release: await lock(file, options) }
        } catch (error) {
          if (startGeneration !== generation || /** @type {NodeJS.ErrnoException} */ (error).code !== 'ELOCKED') throw error
          // Jitter, so that no process always loses the race.
          await delay(1 + 9 * Math.random())
        }
      }
    },
    async cancelWaiters() {
      generation++
    },
    async close() {
      generation++
    },
  }
}

/**
 * Waits with the library's own retries, which back off from 10 to 100 ms. The directory must exist.
 *
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connectWithRetries(url) {
  const options = { realpath: false, retries: { forever: true, minTimeout: 10, maxTimeout: 100, randomize: true } }
  return {
    acquire: async (name) => ({ release: await lock(join(url.slice('file:'.length), encodeURIComponent(name)), options) }),
    async close() {},
  }
}
