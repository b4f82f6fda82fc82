// @ts-check
/** redlock 5 beta. Retries ten times, 200 to 300 ms apart, and then fails. */
import Redis from 'ioredis'
import Redlock from 'redlock'

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const client = new Redis(url)
  const redlock = new Redlock([client])
  // Without an 'error' listener, a busy lock would crash the process.
  redlock.on('error', () => {})
  return { acquire: (name, { ttlMs = 30_000 } = {}) => redlock.acquire([name], ttlMs), close: async () => client.disconnect() }
}
