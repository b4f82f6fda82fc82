// @ts-check
/** redlock 5 beta. It polls every 200 to 300 ms, ten times, and then fails. */
import Redis from 'ioredis'
import Redlock from 'redlock'

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const client = new Redis(url)
  const redlock = new Redlock([client])
  // Without a listener, a busy lock would end the process.
  redlock.on('error', () => {})
  return { acquire: (name, { ttlMs = 30_000 } = {}) => redlock.acquire([name], ttlMs), close: async () => client.disconnect() }
}
