// Deletes all data on the server at REDIS_URL, and kills its connections.

import { after, test } from 'node:test'
import { createClient } from '@redis/client'
import { toRedisClient } from 'halocksmith/clients'
import { clientConformance } from 'halocksmith/testing'

async function connect() {
  const client = createClient({ url: process.env.REDIS_URL })
  client.on('error', () => {}) // The suite kills connections on purpose.
  return client.connect()
}

const control = await connect()
after(() => control.destroy())

const harness = {
  async make() {
    const client = await connect()
    // Replace toRedisClient() with your adapter.
    return { client: toRedisClient(client), dispose: async () => client.destroy() }
  },
  command: (...args) => control.sendCommand(args),
}

for (const { name, skip, run } of clientConformance(harness, 'publish')) test(name, { skip }, run)
