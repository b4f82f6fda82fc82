// Runs the examples of docs/other-libraries.md with node-cron, and with the version of redlock that the benchmark pins.

import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { locatePackage } from '../package/project.js'
import { findCodeBlocks } from '../support/doc-examples.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideExample } from '../support/guides.js'
import { installPinned } from '../support/install.js'
import { usePrograms } from '../support/processes/programs.js'
import { useRedis } from '../support/servers/redis.js'
import { writeExampleProject } from './example-project.js'

const redis = useRedis()
const startProgram = usePrograms()

test('during a switch, the work excludes the users of both libraries', { timeout: 300_000 }, async () => {
  const example = findCodeBlocks().find(({ where }) => where.startsWith('docs/other-libraries.md:'))
  const program = `import { createLocksmith } from 'halocksmith'
    import Redis from 'ioredis'
    import Redlock from 'redlock'

    const client = new Redis(process.env.REDIS_URL)
    const redlock = new Redlock([client], { retryCount: 0 })
    const locksmith = createLocksmith({ client })

    async function work() {
      const oldResult = await redlock.using(['a'], 5000, async () => {}).then(() => 'free', () => 'busy')
      const { ran } = await locksmith.tryUsing('a', () => {})
      console.log(oldResult, ran ? 'free' : 'busy')
    }

    ${example?.code}
    await work()
    await locksmith.close()
    client.disconnect()`
  const modules = await installPinned(fileURLToPath(new URL('../../bench', import.meta.url)))
  const cwd = createTempDir()
  writeExampleProject(cwd, { 'main.mjs': program }, { ioredis: join(modules, 'ioredis'), redlock: join(modules, 'redlock') })
  const { exited, lines } = startProgram(process.execPath, ['main.mjs'], { cwd, env: { REDIS_URL: redis.url } })
  expect(await exited).toEqual({ code: 0, stderr: '' })
  expect(lines).toEqual(['busy busy', 'free free'])
})

test("node-cron's coordinator gives each tick to one of two instances", { timeout: 300_000 }, async () => {
  const observer = `import cron from 'node-cron'
    import './example.mjs'

    const [task] = cron.getTasks().values()
    task.on('execution:skipped', ({ date, reason }) => console.log(reason, date))`
  const cwd = createTempDir()
  const files = { 'example.mjs': getGuideExample('other-libraries', 'Coordinator for node-cron'), 'main.mjs': observer }
  writeExampleProject(cwd, files, { 'node-cron': await locatePackage('node-cron') })
  const instances = [1, 2].map(() => startProgram(process.execPath, ['main.mjs'], { cwd, env: { LOCK_URL: redis.url } }))
  const getDates = (event: string) => instances.flatMap(({ lines }) => lines.flatMap((line) => line.split(`${event} `)[1] ?? []))

  const countContested = () => getDates('tick').filter((date) => getDates('not-elected').includes(date)).length
  await expect.poll(countContested, { timeout: 60_000 }).toBeGreaterThanOrEqual(3)
  expect(getDates('tick')).toEqual([...new Set(getDates('tick'))])
})
