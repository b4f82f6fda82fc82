import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { openDatabase } from '../../../src/store/file/sqlite.js'
import { send } from '../../support/dashboard/serving.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { usePrograms } from '../../support/processes/programs.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { useRedis } from '../../support/servers/redis.js'
import { eventually } from '../../support/util/until.js'

// A program that serves the dashboard has other things to do: it never stands still for long, however much there is to be looked at.

const redis = useRedis()
const make = useLocksmiths(redis)
const start = usePrograms()

const SERVER = fileURLToPath(new URL('../../support/dashboard/server.mjs', import.meta.url))
const LOCKS = 5_000
const RESULTS = 100_000
const LONGEST_MS = 20

/** One result is kept, and `copy` makes the others of it. Each lock has a holder and somebody who waits. */
async function fill(url: string, copy: () => Promise<unknown>): Promise<void> {
  const [holder, waiter] = [make({ url }), make({ url })]
  await holder.once('result', { keepMs: 3_600_000 }, () => ({ some: 'result' }))
  await copy()
  const names = Array.from({ length: LOCKS }, (_, i) => `order:${i}`)
  await Promise.all(names.map((name) => holder.acquire(name, { ttlMs: 600_000, metadata: { customer: name } })))
  // They end with their locksmith.
  for (const name of names) waiter.acquire(name).catch(() => undefined)
  await waitersOf(waiter, names.at(-1) as string)
}

async function checkPauses(url: string): Promise<void> {
  const { lines } = start(process.execPath, [SERVER, url], { cwd: fileURLToPath(new URL('../../..', import.meta.url)) })
  await eventually(() => expect(lines).toHaveLength(1), { timeoutMs: 20_000 })
  const page = lines[0] as string
  // A connection that rests may be closed just when it is used again.
  const get = (path: string) => send(page + path, { connection: 'close' })
  const look = async (query = 'sort=waiting') => (await get(`/locks.json?${query}`)).body
  // The first compiles what comes after it.
  await eventually(async () => expect(await look()).toMatchObject({ names: LOCKS, rows: { length: 200 } }), { timeoutMs: 60_000 })
  await get('/longest')
  // What the amount of locks costs comes back at every look; what the engine does now and then, such as compiling, does not.
  const longestMs: number[] = []
  for (let i = 0; i < 3; i++) {
    const { nextInMs } = await look()
    expect((await look('sort=held&search=customer%3Dorder%3A4999')).found).toBe(1)
    await new Promise((resolve) => setTimeout(resolve, nextInMs))
    longestMs.push(Number((await get('/longest')).text))
  }
  expect(Math.min(...longestMs)).toBeLessThan(LONGEST_MS)
}

const ofLinux = describe.skipIf(!existsSync('/proc/self/schedstat'))

ofLinux('5,000 locks and 100,000 results do not hold up who serves the page', () => {
  test('on Redis', async () => {
    const copies = `for _, key in ipairs(redis.call('KEYS', '*{result}*')) do
      local text = redis.call('DUMP', key)
      for i = 1, ARGV[1] do redis.call('RESTORE', (string.gsub(key, 'result', 'result' .. i)), 3600000, text) end end`
    await fill(redis.url, () => redis.command('EVAL', copies, 0, RESULTS))
    await checkPauses(redis.url)
  }, 300_000)

  describe('in a file', () => {
    test('and there', async () => {
      const folder = tempFolder()
      await fill(`file:${folder}`, async () => {
        const db = openDatabase(join(folder, 'locks.db'))
        const numbers = `WITH RECURSIVE numbers(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM numbers WHERE i < ${RESULTS})`
        db.exec(`${numbers} INSERT INTO names SELECT name || i, state, ends_ms FROM names, numbers WHERE name LIKE '%result'`)
        db.close()
      })
      await checkPauses(`file:${folder}`)
    }, 300_000)
  })

  describe('in PostgreSQL', () => {
    const postgres = usePostgres()

    test('and there', async () => {
      const database = await postgres.database()
      await fill(database.url(), () =>
        database.query(`INSERT INTO halocksmith SELECT name || i, part, number, state, queue, ends_ms
          FROM halocksmith, generate_series(1, ${RESULTS}) AS i WHERE name LIKE '%result'`),
      )
      await checkPauses(database.url())
    }, 300_000)
  })
})
