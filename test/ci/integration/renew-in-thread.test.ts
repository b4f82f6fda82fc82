import { execFile } from 'node:child_process'
import { resolve } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { tempFolder } from '../../support/file/sqlite.js'
import { type LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** What `renewInThread` does for a process whose event loop is blocked for longer than its lease lasts. */

const redis = useRedis()
const postgres = usePostgres()
useWorkers('file')

const ACTIVE = "SELECT pid FROM pg_stat_activity WHERE application_name = 'halocksmith'"
const places = {
  Redis: { url: () => redis.url, connections: async () => (await redis.clientList()).length },
  PostgreSQL: { url: () => postgres.server.url(), connections: async () => (await postgres.run(ACTIVE)).length },
}

const spawn = (url: string, options = {}): Promise<LockWorker> => spawnLockWorker({ locksmith: { url, ttlMs: 3_000, ...options } })

test.each(['Redis', 'PostgreSQL'] as const)('a blocked event loop keeps its lock on %s', async (place) => {
  if (place === 'PostgreSQL' && postgres.port === 0) return
  const { url, connections } = places[place]
  const busy = await spawn(url(), { renewInThread: true })
  await busy.acquire({ name: 'first' })
  const alone = await connections()
  await until(async () => (await connections()) > alone, { what: 'the thread is connected', timeoutMs: 30_000 })
  expect(await busy.occupy({ name: 'k', handle: 'k' }, 4_000)).toMatchObject({ state: 'held', aborted: false, held: true })
  expect(await busy.release('k')).toMatchObject({ released: true })
  await busy.process.kill()
})

test('without the option it is lost, and the message says why, and what helps', async () => {
  const busy = await spawn(redis.url)
  const { state, error } = await busy.occupy({ name: 'lost', options: { ttlMs: 500 } }, 1_500, { computes: true })
  expect(state).toBe('lost')
  expect(error?.message).toMatch(/its lease of 500 ms has ended while the event loop was blocked for \d\.\d s; .*renewInThread: true/)
})

test('the thread is found by a program that could not load the package by its name', async () => {
  // In the arguments, the package's path would be taken for that of the program.
  const env = { ...process.env, PACKAGE: resolve('dist/main.cjs'), REDIS_URL: redis.url }
  const code = `
    const locksmith = require(process.env.PACKAGE).createLocksmith({ url: process.env.REDIS_URL, renewInThread: true })
    process.on('worker', () => console.log('a thread'))
    locksmith.using('k', () => new Promise((resolve) => setTimeout(resolve, 50))).then(() => locksmith.close())`
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['-e', code], { cwd: tempFolder(), env, timeout: 30_000 })
  expect({ stdout, stderr }).toEqual({ stdout: 'a thread\n', stderr: '' })
})
