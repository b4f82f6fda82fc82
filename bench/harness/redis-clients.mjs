// @ts-check
/** Connects a client of each Redis library, with its default settings. The libraries are development dependencies of the project. */
import { once } from 'node:events'
import { createRequire } from 'node:module'

/** @typedef {(module: any, address: { host: string, port: number }) => Promise<object>} Connect */

const require = createRequire(import.meta.url)

/** @param {import('node:events').EventEmitter} client */
async function whenReady(client) {
  await once(client, 'ready')
  return client
}

/** @type {Connect} */
async function connectNodeRedis({ createClient }, socket) {
  const client = createClient({ socket })
  await client.connect()
  return client
}

/** @type {Connect} */
const connectIoredis = ({ Redis }, address) => whenReady(new Redis(address))

/** @type {Connect} */
function connectGlide({ GlideClient, Logger }, address) {
  // GLIDE would print error replies between the tables.
  Logger.setLoggerConfig('off')
  return GlideClient.createClient({ addresses: [address] })
}

/** `log_level` silences haredis. @type {Connect} */
const connectLegacy = ({ createClient }, { host, port }) => whenReady(createClient(port, host, { log_level: 0 }))

/** @type {Record<string, [string, Connect]>} the package and its connect function, by library */
const LIBRARIES = {
  'redis 6': ['redis-6', connectNodeRedis],
  'redis 5': ['redis-5', connectNodeRedis],
  'redis 4': ['redis-4', connectNodeRedis],
  'ioredis 6': ['ioredis-6', connectIoredis],
  'ioredis 5': ['ioredis-5', connectIoredis],
  iovalkey: ['iovalkey', connectIoredis],
  GLIDE: ['@valkey/valkey-glide', connectGlide],
  'redis 3': ['redis-3', connectLegacy],
  'redis 2': ['redis-2', connectLegacy],
  'redis 0.7': ['redis-07', connectLegacy],
  // Its `main` field is invalid, which makes each process print a warning.
  haredis: ['haredis/index.js', connectLegacy],
}

/** haredis calls `util.isArray()`, which Node.js 23 has removed. */
export const REDIS_LIBRARIES = Object.keys(LIBRARIES).filter((library) => library !== 'haredis' || 'isArray' in require('node:util'))

/**
 * Runs in a worker process, whose exit closes the client.
 *
 * @param {string} library one of {@link REDIS_LIBRARIES}
 * @param {string} url
 */
export function connectRedisClient(library, url) {
  const [name, connect] = /** @type {[string, Connect]} */ (LIBRARIES[library])
  const { hostname, port } = new URL(url)
  return connect(require(name), { host: hostname, port: Number(port) })
}
