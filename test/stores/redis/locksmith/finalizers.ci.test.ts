import { expect, test } from 'vitest'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

const redis = useRedis()
const spawnWorker = useWorkers()
const makeLocksmith = useLocksmiths(redis)

test('stops renewing a garbage-collected lock, aborts its signal and warns once, but keeps that of a running callback', async () => {
  const worker = spawnWorker('dropped-locks.cjs', {}, { execArgv: ['--expose-gc'], env: { REDIS_URL: redis.url } })
  const { held, warnings, dropped, kept, reason } = await worker.next('done', 30_000)
  expect(held.sort()).toEqual(['kept', 'running'])
  expect(reason).toContain('garbage-collected')
  expect(kept).toBe('held')
  expect(dropped.sort()).toEqual(['forgotten/0', 'forgotten/1', 'forgotten/2', 'forgotten/x', 'forgotten/y'])
  expect(warnings).toEqual([
    {
      name: 'HalocksmithWarning',
      code: 'HALOCKSMITH_FORGOTTEN',
      message: expect.stringMatching(/^Lock "forgotten\/." was garbage-collected without release\(\)\. It is no longer renewed/),
    },
  ])
  expect(await worker.exited).toEqual({ code: 0, signal: null })
  const names = ['kept', 'running', 'forgotten/0', 'forgotten/1', 'forgotten/2', 'forgotten/x', 'forgotten/y']
  expect(await makeLocksmith().tryAcquire(names)).not.toBeNull()
})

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
