// @ts-check
/** redlock-universal on ioredis. Retries three times, 100 ms apart, and then fails. */
import Redis from 'ioredis'
import { createLock, IoredisAdapter } from 'redlock-universal'

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const client = new Redis(url)
  const adapter = new IoredisAdapter(client)
  // Logging every failed attempt would slow the library down.
  const silent = () => {}
  const logger = { debug: silent, info: silent, warn: silent, error: silent }
  return {
    async acquire(name, { ttlMs } = {}) {
      const lock = createLock({ adapter, key: name, logger, ...(ttlMs === undefined ? {} : { ttl: ttlMs }) })
      const handle = await lock.acquire()
      return { release: () => lock.release(handle) }
    },
    close: async () => client.disconnect(),
  }
}
