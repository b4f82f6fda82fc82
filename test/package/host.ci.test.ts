/** The packed package inside an application that it must not disturb. */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, inject, test } from 'vitest'
import { createProject } from './project.js'
import { requirePostgres, requireRedis } from './required-servers.js'
import { run } from './run.js'

const redis = requireRedis()
const postgres = requirePostgres()

async function runProgram(code: string): Promise<string> {
  const project = await createProject(inject('app'), ['@photostructure/sqlite', 'ioredis-mock', 'pg'])
  await writeFile(join(project, 'main.mjs'), `import { createLocksmith, onLockEvent } from 'halocksmith'\n${code}`)
  return (await run(project, process.execPath, 'main.mjs')).trim()
}

test.each([
  ['Redis', redis],
  ['PostgreSQL', postgres],
  ['SQLite', { url: 'file:.locks' }],
])('on %s, no method needs node_modules after the first lock', async (_, server) => {
  const code = `import { rmSync } from 'node:fs'
    const locksmith = createLocksmith({ url: ${JSON.stringify(server.url)} })
    await locksmith.using('k', () => {})
    rmSync('node_modules', { recursive: true })
    let grantCount = 0
    onLockEvent('halocksmith:granted', () => grantCount++)
    await locksmith.forget('k', await locksmith.once('k', { keepMs: 60_000 }, () => new Date()))
    await locksmith.tryOnce('k', () => {})
    await locksmith.lead('k', () => {})
    await locksmith.using(['k', 'l'], { reentrant: true }, () => locksmith.using('k', { reentrant: true }, () => {}))
    await locksmith.locks.request('k', () => locksmith.query())
    await locksmith.restore((await locksmith.semaphore('pool', 2).acquire()).serialize())
    await locksmith.forceRelease('pool')
    await locksmith.close()
    console.log(grantCount)`
  expect(await runProgram(code)).toBe('7')
})

test('a lock request through ioredis-mock says what to use instead', async () => {
  const code = `import Redis from 'ioredis-mock'
    await createLocksmith({ client: new Redis() }).acquire('k').catch((error) => console.log(error.code, error.message))`
  expect(await runProgram(code)).toMatch(/^LOCK_UNAVAILABLE .*new TestStore\(\)/)
})
