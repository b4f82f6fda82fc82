import { cpSync, mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inject, test } from 'vitest'
import { getGuideBlock, getGuideExample } from '../support/guides.js'
import { createProject } from './project.js'
import { requirePostgres, requireRedis } from './required-servers.js'
import { runWithEnv } from './run.js'

// Runs the commands of docs/bundlers.md, and then their output in a directory without node_modules.

const redis = requireRedis()
const postgres = requirePostgres()

const BUILD = getGuideBlock('bundlers', 'Entry points', 'sh')
const WORKER = 'Worker script for `renewInThread`'

async function buildAndRun(application: string, script: string, output: string): Promise<string> {
  const project = await createProject(inject('appWithTools'))
  writeFileSync(join(project, 'app.mjs'), application)
  await runWithEnv({ npm_config_offline: 'true' }, project, 'sh', '-ec', script)
  const deployed = mkdtempSync(`${inject('app')}-deployed-`)
  cpSync(join(project, 'dist'), deployed, { recursive: true })
  return runWithEnv({ DATABASE_URL: postgres.url, REDIS_URL: redis.url }, deployed, process.execPath, output)
}

test.concurrent('the example for PostgreSQL runs as one file', async ({ expect }) => {
  expect(await buildAndRun(getGuideExample('bundlers', 'Entry points'), BUILD, 'app.mjs')).toBe('Paid invoice 42\n')
})

test.concurrent('the example for postgres.js runs as one file', async ({ expect }) => {
  expect(await buildAndRun(getGuideExample('bundlers', 'PostgreSQL drivers'), BUILD, 'app.mjs')).toBe('Paid invoice 42\n')
})

test.concurrent('the worker script keeps a lock of halocksmith/redis while the event loop is blocked', async ({ expect }) => {
  const application = `import { createLocksmith } from 'halocksmith/redis'
    const locksmith = createLocksmith({ url: process.env.REDIS_URL, ttlMs: 3_000, renewInThread: true })
    const lock = await locksmith.acquire('busy')
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5_000)
    console.log(lock.state)
    await locksmith.close()`
  expect(await buildAndRun(application, BUILD + getGuideBlock('bundlers', WORKER, 'sh'), 'app.mjs')).toBe('held\n')
})

test.concurrent('a lock is refused if the application finds its driver, but the thread does not', async ({ expect }) => {
  const project = await createProject(inject('appWithTools'))
  const application = `import { createLocksmith } from 'halocksmith/postgres'
    const locksmith = createLocksmith({ url: process.env.DATABASE_URL, renewInThread: true })
    // The bundle has no directory of its own, so it finds the driver from the working directory, as the thread would.
    await locksmith.query()
    process.chdir('/')
    await locksmith.using('driver', () => console.log('ran')).catch(({ code, message }) => console.log(code, message))
    await locksmith.close()`
  writeFileSync(join(project, 'app.mjs'), application)
  await runWithEnv({ npm_config_offline: 'true' }, project, 'sh', '-ec', BUILD + getGuideBlock('bundlers', WORKER, 'sh'))
  const deployed = mkdtempSync(`${inject('app')}-deployed-`)
  cpSync(join(project, 'dist'), deployed, { recursive: true })

  const output = await runWithEnv({ DATABASE_URL: postgres.url }, project, process.execPath, join(deployed, 'app.mjs'))
  expect(output).toMatch(/^LOCK_OPTION .*cannot find the package pg/)
})
