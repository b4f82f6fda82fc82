import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { createDashboard } from '../../../src/dashboard/index.js'
import { openDatabase } from '../../../src/store/file/sqlite.js'
import { send, useServing } from '../../support/dashboard/serving.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { useRedis } from '../../support/servers/redis.js'
import { eventually } from '../../support/util/until.js'

// The dashboard on stores that have more entries than one request or one page returns.

const redis = useRedis()
const make = useLocksmiths(redis)
const serve = useServing()

const LOCKS = 2_500
const RESULTS = 10_000

/** One result is kept, and `copy` makes the others of it. */
async function fill(url: string, copy: () => Promise<unknown>): Promise<void> {
  const holder = make({ url })
  await holder.once('result', { keepMs: 3_600_000 }, () => ({ some: 'result' }))
  await copy()
  const names = Array.from({ length: LOCKS }, (_, i) => `order:${i}`)
  await Promise.all(names.map((name) => holder.acquire(name, { ttlMs: 600_000, metadata: { customer: name } })))
}

async function expectAllShown(url: string): Promise<void> {
  const page = await serve(createDashboard(make({ url })))
  const look = async (query: string) => (await send(`${page}/locks.json?${query}`)).body
  await eventually(async () => expect(await look('sort=waiting')).toMatchObject({ names: LOCKS, rows: { length: 200 } }), {
    timeoutMs: 20_000,
  })
  expect((await look(`sort=held&search=customer%3Dorder%3A${LOCKS - 1}`)).found).toBe(1)
}

describe('2,500 locks among 10,000 results are counted and searched', () => {
  test('on Redis', async () => {
    const copies = `for _, key in ipairs(redis.call('KEYS', '*{result}*')) do
      local text = redis.call('DUMP', key)
      for i = 1, ARGV[1] do redis.call('RESTORE', (string.gsub(key, 'result', 'result' .. i)), 3600000, text) end end`
    await fill(redis.url, () => redis.command('EVAL', copies, 0, RESULTS))
    await expectAllShown(redis.url)
  })

  describe('in a file', () => {
    test('and there', async () => {
      const folder = tempFolder()
      await fill(`file:${folder}`, async () => {
        const db = openDatabase(join(folder, 'locks.db'))
        const numbers = `WITH RECURSIVE numbers(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM numbers WHERE i < ${RESULTS})`
        db.exec(`${numbers} INSERT INTO names SELECT name || i, state, ends_ms FROM names, numbers WHERE name LIKE '%result'`)
        db.close()
      })
      await expectAllShown(`file:${folder}`)
    })
  })

  describe('in PostgreSQL', () => {
    const postgres = usePostgres()

    test('and there', async () => {
      const database = await postgres.database()
      await fill(database.url(), () =>
        database.query(`INSERT INTO halocksmith SELECT name || i, part, number, state, queue, ends_ms
          FROM halocksmith, generate_series(1, ${RESULTS}) AS i WHERE name LIKE '%result'`),
      )
      await expectAllShown(database.url())
    })
  })
})
