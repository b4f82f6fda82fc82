// @ts-check
/** The locks that are measured. A library is loaded only in the processes that measure it. */
import { versionOf } from '../../scripts/own-packages.mjs'
import { BENCH_FOLDER } from '../harness/packages.mjs'

/**
 * @typedef {object} Held
 * @property {() => Promise<unknown>} release
 * @property {number} [fencingToken] where there is one, it must grow
 */

/**
 * @typedef {object} Locker
 * @property {(name: string, options?: { ttlMs?: number }) => Promise<Held>} acquire
 * @property {(name: string) => Promise<number>} [waiting] how many waiters the store knows, where it can tell
 * @property {() => Promise<void>} [giveUp] rejects the waiting requests, where they would go on long after a round
 * @property {() => Promise<void>} close
 */

/**
 * @typedef {object} Entry
 * @property {string} title
 * @property {string} [store] default: all
 * @property {string} module a file in this folder, without its extension
 * @property {string} [factory] its export that makes a {@link Locker} of a URL; default `connect`
 * @property {readonly string[]} [packages] from `bench/package.json`
 * @property {boolean} [cannotWait] it fails when the name is held, so it is measured without contention only
 */

/** @typedef {Entry & { id: string, url: string }} Contender */

const IOREDIS = { store: 'redis', packages: ['ioredis'] }
const RAW = { module: 'raw', cannotWait: true }

/** @type {Record<string, Entry>} */
const ENTRIES = {
  halocksmith: { title: 'halocksmith', module: 'halocksmith' },
  'halocksmith-ioredis': { ...IOREDIS, title: 'halocksmith, ioredis', module: 'halocksmith', factory: 'connectIoredis' },
  'proper-lockfile': { ...library('proper-lockfile'), store: 'file', title: 'proper-lockfile, 1-10 ms polling' },
  'advisory-lock': { store: 'postgres', title: '`pg_advisory_lock`, pool of 4', module: 'advisory-lock' },
  'row-lock': { store: 'postgres', title: 'row lock, pool of 4', module: 'row-lock', cannotWait: true },
  redlock: library('redlock', 'ioredis'),
  'redis-semaphore': library('redis-semaphore', 'ioredis'),
  'redlock-universal': library('redlock-universal', 'ioredis'),
  verrou: { ...library('@verrou/core', 'ioredis'), module: 'verrou' },
  'simple-redis-mutex': library('simple-redis-mutex', 'redis'),
  raw: { ...RAW, store: 'redis', title: 'raw limit, node-redis' },
  'raw-ioredis': { ...RAW, ...IOREDIS, title: 'raw limit, ioredis', factory: 'connectIoredis' },
  'raw-pipelined': { ...RAW, ...IOREDIS, title: 'raw limit, ioredis pipelined', factory: 'connectPipelined' },
}

/**
 * @param {string} name
 * @param {string[]} clients
 * @returns {Entry}
 */
function library(name, ...clients) {
  return { store: 'redis', title: name, module: name, packages: [name, ...clients] }
}

/**
 * In a worker.
 *
 * @param {Contender} contender
 * @returns {Promise<Locker>}
 */
export async function connect({ module, factory = 'connect', url }) {
  return (await import(`./${module}.mjs`))[factory](url)
}

/**
 * The contenders on a store, and the titles of those whose packages are missing.
 *
 * @param {import('../harness/stores.mjs').Store} store
 */
export async function contendersOn(store) {
  /** @type {Contender[]} */
  const contenders = []
  const missing = []
  for (const [id, entry] of Object.entries(ENTRIES)) {
    if (entry.store !== undefined && entry.store !== store.name) continue
    if (entry.packages?.some((name) => versionOf(name, BENCH_FOLDER) === undefined)) missing.push(entry.title)
    else contenders.push({ ...entry, id, url: await store.place(id) })
  }
  return { contenders, missing }
}

/** @param {import('../main.mjs').Bench} bench */
export function ours({ contenders }) {
  return /** @type {Contender} */ (contenders[0])
}

/** @param {import('../main.mjs').Bench} bench */
export function thoseThatWait({ contenders }) {
  return contenders.filter(({ cannotWait }) => !cannotWait)
}
