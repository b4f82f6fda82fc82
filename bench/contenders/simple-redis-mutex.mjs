// @ts-check
/** simple-redis-mutex. Publishes each release to all processes, and also polls every 10 s. Leases are not renewed. */
import { createClient } from 'redis'
import { lock } from 'simple-redis-mutex'

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const client = createClient({ url })
  client.on('error', () => {})
  await client.connect()
  return {
    async acquire(name, { ttlMs } = {}) {
      const release = await lock(client, name, ttlMs === undefined ? {} : { timeout: ttlMs })
      return { release, fencingToken: release.fencingToken }
    },
    async close() {
      // close() emits the event on which the library closes its own connection, which would otherwise keep the process alive.
      await client.close()
    },
  }
}
