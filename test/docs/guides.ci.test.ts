// Verifies the behavior that the guides describe, by running their examples in several processes against a real server.

import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { getGuideExample } from '../support/guides.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { type Program, usePrograms } from '../support/processes/programs.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

const root = fileURLToPath(new URL('../..', import.meta.url))
const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const startProgram = usePrograms()

/** Prefixes each printed line with a timestamp, because the pipes of several processes are not ordered. */
const TIMESTAMP_PRELOAD = `data:text/javascript,const log = console.log; console.log = (...words) => log(Number(process.hrtime.bigint() / 1000n), ...words)`

/** Starts a program on the store at `url`, whichever store the example names. */
function start(code: string, url = redis.url): Program {
  const args = ['--import', TIMESTAMP_PRELOAD, '--input-type=module', '-e', code.replace("'file:.locks'", JSON.stringify(url))]
  return startProgram(process.execPath, args, { cwd: root, env: { REDIS_URL: url, DATABASE_URL: url } })
}

/** Returns the programs' output lines in chronological order. */
function mergeOutput(...programs: Program[]): string[] {
  const lines = programs.flatMap(({ lines }) => lines.map((line) => [Number(line.split(' ', 1)), line.replace(/^\d+ /, '')] as const))
  return lines.sort(([a], [b]) => a - b).map(([, text]) => text)
}

/** Runs a program in several processes, asserts that all succeed, and returns their output in chronological order. */
async function runProcesses(code: string, processes: number): Promise<string[]> {
  const programs = Array.from({ length: processes }, () => start(code))
  for (const { exited } of programs) expect(await exited).toEqual({ code: 0, stderr: '' })
  return mergeOutput(...programs)
}

test('CPU-bound work: runs to completion', async () => {
  expect(await runProcesses(getGuideExample('cpu-bound-work', 'Renewing from a thread'), 1)).toEqual(['5000000050000000'])
})

test('CPU-bound work: assertHeld() knows of the renewals of the thread', async () => {
  const code = getGuideExample('cpu-bound-work', 'Renewing from a thread', {
    "'totals', () =>": "'totals', { ttlMs: 5_000 }, (lock) =>",
    'console.log(total)': "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6_000); lock.assertHeld(); console.log('held')",
  })
  expect(await runProcesses(code, 1)).toEqual(['held'])
})

test('Graceful shutdown: the running job finishes, and the next one does not start', async () => {
  const code = getGuideExample('graceful-shutdown', 'Finishing the running job', {
    "console.log(job, 'started')": "console.log(job, 'started'); process.kill(process.pid, 'SIGINT')",
  })
  expect(await runProcesses(code, 1)).toEqual(['first started', 'first finished'])
})

test('Scheduled job: a late instance reruns a failed job', async () => {
  const failing = getGuideExample('scheduled-jobs', 'A nightly job', {
    "console.log('running the nightly job')": "throw new Error('not now')",
  })
  expect(await start(failing).exited).toMatchObject({ code: 1, stderr: expect.stringContaining('not now') })
  expect(await runProcesses(getGuideExample('scheduled-jobs', 'A nightly job'), 1)).toEqual(['running the nightly job'])
})

test('A leader flag: follows the lock', async () => {
  const locksmith = makeLocksmith()
  const program = start(getGuideExample('leader-election', 'A leader flag', { '1_000': '20' }))
  const untilPrinted = (text: string) => until(() => mergeOutput(program).at(-1) === text, { timeoutMs: 30_000 })
  await untilPrinted('leading')
  await locksmith.locks.request('leader', { steal: true }, () => untilPrinted('on standby'))
  await untilPrinted('leading')
  program.signal('SIGTERM')
  expect(await program.exited).toMatchObject({ code: 0 })
})

test('Store selection: throws if the variable is unset', async () => {
  const program = start(`delete process.env.REDIS_URL\n${getGuideExample('stores', 'Store selection')}`)
  expect(await program.exited).toEqual({ code: 1, stderr: expect.stringContaining('url is required') })
})

const MIGRATING = "console.log('applying pending migrations')"

test('Migration: a failure exits with an error and releases the lock', async () => {
  const { code, stderr } = await start(
    getGuideExample('migrations', 'Migrating before the server starts', { [MIGRATING]: "throw new Error('no such column')" }),
  ).exited
  expect([code, stderr]).toEqual([1, expect.stringContaining('no such column')])
  expect(await makeLocksmith().tryAcquire('migration')).not.toBeNull()
})

test('Leader: an instance that hangs during shutdown steps down, and another takes over', async () => {
  const hanging = getGuideExample('leader-election', 'Running a task on the leader', {
    "console.log('leading')": "console.log('leading'); setInterval(() => {}, 1_000); await new Promise(() => {})",
  })
  const first = start(hanging)
  await until(() => first.lines.length > 0, { description: 'the first instance leads', timeoutMs: 30_000 })
  const second = start(getGuideExample('leader-election', 'Running a task on the leader'))
  await until(async () => (await makeLocksmith().query({ name: 'leader' })).pending.length === 1, {
    description: 'the second instance is waiting',
    timeoutMs: 30_000,
  })
  first.signal('SIGTERM')
  // Long before the lease would expire.
  await until(() => second.lines.length > 0, { description: 'the second instance leads', timeoutMs: 10_000 })
  second.signal('SIGTERM')
  expect(await second.exited).toEqual({ code: 0, stderr: '' })
})

test('Webhook: an event is handled again after a failure', async () => {
  const failing = getGuideExample('webhooks', 'Webhook deduplication', {
    "console.log('handling', event.id)": "console.log('handling', event.id); throw new Error('not now')",
    'await Promise.all(': 'for (const { reason } of await Promise.allSettled(',
    "'evt_1' })])": "'evt_1' })])) console.log(reason.code ?? reason.message)",
  })
  expect(await runProcesses(failing, 1)).toEqual(['handling evt_1', 'not now', 'LOCK_ONCE_FAILED'])
  expect(await runProcesses(getGuideExample('webhooks', 'Webhook deduplication'), 1)).toEqual(['handling evt_1'])
})

test('Hot reload: the reloaded module reuses the locksmith', async () => {
  const dir = mkdtempSync(join(process.env.HALOCKSMITH_RUN_DIR ?? tmpdir(), 'guides-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  mkdirSync(join(dir, 'node_modules'))
  symlinkSync(root, join(dir, 'node_modules/halocksmith'), 'junction')
  writeFileSync(join(dir, 'locksmith.mjs'), getGuideExample('http-servers', 'Hot reload'))
  const module = JSON.stringify(new URL(`file://${dir}/locksmith.mjs`))
  const output = await runProcesses(
    `const [first, second] = [await import(${module}), await import(${module} + '?again')]
     console.log(first !== second, first.locksmith === second.locksmith, await first.locksmith.using('k', () => 'works'))
     await first.locksmith.close()`,
    1,
  )
  expect(output).toEqual(['true true works'])
})

test('Failing open: the work runs without the lock', async () => {
  const brokenServer = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
  onTestFinished(() => void brokenServer.close())
  await once(brokenServer, 'listening')
  const program = start(
    getGuideExample('failing-open', 'Continuing without the lock'),
    `redis://127.0.0.1:${(brokenServer.address() as AddressInfo).port}`,
  )
  expect(await program.exited).toMatchObject({ code: 0, stderr: expect.stringContaining('Continuing without a lock') })
  expect(mergeOutput(program)).toEqual(['creating thumbnails'])
})

test('Failing open: a busy lock is still an error', async () => {
  await makeLocksmith().acquire('thumbnails')
  const program = start(getGuideExample('failing-open', 'Continuing without the lock', { '3_000': '1_000' }))
  expect(await program.exited).toMatchObject({ code: 1, stderr: expect.stringContaining('LOCK_TIMEOUT') })
  expect(program.lines).toEqual([])
})

test('Failing open: the work does not run again if it throws LOCK_UNAVAILABLE itself', async () => {
  const code = getGuideExample('failing-open', 'Continuing without the lock', {
    '{ createLocksmith, isLockError }': '{ createLocksmith, isLockError, LockUnavailableError }',
    "console.log('creating thumbnails')": "{ console.log('creating thumbnails'); throw new LockUnavailableError('inner lock') }",
  })
  const program = start(code)
  expect(await program.exited).toMatchObject({ code: 1, stderr: expect.stringContaining('inner lock') })
  expect(mergeOutput(program)).toEqual(['creating thumbnails'])
})
