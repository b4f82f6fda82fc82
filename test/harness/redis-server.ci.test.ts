import { existsSync } from 'node:fs'
import { beforeEach, describe, expect, inject, test } from 'vitest'
import { processState } from '../../scripts/servers/processes.mjs'
import type { FoundServer } from '../../scripts/servers/redis-server.mjs'
import { useWorkers } from '../support/processes/processes.js'
import { until } from '../support/util/until.js'

const program = inject('redisProgram')
const redis = program as FoundServer
const spawnWorker = useWorkers()

beforeEach(({ skip }) => {
  if (program.path === null) skip(program.reason)
})

describe('no server outlives the process that started it', () => {
  test.each([
    ['exits on its own', (owner: ReturnType<typeof spawnWorker>) => owner.send({ type: 'exit' })],
    ['throws', (owner: ReturnType<typeof spawnWorker>) => owner.send({ type: 'throw' })],
    ['gets SIGTERM', (owner: ReturnType<typeof spawnWorker>) => owner.signal('SIGTERM')],
    ['gets SIGKILL', (owner: ReturnType<typeof spawnWorker>) => owner.signal('SIGKILL')],
  ])('when that process %s', async (_, terminate) => {
    const owner = spawnWorker('server-owner.mjs', { redis })
    const { pid, dir } = await owner.next('started')
    expect(processState(pid)).toBe('running')
    terminate(owner)
    await owner.exited
    await until(() => processState(pid) === 'gone' && !existsSync(dir), {
      description: 'the server has exited and its directory is removed',
    })
  })

  test('even if the server is stopped (SIGSTOP)', async () => {
    const owner = spawnWorker('server-owner.mjs', { redis })
    const { pid } = await owner.next('started')
    process.kill(pid, 'SIGSTOP')
    await owner.kill()
    await until(() => processState(pid) === 'gone')
  })
})
