// @ts-check
/** redis-semaphore. Polls every 10 ms, and renews a 10 s lease. */
import Redis from 'ioredis'
import { Mutex } from 'redis-semaphore'

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const client = new Redis(url)
  return {
    async acquire(name, { ttlMs } = {}) {
      const mutex = new Mutex(client, name, ttlMs === undefined ? {} : { lockTimeout: ttlMs })
      await mutex.acquire()
      return { release: () => mutex.release() }
    },
    close: async () => client.disconnect(),
  }
}
