// @ts-check
/** redlock-universal on ioredis. It polls every 100 ms, three times, and then fails. */
import Redis from 'ioredis'
import { createLock, IoredisAdapter } from 'redlock-universal'

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const client = new Redis(url)
  const adapter = new IoredisAdapter(client)
  // Logging each busy lock would cost it time.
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
