// @ts-check
/** Opens the demo's store: SQLite, Redis, a database server or memory. Never installs a server. */
import { randomBytes } from 'node:crypto'
import { isBuiltin } from 'node:module'
import { join } from 'node:path'
import { createLocksmith } from 'halocksmith'
import { MemoryStore } from 'halocksmith/memory'
import { findRedisServer } from '../scripts/servers/find-redis.mjs'
import { startRedis } from '../scripts/servers/redis-server.mjs'
import { DATABASES } from './servers.mjs'
import { LOCK_NAME } from './task.mjs'

/** Short, so that the user does not wait long for the killed worker's lease to expire. */
const SHORT_LEASE_MS = 2_000
/** The library's default. Used where the store releases a lock on process exit, so that no worker waits for the lease. */
const DEFAULT_LEASE_MS = 30_000

/**
 * @typedef {object} Backend
 * @property {boolean} multiProcess whether the workers can be separate processes
 * @property {boolean} detectsProcessExit whether a killed process's lock is released immediately, rather than when its lease expires
 * @property {number} leaseMs
 * @property {string} description printed for the user
 * @property {import('halocksmith').LocksmithOptions} options for `createLocksmith`
 */

const SERVER_DEFAULTS = { multiProcess: true, detectsProcessExit: false, leaseMs: SHORT_LEASE_MS }

/**
 * @param {import('./settings.mjs').Settings} settings
 * @param {string} dir a temporary directory that is removed on exit
 * @param {import('./run-demo.mjs').Cleanups} cleanups
 * @returns {Promise<Backend>}
 * @throws Error if the server is not installed, fails to start, or is unreachable
 */
export async function openBackend({ store, url }, dir, cleanups) {
  if (store === 'memory') return openMemory()
  if (store === 'file') return openSqlite(dir)
  if (store === 'redis') return url === undefined ? startLocalRedis(cleanups) : openExternalRedis(url, cleanups)
  return url === undefined ? startLocalDatabase(store, cleanups) : openExternalDatabase(DATABASES[store], url, cleanups)
}

/**
 * @param {import('./run-demo.mjs').Cleanups} cleanups
 * @returns {Promise<Backend>}
 */
async function startLocalRedis(cleanups) {
  const program = await findRedisServer()
  if (program.path === null) throw createNotInstalledError(program.reason, 'REDIS_URL=redis://host:6379 npm run demo -- redis')
  const { url, port } = await stopOnExit(startRedis({ redis: program }), cleanups)
  return {
    ...SERVER_DEFAULTS,
    description: `${program.version}, started for the demo on port ${port}`,
    options: { url, ttlMs: SHORT_LEASE_MS },
  }
}

/**
 * @param {keyof typeof DATABASES} store
 * @param {import('./run-demo.mjs').Cleanups} cleanups
 * @returns {Promise<Backend>}
 */
async function startLocalDatabase(store, cleanups) {
  const { title, schemes, notInstalled, createServer } = DATABASES[store]
  const server = createServer()
  if (server === undefined)
    throw createNotInstalledError(notInstalled, `DATABASE_URL=${schemes[0]}user@host/database npm run demo -- ${store}`)
  await stopOnExit(
    server.create().then(() => ({ stop: () => server.dispose() })),
    cleanups,
  )
  return {
    ...SERVER_DEFAULTS,
    description: `${title}, started for the demo on port ${server.port}`,
    options: { url: server.url(), ttlMs: SHORT_LEASE_MS },
  }
}

/**
 * @param {string} reason
 * @param {string} command runs the demo on an existing server
 */
function createNotInstalledError(reason, command) {
  return new Error(`${reason}.\nOr use a running server:\n  ${command}\nOr run without a server:\n  npm run demo`)
}

/**
 * Registers the cleanup before the server has started, because the demo may be interrupted during startup.
 *
 * @template {{ stop(): Promise<void> }} Server
 * @param {Promise<Server>} starting
 * @param {import('./run-demo.mjs').Cleanups} cleanups
 */
function stopOnExit(starting, cleanups) {
  cleanups.push(async () => (await starting.catch(() => undefined))?.stop())
  return starting
}

/**
 * The server may be shared, so all keys get a unique prefix. It lies under the default prefix, which ACL rules for this library allow.
 *
 * @param {string} url
 * @param {import('./run-demo.mjs').Cleanups} cleanups
 * @returns {Promise<Backend>}
 */
async function openExternalRedis(url, cleanups) {
  const prefix = `__halocksmith:demo-${randomBytes(6).toString('hex')}:`
  const options = { url, prefix, ttlMs: SHORT_LEASE_MS }
  await probe('REDIS_URL', options)
  cleanups.push(() => removeKeys(url, prefix))
  return { ...SERVER_DEFAULTS, description: `Redis at ${new URL(url).host} (from REDIS_URL)`, options }
}

/**
 * The database may be shared, so the locks get a separate table, which is dropped on exit.
 *
 * @param {import('./servers.mjs').Database} database
 * @param {string} url
 * @param {import('./run-demo.mjs').Cleanups} cleanups
 * @returns {Promise<Backend>}
 */
async function openExternalDatabase({ title, schemes, toOptions, dropTable }, url, cleanups) {
  if (!schemes.some((scheme) => url.startsWith(scheme))) throw new Error(`DATABASE_URL must start with ${schemes.join(' or ')}`)
  const table = `halocksmith_demo_${randomBytes(6).toString('hex')}`
  const options = { url, ...toOptions(table), ttlMs: SHORT_LEASE_MS }
  // The probe may create the table, so the cleanup also covers an interruption during it.
  const probing = probe('DATABASE_URL', options)
  cleanups.push(() =>
    probing.then(
      () => dropTable(url, table),
      () => {},
    ),
  )
  await probing
  return { ...SERVER_DEFAULTS, description: `${title} (from DATABASE_URL)`, options }
}

/**
 * @param {string} variable the name of the environment variable that contains the URL
 * @param {import('halocksmith').LocksmithOptions} options
 */
async function probe(variable, options) {
  /** @type {import('halocksmith').Locksmith | undefined} */
  let locksmith
  try {
    locksmith = createLocksmith(options)
    await locksmith.query({ name: LOCK_NAME })
  } catch (error) {
    throw new Error(`cannot use ${variable}: ${/** @type {Error} */ (error).message}`, { cause: error })
  } finally {
    await locksmith?.close()
  }
}

/**
 * @param {string} dir
 * @returns {Backend}
 */
function openSqlite(dir) {
  const description = `SQLite file, no server needed (${isBuiltin('node:sqlite') ? 'node:sqlite' : '@photostructure/sqlite'})`
  const options = { url: `file:${join(dir, 'locks')}`, ttlMs: DEFAULT_LEASE_MS }
  return { multiProcess: true, detectsProcessExit: true, leaseMs: DEFAULT_LEASE_MS, description, options }
}

/** @returns {Backend} */
function openMemory() {
  const description = 'in memory, no server needed'
  return { ...SERVER_DEFAULTS, multiProcess: false, description, options: { store: new MemoryStore(), ttlMs: SHORT_LEASE_MS } }
}

/**
 * Deletes the demo's keys. The lock's last fencing token would otherwise stay in Redis for an hour.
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
