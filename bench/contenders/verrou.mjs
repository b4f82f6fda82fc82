// @ts-check
/** @verrou/core with its Redis or Knex store. Polls every 250 ms without a limit. Its 30 s leases are not renewed. */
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
  return createLocker(redisStore({ connection }), async () => connection.disconnect())
}

/** @param {string} url */
export async function connectKnex(url) {
  const [{ default: knex }, { knexStore }] = await Promise.all([import('knex'), import('@verrou/core/drivers/knex')])
  const connection = knex({ client: 'mysql2', connection: url, pool: { max: 4 } })
  return createLocker(knexStore({ connection }), () => connection.destroy())
}

/**
 * @param {{ factory(): any }} driver
 * @param {() => Promise<void>} close
 * @returns {import('./index.mjs').Locker}
 */
function createLocker(driver, close) {
  let isCanceling = false
  const factory = () => {
    const store = driver.factory()
    const { save } = store
    store.save = async (/** @type {unknown[]} */ ...args) => {
      if (isCanceling) throw new Error('canceled')
      return save.apply(store, args)
    }
    return store
  }
  const verrou = new Verrou({ default: 'main', stores: { main: { driver: { factory } } } })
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
    close,
  }
}
