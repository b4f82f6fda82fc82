import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { expect, inject, test } from 'vitest'
import { freePort } from '../../scripts/redis-server.mjs'
import { getGuideExample } from '../support/guides.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { usePrograms } from '../support/processes/programs.js'
import { until } from '../support/util/until.js'
import { createProject } from './project.js'
import { requireRedis } from './required-servers.js'

// Runs the examples of docs/frameworks.md with frameworks that the project does not depend on.

const redis = requireRedis({ shared: false })
const newLocksmith = useLocksmiths(redis)
const startProgram = usePrograms()

test.each([
  ['Fastify', 5, 'fastify'],
  ['Express', 4, 'express-4 as express'],
  ['Express', 5, 'express-5 as express'],
])('%s %i: a request runs under the lock and completes during a graceful shutdown', async (title, _version, pinned) => {
  const project = await createProject(inject('app'), [pinned])
  const port = await freePort()
  // Longer than close() waits for a held lock.
  const slow = '() => new Promise((resolve) => setTimeout(resolve, 3_000, `report ${params.id}`))'
  const program = getGuideExample('frameworks', title, { '() => `report ${params.id}`': slow, 3000: `${port}` })
  await writeFile(join(project, `${title}.mjs`), program)
  const server = startProgram(process.execPath, [`${title}.mjs`], { cwd: project, env: { REDIS_URL: redis.url } })
  const post = async () => {
    const response = await fetch(`http://localhost:${port}/reports/7`, { method: 'POST' })
    return [response.status, await response.text()]
  }

  const locksmith = newLocksmith()
  const lock = await locksmith.acquire('report:7')
  const busy = await until(() => post().catch(() => null), { description: 'the server responds', timeoutMs: 30_000 })
  expect(busy).toEqual([409, 'The report is already being generated.'])
  await lock.release()

  const pendingResponse = post()
  await until(async () => (await locksmith.query({ name: 'report:7' })).held.length === 1, { description: 'the request holds the lock' })
  // Signal twice, because a program started by npm receives Ctrl-C twice.
  server.signal('SIGTERM')
  await setTimeout(100)
  server.signal('SIGTERM')
  expect(await pendingResponse).toEqual([200, 'report 7'])
  const respondedAtMs = performance.now()
  expect(await server.exited).toEqual({ code: 0, stderr: '' })
  // The client's keep-alive connection must not delay the exit.
  expect(performance.now() - respondedAtMs).toBeLessThan(10_000)
  expect(await locksmith.query()).toEqual({ held: [], pending: [] })
})
