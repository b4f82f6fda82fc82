import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { createDashboard } from '../../src/dashboard/index.js'
import { openDatabase } from '../../src/store/sqlite/driver.js'
import { send, useHttpServer } from '../support/dashboard/http.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { eventually } from '../support/util/until.js'

// The dashboard on stores that have more entries than one request or one page returns.

const redis = useRedis()
const createTestLocksmith = useLocksmiths(redis)
const serve = useHttpServer()

const LOCKS = 2_500
const RESULTS = 10_000

/** Caches one result, which `copy` duplicates, and acquires the locks. */
async function fill(url: string, copy: () => Promise<unknown>): Promise<void> {
  const holder = createTestLocksmith({ url })
  await holder.once('result', { keepMs: 3_600_000 }, () => ({ some: 'result' }))
  await copy()
  const names = Array.from({ length: LOCKS }, (_, i) => `order:${i}`)
  await Promise.all(names.map((name) => holder.acquire(name, { ttlMs: 600_000, metadata: { customer: name } })))
}

async function expectAllShown(url: string): Promise<void> {
  const pageUrl = await serve(createDashboard(createTestLocksmith({ url })))
  const fetchLocks = async (query: string) => (await send(`${pageUrl}/locks.json?${query}`)).body
  await eventually(async () => expect(await fetchLocks('sort=waiting')).toMatchObject({ names: LOCKS, rows: { length: 200 } }), {
    timeoutMs: 20_000,
  })
  expect((await fetchLocks(`sort=held&search=customer%3Dorder%3A${LOCKS - 1}`)).found).toBe(1)
}

describe('counts and searches 2,500 locks among 10,000 cached results', () => {
  test('on Redis', async () => {
    const copyScript = `for _, key in ipairs(redis.call('KEYS', '*{result}*')) do
      local text = redis.call('DUMP', key)
      for i = 1, ARGV[1] do redis.call('RESTORE', (string.gsub(key, 'result', 'result' .. i)), 3600000, text) end end`
    await fill(redis.url, () => redis.command('EVAL', copyScript, 0, RESULTS))
    await expectAllShown(redis.url)
  })

  describe('on SQLite', () => {
    test('in the database file', async () => {
      const dir = createTempDir()
      await fill(`file:${dir}`, async () => {
        const db = openDatabase(join(dir, 'locks.db'))
        const numbers = `WITH RECURSIVE numbers(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM numbers WHERE i < ${RESULTS})`
        db.exec(`${numbers} INSERT INTO names SELECT name || i, state, ends_ms FROM names, numbers WHERE name LIKE '%result'`)
        db.close()
      })
      await expectAllShown(`file:${dir}`)
    })
  })

  describe('on PostgreSQL', () => {
    const postgres = usePostgres()

    test('in the lock table', async () => {
      const database = await postgres.createDatabase()
      await fill(database.url(), () =>
        database.query(`INSERT INTO halocksmith.halocksmith SELECT name || i, part, number, state, queue, ends_ms
          FROM halocksmith.halocksmith, generate_series(1, ${RESULTS}) AS i WHERE name LIKE '%result'`),
      )
      await expectAllShown(database.url())
    })
  })
})
