import { AsyncResource } from 'node:async_hooks'
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import pg from 'pg'
import createSql from 'postgres'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import { createLocksmith } from '../../../../src/index.js'
import { TestStore } from '../../../../src/testing/index.js'
import { createAppRole, getAppUrl, LIBRARIES, useLibrary } from '../../../support/databases/libraries.js'
import { getGuideExample, runGuideAlternative } from '../../../support/guides.js'
import { usePostgres } from '../../../support/servers/postgres.js'

/** Runs the `guard()` examples from the documentation verbatim. */

const root = fileURLToPath(new URL('../../../..', import.meta.url))
const postgres = usePostgres()
useLibrary(postgres, LIBRARIES.pg!)

beforeEach(async () => {
  await postgres.run('DROP TABLE IF EXISTS stock', 'CREATE TABLE stock (id integer, amount integer)', 'INSERT INTO stock VALUES (7, 10)')
})

/** Runs the first example of docs/transactions.md as a program, and resolves to its output. */
function runProgram(replacements: Record<string, string> = {}) {
  const args = ['--input-type=module', '-e', getGuideExample('transactions', 'PostgreSQL', replacements)]
  const env = { ...process.env, DATABASE_URL: getAppUrl(postgres) }
  return promisify(execFile)(process.execPath, args, { cwd: root, env, timeout: 50_000 })
}

/** Returns the variables that the examples of docs/isolation-levels.md use. */
function createScope() {
  const sql = createSql(postgres.url)
  const locksmith = createLocksmith({ url: postgres.url, postgres: { table: 'public.isolation' } })
  onTestFinished(async () => void (await Promise.all([locksmith.close(), sql.end()])))
  return { sql, locksmith, guard }
}

test('the example commits its write, unless another holder has acquired the lock', async () => {
  await createAppRole(postgres, 'ALL ON stock', 'CREATE ON SCHEMA public')
  expect(await runProgram()).toEqual({ stdout: 'Committed\n', stderr: '' })
  expect(await postgres.run('SELECT * FROM stock')).toEqual(['7|9'])

  const begin = "await client.query('BEGIN')"
  const takeOver = "const other = createLocksmith({ client: pool }); await other.forceRelease('stock:7'); await other.acquire('stock:7')"
  await expect(runProgram({ [begin]: `${takeOver}; ${begin}` })).rejects.toMatchObject({ stderr: expect.stringContaining('LOCK_LOST') })
  expect(await postgres.run('SELECT * FROM stock')).toEqual(['7|9'])
})

test("after its rollback has timed out, the example's next transaction does not commit the failed one", async () => {
  const example = getGuideExample('transactions', 'PostgreSQL')
  const [source] = /^async function inTransaction[\s\S]*?^}/m.exec(example)!
  const pool = new pg.Pool({ connectionString: postgres.url, max: 1, query_timeout: 2_000 })
  onTestFinished(() => pool.end())
  const inTransaction = new Function('pool', 'guard', 'logError', `return ${source}`)(pool, guard, () => {})
  const { locksmith } = createScope()
  const blocker = await postgres.server.connect()
  onTestFinished(() => blocker.end())

  await blocker.query('SELECT pg_advisory_lock(7)')
  const writeAndWait = async (client: pg.PoolClient) => {
    await client.query('UPDATE stock SET amount = 0')
    await client.query('SELECT pg_advisory_xact_lock(7)')
  }
  await expect(locksmith.using('stock:7', (lock) => inTransaction(lock, writeAndWait))).rejects.toThrow('timeout')
  await blocker.query('SELECT pg_advisory_unlock(7)')

  await locksmith.using('other', (lock) => inTransaction(lock, () => {}))
  expect(await postgres.run('SELECT * FROM stock')).toEqual(['7|10'])
})

test('guard() rejects the lock of a TestStore, so a unit test has to replace it', async () => {
  await using locksmith = createLocksmith({ store: new TestStore() })
  await expect(locksmith.using('stock:7', (lock) => guard(lock, {}))).rejects.toMatchObject({ code: 'LOCK_OPTION', option: 'lock' })
})

test('at REPEATABLE READ, only the alternative that locks before it reads commits', async () => {
  const scope = createScope()
  await runGuideAlternative('isolation-levels', 'Snapshots', 'Right', scope)
  await expect(runGuideAlternative('isolation-levels', 'Snapshots', 'Wrong', scope)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  expect(await postgres.run('SELECT * FROM stock')).toEqual(['7|9'])
})

test('concurrent transactions around the callback lose no update', async () => {
  const { sql, locksmith } = createScope()
  const example = getGuideExample('isolation-levels', 'Transaction around the callback')
  const sell = new Function('sql', 'locksmith', 'guard', `return (async () => { ${example} })()`)
  await Promise.all(Array.from({ length: 3 }, () => sell(sql, locksmith, guard)))
  expect(await postgres.run('SELECT * FROM stock')).toEqual(['7|7'])
})

test.for([
  ['Wrong', false],
  ['Right', true],
] as const)('in the alternative "%s", a later nested call sees the commit: %s', async ([alternative, isCommitted]) => {
  await postgres.server.query('DROP TABLE IF EXISTS sales; CREATE TABLE sales (id integer)')
  const pool = createSql(postgres.url)
  onTestFinished(() => pool.end())
  await using locksmith = createLocksmith({ url: postgres.url, postgres: { table: 'public.nested' } })
  const stock = locksmith.mutex('stock', { reentrant: true })
  const countSales = () => stock.using(async () => (await pool`SELECT FROM sales`).length)
  let laterCall: Promise<number> | undefined
  await stock.using(async () => {
    // The later call is made from the enclosing callback, just before the commit. If it can start, the commit waits for it.
    const callLater = AsyncResource.bind(countSales)
    const begin = (work: (tx: object) => Promise<unknown>) =>
      pool.begin(async (tx) => {
        await work(tx)
        laterCall = callLater()
        if (!isCommitted) await laterCall
      })
    const updateStock = (tx: typeof pool) => tx`INSERT INTO sales VALUES (1)`
    await runGuideAlternative('isolation-levels', 'Reentrant calls', alternative, { stock, guard, updateStock, sql: { begin } })
    expect(await laterCall).toBe(isCommitted ? 1 : 0)
  })
})
