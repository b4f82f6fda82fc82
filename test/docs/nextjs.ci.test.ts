// Runs the shared module of docs/nextjs.md as it is printed. test/package/next.matrix.test.ts runs it in Next.js.

import { expect, test } from 'vitest'
import { locatePackage } from '../package/project.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideExample } from '../support/guides.js'
import { usePrograms } from '../support/processes/programs.js'
import { usePostgres } from '../support/servers/postgres.js'
import { until } from '../support/util/until.js'
import { copyPackage, writeExampleProject } from './example-project.js'

// Without fsync, a grace period would follow a restart.
const postgres = usePostgres({ settings: { fsync: 'on' } })
const startProgram = usePrograms()

const MAIN = `import { once } from 'node:events'
  import { locksmith } from './locksmith.mjs'
  const keepAlive = setInterval(() => {}, 60_000)
  const restarted = once(process, 'SIGUSR2')
  console.log(await locksmith.using('invoice:42', () => 'before'))
  await restarted
  console.log(await locksmith.using('invoice:42', () => 'after'))
  await locksmith.close()
  clearInterval(keepAlive)`

test("a pool that only halocksmith uses survives a restart of PostgreSQL without an 'error' listener", async () => {
  const cwd = createTempDir()
  const files = { 'locksmith.mjs': getGuideExample('nextjs', 'Locking in a route handler'), 'main.mjs': MAIN }
  writeExampleProject(cwd, files, { halocksmith: copyPackage(cwd), pg: await locatePackage('pg') })
  const program = startProgram(process.execPath, ['main.mjs'], { cwd, env: { DATABASE_URL: postgres.url } })
  await until(() => program.lines.includes('before'), { timeoutMs: 40_000 })

  await postgres.server.stop()
  await postgres.server.start()
  program.signal('SIGUSR2')

  expect(await program.exited).toMatchObject({ code: 0 })
  expect(program.lines).toEqual(['before', 'after'])
})
