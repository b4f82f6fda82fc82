// @ts-check
/** @verrou/core with its Redis store. Polls every 250 ms without a limit. Its 30 s leases are not renewed. */
import { setTimeout as delay } from 'node:timers/promises'
import { Verrou } from '@verrou/core'
import { redisStore } from '@verrou/core/drivers/redis'
import Redis from 'ioredis'

/** Longer than the polling interval. */
const CANCEL_WINDOW_MS = 300

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const connection = new Redis(url)
  let isCanceling = false
  const factory = () => {
    const store = redisStore({ connection }).factory()
    const { save } = store
    store.save = async (/** @type {unknown[]} */ ...args) => {
      if (isCanceling) throw new Error('canceled')
      return save.apply(store, args)
    }
    return store
  }
  const verrou = new Verrou({ default: 'redis', stores: { redis: { driver: { factory } } } })
  return {
    async acquire(name, { ttlMs } = {}) {
      const lock = verrou.createLock(name, ...(ttlMs === undefined ? [] : [ttlMs]))
      if (!(await lock.acquire())) throw new Error(`${name} is busy`)
      return lock
    },
    // Waiters poll in lockstep and only one succeeds per interval, so draining the queue could take minutes.
    async cancelWaiters() {
      isCanceling = true
      await delay(CANCEL_WINDOW_MS)
      isCanceling = false
    },
    async close() {
      connection.disconnect()
    },
  }
}
