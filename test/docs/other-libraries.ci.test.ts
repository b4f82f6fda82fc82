// Runs the example of docs/other-libraries.md with the version of redlock that the benchmark pins.

import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { findCodeBlocks } from '../support/doc-examples.js'
import { createTempDir } from '../support/file/temp-dir.js'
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
