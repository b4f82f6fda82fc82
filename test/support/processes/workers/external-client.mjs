// @ts-check
/** Creates an external client in a worker process from a serializable description. */
import { createRequire } from 'node:module'

const require = createRequire(import.meta.url)

/**
 * @param {import('../contender.js').ConnectionSpec} source
 * @returns {Promise<{ client: any, closeClient: () => Promise<void> }>} `client` is undefined if the built-in client is to be used
 */
export async function createExternalClient({ client: spec }) {
  if (spec === undefined) return { client: undefined, closeClient: async () => {} }
  const factory = require(spec.module)[spec.make]
  // A class instance connects automatically (ioredis), while a client from a factory function needs connect() (node-redis).
  const isClass = /^[A-Z]/.test(spec.make)
  const client = isClass ? new factory(...spec.args) : factory(...spec.args)
  // Without an error listener, a lost connection crashes the process.
  client.on('error', () => {})
  if (isClass) await new Promise((resolve) => client.once('ready', resolve))
  else await client.connect()
  return { client, closeClient: async () => void (await (isClass ? client.disconnect() : destroy(client))) }
}

/**
 * A node-redis cluster client that is destroyed while reading the slot map still connects to the nodes, which keeps the process alive.
 *
 * @param {any} client
 */
function destroy(client) {
  client.destroy()
  for (const event of ['node-ready', 'node-error']) client.on(event, () => setImmediate(() => client.destroy()))
}
