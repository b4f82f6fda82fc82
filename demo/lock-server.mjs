// @ts-check
/** Opens the store of the demo: a SQLite file, Redis, PostgreSQL, or the memory of this process. Installs nothing. */
import { randomBytes } from 'node:crypto'
import { isBuiltin } from 'node:module'
import { join } from 'node:path'
import { createLocksmith } from 'halocksmith'
import { MemoryStore } from 'halocksmith/memory'
import { findRedisServer } from '../scripts/find-redis.mjs'
import { findPostgres, NO_POSTGRES, Postgres } from '../scripts/postgres-server.mjs'
import { startRedis } from '../scripts/redis-server.mjs'
import { LOCK } from './work.mjs'

/** Short, so that the wait for the lease of a killed worker can be watched without getting bored. */
const LEASE_MS = 2_000
/** What is usual: nobody waits for it where a lock ends with its process. */
const LONG_LEASE_MS = 30_000
const CLEANUP_TIMEOUT_MS = 10_000

/**
 * @typedef {object} LockServer
 * @property {boolean} processes whether the workers can be processes
 * @property {boolean} seesDeath whether the lock of a killed process is free at once, and not when its lease ends
 * @property {number} leaseMs
 * @property {string} what which it is, and why, for people
 * @property {import('halocksmith').LocksmithOptions} options with which a locksmith uses it
 */

const ON_A_SERVER = { processes: true, seesDeath: false, leaseMs: LEASE_MS }

/**
 * @param {import('./settings.mjs').Settings} settings
 * @param {string} folder for what the demo writes; it is removed at the end
 * @param {import('./story.mjs').Undo} undo
 * @returns {Promise<LockServer>}
 * @throws Error when the server is not installed, does not start, or cannot be reached
 */
export async function openLockServer({ store, url }, folder, undo) {
  if (store === 'memory') return inMemory()
  if (store === 'file') return inFile(folder)
  if (store === 'redis') return url === undefined ? installedRedis(undo) : givenRedis(url, undo)
  return url === undefined ? installedPostgres(undo) : givenPostgres(url, undo)
}

/**
 * @param {import('./story.mjs').Undo} undo
 * @returns {Promise<LockServer>}
 */
async function installedRedis(undo) {
  const found = await findRedisServer()
  if (found.path === null) throw notInstalled(found.reason, 'REDIS_URL=redis://host:6379 npm run demo -- redis')
  const { url, port } = await stopAtEnd(startRedis({ redis: found }), undo)
  return { ...ON_A_SERVER, what: `${found.version}, started here on port ${port}`, options: { url, ttlMs: LEASE_MS } }
}

/**
 * @param {import('./story.mjs').Undo} undo
 * @returns {Promise<LockServer>}
 */
async function installedPostgres(undo) {
  if (findPostgres() === undefined) throw notInstalled(NO_POSTGRES, 'DATABASE_URL=postgres://user@host/database npm run demo -- postgres')
  const server = new Postgres({ fsync: 'off' })
  await stopAtEnd(
    server.create().then(() => ({ stop: () => server.dispose() })),
    undo,
  )
  return { ...ON_A_SERVER, what: `PostgreSQL, started here on port ${server.port}`, options: { url: server.url(), ttlMs: LEASE_MS } }
}

/**
 * @param {string} reason
 * @param {string} command runs the demo on an existing server
 */
function notInstalled(reason, command) {
  return new Error(`${reason}.\nOr use a running server:\n  ${command}\nOr use no server:\n  npm run demo`)
}

/**
 * Registers the clean-up before the server has started, because the demo may be interrupted meanwhile.
 *
 * @template {{ stop(): Promise<void> }} Server
 * @param {Promise<Server>} starting
 * @param {import('./story.mjs').Undo} undo
 */
function stopAtEnd(starting, undo) {
  undo.push(async () => (await starting.catch(() => undefined))?.stop())
  return starting
}

/**
 * A Redis that others may be using: all keys get a prefix of their own, below the one that access rules for this library allow.
 *
 * @param {string} url
 * @param {import('./story.mjs').Undo} undo
 * @returns {Promise<LockServer>}
 */
async function givenRedis(url, undo) {
  const prefix = `__halocksmith:demo-${randomBytes(6).toString('hex')}:`
  const options = { url, prefix, ttlMs: LEASE_MS }
  await probe('REDIS_URL', options)
  undo.push(() => removeKeys(url, prefix))
  return { ...ON_A_SERVER, what: `the Redis at ${new URL(url).host}, because REDIS_URL is set`, options }
}

/**
 * A database that others may be using: the locks get a table of their own, which is dropped at the end.
 *
 * @param {string} url
 * @param {import('./story.mjs').Undo} undo
 * @returns {Promise<LockServer>}
 */
async function givenPostgres(url, undo) {
  if (!/^postgres(ql)?:\/\//.test(url)) throw new Error("DATABASE_URL can't be used: it must start with postgres:// or postgresql://")
  const table = `public.halocksmith_demo_${randomBytes(6).toString('hex')}`
  const options = { url, postgres: { table }, ttlMs: LEASE_MS }
  // The probe may create the table, so the clean-up also covers an interruption during it.
  const probing = probe('DATABASE_URL', options)
  undo.push(() =>
    probing.then(
      () => dropTable(url, table),
      () => {},
    ),
  )
  await probing
  return { ...ON_A_SERVER, what: 'the PostgreSQL at DATABASE_URL', options }
}

/**
 * @param {string} variable the environment variable that has the URL
 * @param {import('halocksmith').LocksmithOptions} options
 */
async function probe(variable, options) {
  /** @type {import('halocksmith').Locksmith | undefined} */
  let locksmith
  try {
    locksmith = createLocksmith(options)
    await locksmith.query({ name: LOCK })
  } catch (error) {
    throw new Error(`${variable} can't be used: ${/** @type {Error} */ (error).message}`, { cause: error })
  } finally {
    await locksmith?.close()
  }
}

/**
 * @param {string} folder
 * @returns {LockServer}
 */
function inFile(folder) {
  const what = `none, the locks are in a SQLite file (${isBuiltin('node:sqlite') ? 'node:sqlite' : '@photostructure/sqlite'})`
  const options = { url: `file:${join(folder, 'locks')}`, ttlMs: LONG_LEASE_MS }
  return { processes: true, seesDeath: true, leaseMs: LONG_LEASE_MS, what, options }
}

/** @returns {LockServer} */
function inMemory() {
  const what = 'none, the memory store does its work: you asked for that'
  return { ...ON_A_SERVER, processes: false, what, options: { store: new MemoryStore(), ttlMs: LEASE_MS } }
}

/**
 * What is left in Redis by then is the last token of the lock, which would stay there for an hour.
 *
 * @param {string} url
 * @param {string} prefix
 */
async function removeKeys(url, prefix) {
  const { createClient } = await import('@redis/client')
  const client = createClient({ url, socket: { reconnectStrategy: false } })
  client.on('error', () => {})
  await client.connect()
  try {
    for await (const keys of client.scanIterator({ MATCH: `${prefix}*`, COUNT: 1_000 })) {
      if (keys.length > 0) await client.unlink(keys)
    }
  } finally {
    client.destroy()
  }
}

/**
 * @param {string} url
 * @param {string} table
 */
async function dropTable(url, table) {
  const { default: pg } = await import('pg')
  const client = new pg.Client({ connectionString: url, connectionTimeoutMillis: CLEANUP_TIMEOUT_MS, query_timeout: CLEANUP_TIMEOUT_MS })
  client.on('error', () => {})
  await client.connect()
  try {
    await client.query(`DROP TABLE IF EXISTS ${table}`)
  } finally {
    await client.end()
  }
}
