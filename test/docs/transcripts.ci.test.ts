// Compares the `console` blocks of the task pages with the output of the command line.

import { once } from 'node:events'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../src/index.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideBlock, getGuideExample } from '../support/guides.js'
import { usePrograms } from '../support/processes/programs.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'
import { writeExampleProject } from './example-project.js'
import { createShell, expectTranscript } from './transcripts.js'

const redis = useRedis()
const startProgram = usePrograms()

/** Returns an instance that stands for one process of the application. */
function createInstance(url: string): Locksmith {
  const locksmith = createLocksmith({ url })
  onTestFinished(() => locksmith.close())
  return locksmith
}

const createRedisShell = () => createShell(startProgram, { cwd: createTempDir(), env: { REDIS_URL: redis.url } })

const untilOneWaits = (locksmith: Locksmith, name: string) => until(async () => (await locksmith.query({ name })).pending.length === 1)

test('show lists the leader and the instance on standby', async () => {
  const instances = [createInstance(redis.url), createInstance(redis.url)] as const
  const leading = instances.map((each) => each.lead('leader', async ({ signal }) => void (await once(signal, 'abort'))))
  await untilOneWaits(instances[0], 'leader')
  await expectTranscript(createRedisShell(), 'leader-election', 'Finding the leader')
  await Promise.all([...instances.map((each) => each.close()), ...leading])
})

test('show says until when a job is skipped after a manual run', async () => {
  await createInstance(redis.url).once('cron:nightly', { everyMs: 86_400_000 }, () => {})
  // The default store is another one, so only --url finds the job. The advice names the variable if the URL has a password.
  const env = { HALOCKSMITH_URL: 'file:other', DATABASE_URL: `redis://default:secret@127.0.0.1:${redis.port}` }
  await expectTranscript(createShell(startProgram, { cwd: createTempDir(), env }), 'scheduled-jobs', 'Manual runs')
})

test('the commands for a manual run start the job after a successful night, and so does the next night', async () => {
  const cwd = createTempDir()
  writeExampleProject(cwd, { 'nightly.mjs': getGuideExample('scheduled-jobs', 'A nightly job') })
  const run = createShell(startProgram, { cwd, env: { HALOCKSMITH_URL: 'file:other', DATABASE_URL: redis.url } })
  const manualRun = getGuideBlock('scheduled-jobs', 'Manual runs', 'sh').trimEnd().split('\n')
  const output: string[] = []
  for (const command of ['node nightly.mjs', ...manualRun, 'node nightly.mjs']) output.push(...(await run(command)))
  expect(output.filter((line) => line === 'running the nightly job')).toHaveLength(3)
})

test('ls counts the permits and the waiters of a full semaphore', async () => {
  const cwd = createTempDir()
  const locksmith = createInstance(`file:${join(cwd, '.locks')}`)
  const encoders = locksmith.semaphore('encoders', 2)
  const [permit] = await Promise.all([encoders.acquire(), encoders.acquire()])
  const waiting = encoders.using(() => {})
  await untilOneWaits(locksmith, 'encoders')
  await expectTranscript(createShell(startProgram, { cwd }), 'semaphores', 'Permits in use')
  await Promise.all([permit.release(), waiting])
})
