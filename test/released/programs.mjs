// @ts-check
/** What programs of a version leave in Redis, and give each other as text: with ids and times of that run. */

import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { keysOf } from './operations.mjs'

/** @typedef {import('../../scripts/bare-redis.mjs').BareRedis} BareRedis */
/** @typedef {import('./operations.mjs').Keys} Keys */
/** @typedef {{ redis: BareRedis, port: number }} Server */
/** @typedef {Record<string, any>} Package what a version exports */

/**
 * @typedef {object} Programs
 * @property {Keys} keys
 * @property {string[]} serialized
 * @property {{ held: any[], pending: any[] }} query
 * @property {string[]} channels
 * @property {number} atMs the server's time
 */

/** What is locked: by the first program, while the second waits for the first of them. */
const NAME = 'a {name}, 100 %'

/**
 * @param {Package} version
 * @param {Server} server an empty one
 * @returns {Promise<Programs>}
 */
export async function locksOf({ createLocksmith }, { redis, port }) {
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
      const keys = await keysOf(redis)
      // Whoever holds them may know more of them than the server.
      const { held, pending } = await other.query()
      // A lock that was given on may be written once more.
      if (!isDeepStrictEqual(keys, await keysOf(redis))) continue
      // Some versions subscribe when they hold a lock or wait for one already, and say then how to wake the waiter.
      const channels = /** @type {string[]} */ (await redis.command('PUBSUB', 'CHANNELS', '*')).sort()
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
 * The same with the v2 API, and with the protocol of version 2.
 *
 * @param {Package} version
 * @param {Server} server an empty one
 * @returns {Promise<{ api: Keys, protocol: Keys }>}
 */
export async function locksAsOfV2({ default: halocksmith, createLocksmith }, { redis, port }) {
  const lock = halocksmith({ nodes: [port], prefix: 'locks:' })
  await lock('job')
  const api = await keysOf(redis)
  await lock.close()
  await redis.command('FLUSHALL')
  const locksmith = createLocksmith({ nodes: [port], prefix: 'locks:', protocol: 'setnx' })
  await locksmith.acquire('job', { ttlMs: 35_000 })
  const protocol = await keysOf(redis)
  await locksmith.close()
  return { api, protocol }
}

/**
 * What each of several independent servers knows of itself after the first lock on all of them.
 *
 * @param {Package} version
 * @param {readonly Server[]} servers empty ones
 * @returns {Promise<Keys[]>}
 */
export async function votersOf({ createLocksmith }, servers) {
  const locksmith = createLocksmith({ nodes: servers.map(({ port }) => port) })
  await (await locksmith.acquire('k')).release()
  await locksmith.close()
  return Promise.all(
    servers.map(async ({ redis }) => Object.fromEntries(Object.entries(await keysOf(redis)).filter(([key]) => /voter$/.test(key)))),
  )
}

/**
 * Where those that promote a replica take their votes.
 *
 * @param {Package} version
 * @param {import('../support/servers/redis-replicas.mjs').ReplicaSet} set loses its primary
 * @returns {Promise<string>}
 */
export async function promoterChannelOf({ createLocksmith }, set) {
  const locksmith = createLocksmith({ nodes: set.addresses, failover: 'promote', failoverAfterMs: 1_000 })
  await (await locksmith.acquire('k')).release()
  const [primary, replica] = set.nodes
  await primary?.kill()
  const acquiring = locksmith.acquire('k')
  for (;;) {
    const channels = /** @type {string[]} */ (await replica?.command('PUBSUB', 'CHANNELS', '*'))
    const [channel] = channels.filter((name) => !name.includes(':inbox:'))
    if (channel === undefined) continue
    await acquiring
    await locksmith.close()
    return channel
  }
}
