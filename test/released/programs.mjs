// @ts-check
/** Records the Redis data and the serialized locks of typical programs. Ids and times differ between runs. */

import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { readKeys } from './operations.mjs'

/** @typedef {import('../../scripts/servers/bare-redis.mjs').BareRedis} BareRedis */
/** @typedef {import('./operations.mjs').Keys} Keys */
/** @typedef {{ redis: BareRedis, port: number }} Server */
/** @typedef {Record<string, any>} Package the exports of a version */

/**
 * @typedef {object} Programs
 * @property {Keys} keys
 * @property {string[]} serialized
 * @property {{ held: any[], pending: any[] }} query
 * @property {string[]} channels
 * @property {number} atMs the server's time
 */

/** The lock that one locksmith holds and the other waits for. */
const NAME = 'a {name}, 100 %'

/**
 * @param {Package} version
 * @param {Server} server must be empty
 * @returns {Promise<Programs>}
 */
export async function recordLocks({ createLocksmith }, { redis, port }) {
  const [holder, other] = ['holder', 'waiter'].map((name) => createLocksmith({ nodes: [port], name }))
  const abort = new AbortController()
  try {
    const locks = [
      await holder.acquire(NAME, { ttlMs: 60_000, maxHoldMs: 600_000, minHoldMs: 1_000, metadata: { job: '7' } }),
      await holder.readWriteLock('book').read.acquire(),
      await holder.semaphore('permits', 3).acquire({ permits: 2, autoExtend: false }),
      await holder.acquire(['x', 'y']),
    ]
    const waiting = other.acquire(NAME, { priority: 2, signal: abort.signal, metadata: { job: '8' } })
    waiting.catch(() => {})
    while ((await other.query({ name: NAME })).pending.length === 0) await delay(5)
    const serialized = locks.map((lock) => lock.serialize())
    for (;;) {
      const [seconds = '', us = ''] = /** @type {string[]} */ (await redis.command('TIME'))
      const keys = await readKeys(redis)
      // The holder would add local information to the server's.
      const { held, pending } = await other.query()
      // A serialized lock may be written once more.
      if (!isDeepStrictEqual(keys, await readKeys(redis))) continue
      // A waiter may subscribe only after its first request, and then update its record.
      const channels = /** @type {string[]} */ (await redis.command('PUBSUB', 'CHANNELS', '*inbox:*')).sort()
      if (channels.length < 2 || !JSON.stringify(keys).includes(' p [')) continue
      return {
        serialized,
        query: { held: held.sort((/** @type {any} */ a, /** @type {any} */ b) => a.fencingToken - b.fencingToken), pending },
        channels,
        keys,
        atMs: Number(seconds) * 1_000 + Math.floor(Number(us) / 1_000),
      }
    }
  } finally {
    abort.abort()
    await Promise.all([holder.close(), other.close()])
  }
}

/**
 * Records the keys of a lock from the v2 API, and of one with `protocol: 'setnx'`.
 *
 * @param {Package} version
 * @param {Server} server must be empty
 * @returns {Promise<{ api: Keys, protocol: Keys }>}
 */
export async function recordV2Locks({ default: halocksmith, createLocksmith }, { redis, port }) {
  const lock = halocksmith({ nodes: [port], prefix: 'locks:' })
  await lock('job')
  const api = await readKeys(redis)
  await lock.close()
  await redis.command('FLUSHALL')
  const locksmith = createLocksmith({ nodes: [port], prefix: 'locks:', protocol: 'setnx' })
  await locksmith.acquire('job', { ttlMs: 35_000 })
  const protocol = await readKeys(redis)
  await locksmith.close()
  return { api, protocol }
}

/**
 * Records the voter key of each server in a quorum after the first lock.
 *
 * @param {Package} version
 * @param {readonly Server[]} servers must be empty
 * @returns {Promise<Keys[]>}
 */
export async function recordVoters({ createLocksmith }, servers) {
  const locksmith = createLocksmith({ nodes: servers.map(({ port }) => port) })
  await (await locksmith.acquire('k')).release()
  await locksmith.close()
  return Promise.all(
    servers.map(async ({ redis }) => Object.fromEntries(Object.entries(await readKeys(redis)).filter(([key]) => /voter$/.test(key)))),
  )
}

/**
 * Records the channel that locksmiths subscribe to while they promote a replica.
 *
 * @param {Package} version
 * @param {import('../support/servers/redis-replicas.mjs').ReplicaSet} set its primary is killed
 * @returns {Promise<string>}
 */
export async function recordPromoterChannel({ createLocksmith }, set) {
  const locksmith = createLocksmith({ nodes: set.addresses, failover: 'promote', failoverAfterMs: 1_000 })
  await (await locksmith.acquire('k')).release()
  const [primary, replica] = set.nodes
  await primary?.kill()
  const acquiring = locksmith.acquire('k')
  for (;;) {
    const channels = /** @type {string[]} */ (await replica?.command('PUBSUB', 'CHANNELS', '*'))
    const [channel] = channels.filter((name) => !/:(inbox|grace):/.test(name))
    if (channel === undefined) continue
    await acquiring
    await locksmith.close()
    return channel
  }
}
