import { expect, test } from 'vitest'
import { useWorkers } from '../../support/processes/processes.js'
import { useRedis } from '../../support/servers/redis.js'

const redis = useRedis()
const spawnWorker = useWorkers()

test("with a browser's globals, locks work as ever, and keep no process alive", async () => {
  const worker = spawnWorker('browser.cjs', {}, { env: { REDIS_URL: redis.url } })
  const { outcomes } = await worker.next('done', 30_000)
  const used = { held: true, aborted: 'AbortError' }
  expect(outcomes).toEqual({ 'own connection': used, 'ioredis client': used, MemoryStore: used, TestStore: used, lost: 'lost' })
  expect(await worker.exited).toEqual({ code: 0, signal: null })
  expect(worker.output).toBe('')
})
