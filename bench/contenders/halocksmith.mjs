// @ts-check
/** This library with its defaults: 30 s leases, renewed automatically. */
import { entryPoint } from '../harness/packages.mjs'

/** @typedef {import('../../src/index.js').Locksmith} Locksmith */
/** @typedef {import('./index.mjs').Locker} Locker */

/** @type {typeof import('../../src/index.js')} */
export const { createLocksmith, default: halocksmith } = await import(entryPoint('.'))

/** @param {string} url */
export async function connect(url) {
  return createLocker(createLocksmith({ url }))
}

/** Uses an external ioredis client with default options. @param {string} url */
export async function connectIoredis(url) {
  const { default: Redis } = await import('ioredis')
  const client = new Redis(url)
  return createLocker(createLocksmith({ client }), () => client.disconnect())
}

/** Each request has its own queue slot, because none is passed on within the process. @param {string} url */
export async function connectWithoutHandoff(url) {
  return createLocker(createLocksmith({ url, handOverLimit: 0 }))
}

/** Trades throughput for a shorter longest wait. @param {string} url */
export async function connectWithShortHandoff(url) {
  return createLocker(createLocksmith({ url, handOverMs: 5 }))
}

/** The v2 API, whose locks last two minutes without renewal. @param {string} url @param {{ protocol?: 'queue' }} [options] */
export async function connectV2(url, options) {
  const lock = halocksmith({ url, ...options })
  return {
    async acquire(/** @type {string} */ name) {
      const release = await lock(name)
      return { release, fencingToken: release.fencingToken }
    },
    close: () => lock.close(),
  }
}

/** The v2 API without the key of halocksmith 2. @param {string} url */
export async function connectV2Queue(url) {
  return connectV2(url, { protocol: 'queue' })
}

/**
 * @param {Locksmith} locksmith
 * @param {() => void} [disconnect] closes the external client
 * @returns {Locker}
 */
function createLocker(locksmith, disconnect) {
  return {
    acquire: (name, options) => locksmith.acquire(name, options),
    countWaiters: async (name) => (await locksmith.query({ name })).pending.length,
    async close() {
      await locksmith.close()
      disconnect?.()
    },
  }
}
