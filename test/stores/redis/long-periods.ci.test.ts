import { expect, onTestFinished, test } from 'vitest'
import { fence } from '../../../src/fence/index.js'
import { connectNodeRedis } from '../../support/clients/libraries.js'
import { useMachineClocks } from '../../support/processes/machine-clocks.js'
import { useRedis } from '../../support/servers/redis.js'
import { DAY_MS, HOUR_MS, testLongPeriods } from '../../support/store/long-period-suite.js'
import { acquireOperation, createScriptRunner, STATE_KEY } from '../../support/store/scripts.js'

const serverClocks = useMachineClocks()
const redis = useRedis({ env: serverClocks.env })

testLongPeriods({
  getUrl: () => redis.url,
  serverClocks,
  isStored: async (name) => (await redis.command('KEYS', `*{${name}}*`)).length > 0,
})

// Exclusive claims take the fast path.
test.each(['x', 'c'] as const)('a queue of mode %s lasts while its waiters poll, and expires an hour after they stop', async (mode) => {
  const run = createScriptRunner(redis)
  const countQueueKeys = () => redis.command('EXISTS', `${STATE_KEY}:queue`, `${STATE_KEY}:waiters`)
  const poll = async () => {
    const replies = await run(...['a.1', 'b.1', 'c.1'].map((id) => acquireOperation(id, { mode })))
    return replies.map((reply) => `${reply}`.split(' ', 2).join(' '))
  }
  await run(acquireOperation('holder.1', { ttlMs: DAY_MS }))
  const tickets = await poll()
  for (let wall = 0; wall <= 2 * HOUR_MS; wall += 9_000) {
    serverClocks.set({ wall })
    expect(await poll()).toEqual(tickets)
  }
  expect(await countQueueKeys()).toBe(2)
  serverClocks.set({ wall: 3.1 * HOUR_MS })
  expect(await countQueueKeys()).toBe(0)
})

test.each([
  ['del', 7],
  ['set', 366],
] as const)('after %s(), a fence rejects earlier holders for %i days, and then expires', async (method, days) => {
  const client = await connectNodeRedis('redis-6', { socket: { port: redis.port, host: redis.host } })
  onTestFinished(() => client.destroy())
  await (method === 'del' ? fence(2, client).del('stock') : fence(2, client).set('stock', '2'))
  serverClocks.set({ wall: days * DAY_MS - HOUR_MS })
  expect(await fence(1, client).set('stock', '1')).toBe(false)
  serverClocks.set({ wall: days * DAY_MS + HOUR_MS })
  expect(await fence(1, client).set('stock', '1')).toBe(true)
})
