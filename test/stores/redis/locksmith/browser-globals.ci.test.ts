import { expect, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'

const redis = useRedis()
const spawnWorker = useWorkers()

test('locks work with browser globals installed, and do not keep the process alive', async () => {
  const worker = spawnWorker('browser.cjs', {}, { env: { REDIS_URL: redis.url } })
  const { outcomes } = await worker.next('done', 30_000)
  const expected = { held: true, aborted: 'AbortError' }
  expect(outcomes).toEqual({
    'own connection': expected,
    'ioredis client': expected,
    MemoryStore: expected,
    TestStore: expected,
    lost: 'lost',
  })
  expect(await worker.exited).toEqual({ code: 0, signal: null })
  expect(worker.output).toBe('')
})
