import { expect, test } from 'vitest'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useWorkers } from '../../support/processes/processes.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

const redis = useRedis()
const spawnWorker = useWorkers()
const makeLocksmith = useLocksmiths(redis)

test('a held lock that was dropped is renewed no more, and the process is warned once', async () => {
  const worker = spawnWorker('forgetful.cjs', {}, { execArgv: ['--expose-gc'], env: { REDIS_URL: redis.url } })
  const { held, warnings, dropped, kept } = await worker.next('done', 30_000)
  expect(held).toEqual(['kept'])
  expect(kept).toBe('held')
  expect(dropped.sort()).toEqual(['forgotten/0', 'forgotten/1', 'forgotten/2', 'forgotten/x', 'forgotten/y'])
  expect(warnings).toEqual([
    {
      name: 'HalocksmithWarning',
      code: 'HALOCKSMITH_FORGOTTEN',
      message: expect.stringMatching(/^the held lock "forgotten\/." was dropped without release\(\); it is not renewed any more/),
    },
  ])
  expect(await worker.exited).toEqual({ code: 0, signal: null })
  const names = ['kept', 'forgotten/0', 'forgotten/1', 'forgotten/2', 'forgotten/x', 'forgotten/y']
  expect(await makeLocksmith().tryAcquire(names)).not.toBeNull()
})

test('a locksmith that nobody refers to closes its connection when it is idle', async () => {
  const worker = spawnWorker('reloading.cjs', {}, { execArgv: ['--expose-gc'], env: { REDIS_URL: redis.url } })
  await worker.next('dropped')
  // The operator, and those whose lock, recipe or claim somebody has.
  const count = async () => (await redis.clientList()).length
  await until(async () => (await count()) <= 4, { what: `4 connections are left`, timeoutMs: 20_000 })
  worker.send('go on' as never)
  expect(await worker.next('went on')).toMatchObject({ outcomes: [{ released: true }, { released: true }] })
  // It looks again from time to time.
  await until(async () => (await count()) <= 2, { what: 'the operator and the recipe are left', timeoutMs: 20_000 })
})
