// @ts-check
/** This library with its defaults: leases of 30 s, which it renews. */
import { entryPoint } from '../harness/packages.mjs'

/** @typedef {import('../../src/index.js').Locksmith} Locksmith */
/** @typedef {import('./index.mjs').Locker} Locker */

/** @type {typeof import('../../src/index.js')} */
export const { createLocksmith } = await import(entryPoint('.'))

/** @param {string} url */
export async function connect(url) {
  return locker(createLocksmith({ url }))
}

/** On the caller's ioredis client, with its defaults. @param {string} url */
export async function connectIoredis(url) {
  const { default: Redis } = await import('ioredis')
  const client = new Redis(url)
  return locker(createLocksmith({ client }), () => client.disconnect())
}

/**
 * With a new locksmith for each request, so that each has its own place in the queue, as a process has.
 *
 * @param {string} url
 * @returns {Promise<Locker>}
 */
export async function connectSessions(url) {
  const first = await connect(url)
  const all = [first]
  return {
    ...first,
    acquire(name, options) {
      const session = locker(createLocksmith({ url }))
      all.push(session)
      return session.acquire(name, options)
    },
    async close() {
      await Promise.all(all.map((one) => one.close()))
    },
  }
}

/**
 * @param {Locksmith} locksmith
 * @param {() => void} [disconnect] ends the caller's client
 * @returns {Locker}
 */
function locker(locksmith, disconnect) {
  return {
    acquire: (name, options) => locksmith.acquire(name, options),
    waiting: async (name) => (await locksmith.query({ name })).pending.length,
    async close() {
      await locksmith.close()
      disconnect?.()
    },
  }
}
