// Runs the recipes for jobs, also with a run that hangs, and stops the long-running examples with SIGTERM.

import { beforeAll, describe, expect, test } from 'vitest'
import { locatePackage } from '../package/project.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideExample, getGuideSection, replaceInExample } from '../support/guides.js'
import { useLocksmiths, waitForWaiters } from '../support/locksmiths.js'
import { type Program, usePrograms } from '../support/processes/programs.js'
import { useRedis } from '../support/servers/redis.js'
import { reservePort } from '../support/servers/server-setup.js'
import { eventually, until } from '../support/util/until.js'
import { read } from '../tidy/project-files.js'
import { copyPackage, writeExampleProject } from './example-project.js'

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const startProgram = usePrograms()
const packageDirs: Record<string, string> = {}
const POLLING = { timeoutMs: 30_000, intervalMs: 20 }

/** A promise that ignores `lock.signal`, and keeps its process alive as a silent connection does. */
const HANG = "new Promise(() => { console.log('hanging'); setInterval(() => {}, 60_000) })"

// The first run installs the packages.
beforeAll(async () => {
  for (const name of ['bullmq', 'fastify', 'node-cron']) packageDirs[name] = await locatePackage(name)
  packageDirs.express = await locatePackage('express-5')
}, 600_000)

function createProject(files: Record<string, string>) {
  const cwd = createTempDir()
  writeExampleProject(cwd, files, packageDirs)
  return { cwd, env: { REDIS_URL: redis.url, DATABASE_URL: redis.url } }
}

/** Starts a program on Redis, whichever store it names. */
const start = (code: string): Program =>
  startProgram(process.execPath, ['main.mjs'], createProject({ 'main.mjs': code.replace("'file:.locks'", 'process.env.REDIS_URL') }))

const shortenHold = (code: string): string => code.replace(/maxHoldMs: [\d_]+/, 'maxHoldMs: 1_000')

const untilPrinted = ({ lines }: Program, text: string) =>
  until(() => lines.find((line) => line.includes(text)), { ...POLLING, description: text })

function terminate(program: Program): Program['exited'] {
  program.signal('SIGTERM')
  return program.exited
}

test('node-cron: sends the report with no other package installed', async () => {
  const cwd = createTempDir()
  const code = getGuideExample('scheduled-jobs', 'Scheduling with node-cron', { '0 3 * * *': '* * * * * *' })
  writeExampleProject(cwd, { 'main.mjs': code }, { halocksmith: copyPackage(cwd), 'node-cron': await locatePackage('node-cron') })
  const program = startProgram(process.execPath, ['main.mjs'], { cwd, env: { DATABASE_URL: redis.url } })
  await untilPrinted(program, 'report sent')
  expect(await terminate(program)).toMatchObject({ code: 0 })
})

test('queue workers: with one permit, a later job passes a delayed one', async () => {
  const addJobs = `import { Queue } from 'bullmq'
    const queue = new Queue('order', { connection: { url: process.env.REDIS_URL } })
    const add = (name) => queue.add(name, { customerId: 'ann' })
    await Promise.all([add('earlier'), add('earlier')])\n`
  const worker = getGuideExample('queue-workers', 'A limit per customer', {
    "'exports'": "'order'",
    '`, 2)': '`, 1)',
    '1_000': '600_000',
    'await delay(500,': 'console.log(job.name); while ((await queue.getDelayedCount()) === 0) await delay(20,',
    'worker.on(': "worker.once('completed', () => add('later')).on(",
  })
  const program = start(addJobs + worker)
  await untilPrinted(program, 'later')
  expect(program.lines).toEqual(['earlier', 'later'])
})

describe('a run that hangs', () => {
  test.for([
    ['scheduled-jobs', 'A nightly job', 'running the nightly job'],
    ['single-flight', 'Token refresh', 'requesting a token'],
    ['webhooks', 'Webhook deduplication', 'handling'],
  ] as const)('%s: another instance runs the job', async ([page, heading, output]) => {
    const job = `console.log('${output}'`
    await untilPrinted(start(shortenHold(getGuideExample(page, heading, { [job]: `await ${HANG}; ${job}` }))), 'hanging')
    const other = start(getGuideExample(page, heading))
    await untilPrinted(other, output)
    expect(await other.exited).toMatchObject({ code: 0 })
  })

  test('node-cron: the same instance runs at a later tick, and exits after SIGTERM', async () => {
    const code = getGuideExample('scheduled-jobs', 'Scheduling with node-cron', {
      '0 3 * * *': '* * * * * *',
      '86_400_000': '1_000',
      'delay(500,': 'delay(runCount++ === 0 ? 600_000 : 0,',
      'let lastRun': 'let lastRun, runCount = 0',
    })
    const program = start(shortenHold(code))
    await untilPrinted(program, 'report sent')
    expect(await terminate(program)).toEqual({ code: 0, stderr: expect.stringContaining('LOCK_LOST') })
  })

  test("queue workers: the customer's next job runs behind two that hang, and the worker exits after SIGTERM", async () => {
    const addJobs = `import { Queue } from 'bullmq'
      const queue = new Queue('hanging', { connection: { url: process.env.REDIS_URL } })
      await queue.addBulk([1, 2, 3].map(() => ({ name: 'export', data: { customerId: 'ann' } })))
      await queue.close()
      let runCount = 0\n`
    const worker = getGuideExample('queue-workers', 'A limit per customer', {
      "'exports'": "'hanging'",
      'await delay(500,': 'console.log(`run ${++runCount}`); await delay(runCount < 3 ? 600_000 : 0,',
    })
    const program = start(addJobs + shortenHold(worker))
    await untilPrinted(program, 'run 3')
    expect(await terminate(program)).toMatchObject({ code: 0 })
  })

  test('leader: with autoExtend: false, another instance takes over', async () => {
    const code = getGuideExample('leader-election', 'Running a task on the leader', {
      "'leader',": "'leader', { autoExtend: false, ttlMs: 1_000 },",
      "console.log('leading')": `await lock.extend(); await ${HANG}`,
    })
    await untilPrinted(start(code), 'hanging')
    expect(await makeLocksmith().using('leader', () => 'leading')).toBe('leading')
  })

  test('migration: another instance gives up, and does not migrate', async () => {
    await makeLocksmith().acquire('migration')
    const program = start(getGuideExample('migrations', 'Migrating before the server starts', { '600_000': '2_000' }))
    expect(await program.exited).toEqual({ code: 1, stderr: expect.stringContaining('LOCK_TIMEOUT') })
    expect(program.lines).toEqual([])
  })

  test('graceful shutdown: the job is aborted after SIGTERM, and its lock is released', async () => {
    const program = start(
      getGuideExample('graceful-shutdown', 'Finishing the running job', { 'delay(500': 'delay(600_000', '10_000': '50' }),
    )
    await untilPrinted(program, 'first started')
    expect(await terminate(program)).toEqual({ code: 1, stderr: expect.stringContaining('LOCK_LOST') })
    expect((await makeLocksmith().query({ name: 'jobs' })).held).toEqual([])
  })

  describe('examples/cron', () => {
    const instance = read('examples/cron/instance.js').replaceAll('3_000', '200')

    test('a later tick runs the job', async () => {
      const hangFirst = { 'return instance': `if (runCount++ === 0) return ${HANG}\nconsole.log('finished')` }
      await untilPrinted(start(`let runCount = 0\n${shortenHold(replaceInExample(instance, hangFirst, 'instance.js'))}`), 'finished')
    })

    test('a waiting instance exits after SIGTERM', async () => {
      const locksmith = makeLocksmith()
      await locksmith.acquire('report')
      const program = start(instance)
      await until(async () => (await locksmith.query({ name: 'report' })).pending.length, POLLING)
      expect(await terminate(program)).toMatchObject({ code: 0 })
    })
  })
})

describe('SIGTERM', () => {
  test.for([
    ['Express', getGuideExample('http-servers', 'Express')],
    ['Fastify', read('examples/fastify/server.mjs')],
  ] as const)('ends the server of %s', async ([name, code]) => {
    const port = await reservePort()
    const program = start(replaceInExample(code, { 3000: `${port}` }, name))
    const response = await eventually(() => fetch(`http://localhost:${port}/reports/7`, { method: 'POST' }), POLLING)
    expect(await response.text()).toBe('report 7')
    expect(await terminate(program)).toEqual({ code: 0, stderr: '' })
  })

  test('ends an instance on standby, and a slow leader after its batch', async () => {
    const code = getGuideExample('leader-election', 'Slow shutdown', { '5_000': '200' })
    const leader = start(code)
    await untilPrinted(leader, 'batch started')
    const standby = start(code)
    await waitForWaiters(makeLocksmith(), 'leader')
    for (const program of [standby, leader]) expect(await terminate(program)).toEqual({ code: 0, stderr: '' })
    expect([standby.lines, leader.lines.at(-1)]).toEqual([[], 'batch finished'])
  })

  test('reaches the server that starts after a migration', async () => {
    const heading = 'Migrating before the server starts'
    const [, command = ''] = /`(node migrate\.mjs .*?)`/.exec(getGuideSection('migrations', heading)) ?? []
    const project = createProject({
      'migrate.mjs': getGuideExample('migrations', heading),
      // The server also ends with its stdin, so that it cannot outlive a shell that the signal has killed.
      'server.mjs': "process.on('SIGTERM', () => process.exit()).stdin.resume(); console.log('listening')",
    })
    const program = startProgram('sh', ['-c', command], project)
    await untilPrinted(program, 'listening')
    expect(await terminate(program)).toEqual({ code: 0, stderr: '' })
  })
})
