import { execFile } from 'node:child_process'
import { mkdirSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { createAppRole, getAppUrl, LIBRARIES, useLibrary } from '../../../support/databases/libraries.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { usePostgres } from '../../../support/servers/postgres.js'

/** Runs the `guard()` example from the documentation verbatim. */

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
