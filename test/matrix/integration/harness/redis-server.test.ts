import { existsSync } from 'node:fs'
import { beforeEach, describe, expect, inject, test } from 'vitest'
import { processState } from '../../../../scripts/processes.mjs'
import type { FoundServer } from '../../../../scripts/redis-server.mjs'
import { useWorkers } from '../../../support/processes/processes.js'
import { until } from '../../../support/util/until.js'

const program = inject('redisProgram')
const redis = program as FoundServer
const spawnWorker = useWorkers()

beforeEach(({ skip }) => {
  if (program.path === null) skip(program.reason)
})

describe('no server outlives the process that started it', () => {
  test.each([
    ['ends by itself', (owner: ReturnType<typeof spawnWorker>) => owner.send({ type: 'exit' })],
    ['throws', (owner: ReturnType<typeof spawnWorker>) => owner.send({ type: 'throw' })],
    ['gets SIGTERM', (owner: ReturnType<typeof spawnWorker>) => owner.signal('SIGTERM')],
    ['gets SIGKILL', (owner: ReturnType<typeof spawnWorker>) => owner.signal('SIGKILL')],
  ])('when that %s', async (_, end) => {
    const owner = spawnWorker('server-owner.mjs', { redis })
    const { pid, folder } = await owner.next('started')
    expect(processState(pid)).toBe('running')
    end(owner)
    await owner.exited
    await until(() => processState(pid) === 'gone' && !existsSync(folder), { what: 'server and folder are gone' })
  })

  test('nor does one that stands still', async () => {
    const owner = spawnWorker('server-owner.mjs', { redis })
    const { pid } = await owner.next('started')
    process.kill(pid, 'SIGSTOP')
    await owner.kill()
    await until(() => processState(pid) === 'gone')
  })
})
