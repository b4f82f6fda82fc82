import { AsyncResource } from 'node:async_hooks'
import { execFile } from 'node:child_process'
import { mkdirSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import createSql from 'postgres'
import { expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import { createLocksmith } from '../../../../src/index.js'
import { createAppRole, getAppUrl, LIBRARIES, useLibrary } from '../../../support/databases/libraries.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { runGuideAlternative } from '../../../support/guides.js'
import { usePostgres } from '../../../support/servers/postgres.js'

/** Runs the `guard()` examples from the documentation verbatim. */

const root = fileURLToPath(new URL('../../../..', import.meta.url))
const postgres = usePostgres()
useLibrary(postgres, LIBRARIES.pg!)

test('the example commits its write and exits', async () => {
  await postgres.run('CREATE TABLE stock (id text, amount integer)', "INSERT INTO stock VALUES ('7', 10)")
  await createAppRole(postgres, 'ALL ON stock', 'CREATE ON SCHEMA public')
  const [, program = ''] = /^```js\n([\s\S]*?)^```/m.exec(readFileSync(join(root, 'docs/fencing.md'), 'utf8')) ?? []
  const cwd = createTempDir('program')
  mkdirSync(join(cwd, 'node_modules'))
  symlinkSync(root, join(cwd, 'node_modules/halocksmith'), 'junction')
  symlinkSync(join(root, 'node_modules/pg'), join(cwd, 'node_modules/pg'), 'junction')
  const env = { ...process.env, DATABASE_URL: getAppUrl(postgres) }
  const { stderr } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], { cwd, env, timeout: 50_000 })
  expect(stderr).toBe('')
  expect(await postgres.run('SELECT * FROM stock')).toEqual(['7|9'])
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
    await runGuideAlternative('fencing', 'Reentrant calls', alternative, { stock, guard, updateStock, sql: { begin } })
    expect(await laterCall).toBe(isCommitted ? 1 : 0)
  })
})
