import { once } from 'node:events'
import { createRequire } from 'node:module'
import { expect, onTestFinished, test } from 'vitest'
import { connectNodeRedis, type RawClient } from '../../../support/clients/libraries.js'
import { getRejection, useLocksmiths } from '../../../support/locksmiths.js'
import { useRedis } from '../../../support/servers/redis.js'

/** The client's options and state can mislead: they may name another server, and its connection may end while ours is healthy. */

const [redis, otherRedis] = [useRedis(), useRedis()]
const makeLocksmith = useLocksmiths(redis)
const require = createRequire(import.meta.url)

async function connect(module: string, options: object): Promise<RawClient> {
  const client = await connectNodeRedis(module, options)
  onTestFinished(() => client.disconnect())
  return client
}

test.each(['redis-5', 'redis-6'])('%s: locks on the server of its URL after a duplicate has overwritten its address', async (module) => {
  const client = await connect(module, { url: redis.url })
  client.duplicate({ url: otherRedis.url })
  await makeLocksmith({ client }).acquire('job')
  expect(await makeLocksmith().tryAcquire('job')).toBeNull()
})

test.each(['redis-4', 'redis-5', 'redis-6'])('%s: locks nowhere if its options name another server', async (module) => {
  const client = await connect(module, { socket: { host: redis.host, port: redis.port } })
  client.duplicate({ url: otherRedis.url })
  const error = await getRejection(makeLocksmith({ client }).tryAcquire('job'))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('another server than its options name') })
  expect(await otherRedis.keys()).toEqual([])
})

test('a holder keeps its lock when the server closes the idle connection of a client that does not reconnect', async () => {
  const nodeRedis = await connectNodeRedis('redis-5', { socket: { host: redis.host, port: redis.port, reconnectStrategy: false } })
  const ioredis = new (require('ioredis-5').Redis)({ host: redis.host, port: redis.port, retryStrategy: null })
  const cases = [
    { client: nodeRedis, id: await nodeRedis.clientId(), event: 'error' },
    { client: ioredis, id: await ioredis.client('ID'), event: 'end' },
  ]
  for (const { client, id, event } of cases) {
    const lock = await makeLocksmith({ client }).acquire('job')
    await Promise.all([once(client, event), redis.command('CLIENT', 'KILL', 'ID', id)])
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
  }
})
