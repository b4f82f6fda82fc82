import { expect, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

const redis = useRedis()
const spawnWorker = useWorkers()

test('a garbage-collected locksmith closes its connection once it is idle', async () => {
  const worker = spawnWorker('reloading.cjs', {}, { execArgv: ['--expose-gc'], env: { REDIS_URL: redis.url } })
  await worker.next('dropped')
  // Still connected: the operator, and the locksmiths whose lock, lock definition or claim is still referenced.
  const countConnections = async () => (await redis.clientList()).length
  await until(async () => (await countConnections()) <= 4, { description: `4 connections are left`, timeoutMs: 20_000 })
  worker.send('continue' as never)
  expect(await worker.next('continued')).toMatchObject({ outcomes: [{ released: true }, { released: true }] })
  // The finalizer rechecks periodically.
  await until(async () => (await countConnections()) <= 2, {
    description: 'only the operator and the lock definition are left',
    timeoutMs: 20_000,
  })
})
