// @ts-check
/** The lock implementations to measure. Each library is loaded only in the processes that measure it. */
import { getInstalledVersion } from '../../scripts/nested-packages.mjs'
import { BASELINE, BENCH_DIR } from '../harness/packages.mjs'

/**
 * @typedef {object} LockHandle
 * @property {() => Promise<unknown>} release
 * @property {number} [fencingToken] must increase, if the library provides one
 */

/**
 * @typedef {object} Locker
 * @property {(name: string, options?: { ttlMs?: number }) => Promise<LockHandle>} acquire
 * @property {(name: string) => Promise<number>} [countWaiters] the number of waiters in the store, if the library can report it
 * @property {() => Promise<void>} [cancelWaiters] rejects pending requests that would otherwise continue long after a round
 * @property {() => Promise<void>} close
 */

/**
 * @typedef {object} Entry
 * @property {string} title
 * @property {string} [store] default: all
 * @property {string} module a file in this directory, without its extension
 * @property {string} [factory] the module's export that creates a {@link Locker} from a URL; default: `connect`
 * @property {readonly string[]} [packages] from `bench/package.json`
 * @property {string | undefined} [packageDir] another build of halocksmith, which its processes load
 * @property {boolean} [cannotWait] `acquire` fails if the lock is held, so only uncontended workloads apply
 */

/** @typedef {Entry & { id: string, url: string }} Contender */

const IOREDIS = { store: 'redis', packages: ['ioredis'] }
const RAW = { module: 'raw', cannotWait: true }

/** @type {Record<string, Entry>} */
const ENTRIES = {
  halocksmith: { title: 'halocksmith', module: 'halocksmith' },
  'halocksmith-ioredis': { ...IOREDIS, title: 'halocksmith, ioredis', module: 'halocksmith', factory: 'connectIoredis' },
  'proper-lockfile': { ...libraryEntry('proper-lockfile'), store: 'sqlite', title: 'proper-lockfile, 1-10 ms polling' },
  'advisory-lock': { store: 'postgres', title: '`pg_advisory_lock`, pool of 4', module: 'advisory-lock' },
  'row-lock': { store: 'postgres', title: 'row lock, pool of 4', module: 'row-lock', cannotWait: true },
  'mysql-row-lock': { store: 'mysql', title: 'row lock, pool of 4', module: 'mysql', cannotWait: true },
  'get-lock': { store: 'mysql', title: '`GET_LOCK`, pool of 4', module: 'mysql', factory: 'connectGetLock' },
  'verrou-knex': { ...libraryEntry('@verrou/core', 'ioredis', 'knex'), store: 'mysql', module: 'verrou', factory: 'connectKnex' },
  'document-lock': { store: 'mongodb', title: 'document lock, 1-10 ms polling', module: 'document-lock' },
  redlock: libraryEntry('redlock', 'ioredis'),
  'redis-semaphore': libraryEntry('redis-semaphore', 'ioredis'),
  'redlock-universal': libraryEntry('redlock-universal', 'ioredis'),
  verrou: { ...libraryEntry('@verrou/core', 'ioredis'), module: 'verrou' },
  'simple-redis-mutex': libraryEntry('simple-redis-mutex', 'redis'),
  raw: { ...RAW, store: 'redis', title: 'raw commands, node-redis' },
  'raw-ioredis': { ...RAW, ...IOREDIS, title: 'raw commands, ioredis', factory: 'connectIoredis' },
  'raw-pipelined': { ...RAW, ...IOREDIS, title: 'raw commands, ioredis pipelined', factory: 'connectPipelined' },
}

/**
 * @param {string} name
 * @param {string[]} clients
 * @returns {Entry}
 */
function libraryEntry(name, ...clients) {
  return { store: 'redis', title: name, module: name, packages: [name, ...clients] }
}

/**
 * Runs in a worker process.
 *
 * @param {Contender} contender
 * @returns {Promise<Locker>}
 */
export async function connect({ module, factory = 'connect', url }) {
  return (await import(`./${module}.mjs`))[factory](url)
}

/**
 * Returns the contenders for a store, and the titles of those whose packages are not installed.
 *
 * @param {import('../harness/stores.mjs').Store} store
 */
export async function getContenders(store) {
  /** @type {Contender[]} */
  const contenders = []
  const missing = []
  for (const [id, entry] of Object.entries(ENTRIES)) {
    if (entry.store !== undefined && entry.store !== store.name) continue
    if (entry.packages?.some((name) => getInstalledVersion(name, BENCH_DIR) === undefined)) missing.push(entry.title)
    else contenders.push({ ...entry, id, url: await store.createUrl(id) })
  }
  return { contenders, missing }
}

/**
 * Returns the build in `BENCH_BASELINE` as a contender.
 *
 * @param {import('../harness/stores.mjs').Store} store
 * @returns {Promise<Contender>}
 */
export async function createBaseline(store) {
  const id = 'baseline'
  return { id, title: BASELINE.title, module: 'halocksmith', packageDir: BASELINE.dir, url: await store.createUrl(id) }
}

/** @param {import('../main.mjs').Bench} bench */
export function getHalocksmith({ contenders }) {
  return /** @type {Contender} */ (contenders[0])
}

/** @param {import('../main.mjs').Bench} bench */
export function getBlockingContenders({ contenders }) {
  return contenders.filter(({ cannotWait }) => !cannotWait)
}

let emptyStores = 0

/**
 * Returns a copy of a contender with a new id, and with a new directory or PostgreSQL database.
 *
 * @param {import('../main.mjs').Bench} bench
 * @param {Contender} contender
 * @returns {Promise<Contender>}
 */
export async function withEmptyStore({ store }, contender) {
  const id = `${contender.id}-${++emptyStores}`
  return { ...contender, id, url: await store.createUrl(id) }
}
