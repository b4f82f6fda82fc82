// @ts-check
/** The baseline: the two commands that every Redis lock needs. It cannot wait, renew or report a lost lock. */
import { randomUUID } from 'node:crypto'

const RELEASE = `if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end`
const TTL_MS = '30000'

/** Uses node-redis with RESP3 and no command timeout. @param {string} url */
export async function connect(url) {
  const { createClient } = await import('@redis/client')
  const client = createClient({ url, RESP: 3, disableOfflineQueue: true, commandOptions: { timeout: 0 }, maintNotifications: 'disabled' })
  client.on('error', () => {})
  await client.connect()
  return createLocker(
    (args) => client.sendCommand(args),
    () => client.destroy(),
  )
}

/** @param {string} url */
export async function connectIoredis(url, settings = {}) {
  const { default: Redis } = await import('ioredis')
  const client = new Redis(url, settings)
  return createLocker(
    (args) => client.call(...args),
    () => client.disconnect(),
  )
}

/** @param {string} url */
export function connectPipelined(url) {
  return connectIoredis(url, { enableAutoPipelining: true })
}

/**
 * @param {(args: string[]) => Promise<unknown>} send
 * @param {() => void} disconnect
 * @returns {Promise<import('./index.mjs').Locker>}
 */
async function createLocker(send, disconnect) {
  const sha = String(await send(['SCRIPT', 'LOAD', RELEASE]))
  const session = randomUUID()
  let count = 0
  return {
    async acquire(name) {
      const key = `raw:${name}`
      const value = `${session}.${++count}`
      if ((await send(['SET', key, value, 'NX', 'PX', TTL_MS])) !== 'OK') throw new Error(`${name} is busy`)
      return { release: () => send(['EVALSHA', sha, '1', key, value]) }
    },
    close: async () => disconnect(),
  }
}
