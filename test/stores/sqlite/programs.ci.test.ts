import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { spawnLockWorkers, useFileLocksmiths } from '../../support/file/locks.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { checkIntervals, readHoldRecords } from '../../support/histories/history.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { createTempFile, expectNoFailures } from '../../support/processes/contention.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers, type Worker } from '../../support/processes/processes.js'
import { settles } from '../../support/util/settles.js'

/** Realistic programs: they exit without closing their locksmith, start simultaneously, and use worker threads. */

const makeLocksmith = useFileLocksmiths()
const spawnWorker = useWorkers()

const SCRIPTS = new URL('../../support/file/holder-scenarios.mjs', import.meta.url)
const THREADS = new URL('../../support/file/threads.mjs', import.meta.url)

describe('the next waiter is woken when a program', () => {
  test.each(['releases and exits at once', 'exits without a release', 'closes its locksmith and keeps running'])('%s', async (scenario) => {
    const dir = createTempDir()
    const locksmith = makeLocksmith(dir)
    const program = spawnWorker(SCRIPTS, { dir, scenario })
    await program.next('acquired')
    await stopPolling()
    const next = locksmith.acquire('k')
    await waitForWaiters(locksmith, 'k')
    program.send({ type: 'continue' })
    await settles(next)
  })
})

test("the library adds no warnings to a program's output", async () => {
  const program = spawnWorker(SCRIPTS, { dir: createTempDir(), scenario: 'emits its own warning' })
  await program.next('acquired')
  program.send({ type: 'continue' })
  expect(await program.exited).toMatchObject({ code: 0 })
  const lines = program.output.split('\n').filter((line) => /warning/i.test(line) && !line.includes('--trace-warnings'))
  expect(lines).toEqual([expect.stringMatching(/ExperimentalWarning: of the program itself$/)])
})

test('twenty processes that start simultaneously on a missing directory all acquire the lock', async () => {
  const dir = join(createTempDir(), 'new')
  const historyFile = createTempFile('history')
  const workers = await spawnLockWorkers(dir, 20)
  const reports = await Promise.all(
    workers.map((worker) => worker.runCycles({ names: ['k'], cycles: 2, workMs: 1, witnessFile: historyFile })),
  )
  expectNoFailures(reports)
  expect(checkIntervals(readHoldRecords(historyFile), 1)).toEqual({ entries: 40, maxPermitsInUse: 1, violations: [] })
})

describe('worker threads of one process', () => {
  async function start(dir: string, threads: number): Promise<Worker> {
    const program = spawnWorker(THREADS, { url: `file:${dir}`, threads })
    for (let remaining = threads; remaining > 0; remaining--) await program.next('told')
    return program
  }

  test('exclude each other, and a terminated thread loses its locks', async () => {
    const dir = createTempDir()
    const locksmith = makeLocksmith(dir)
    const program = await start(dir, 3)
    const callInThread = (thread: number, call: string) => {
      program.send({ type: 'tell', thread, call, name: 'k' })
      return program.next('told')
    }
    expect(await callInThread(0, 'acquire')).toMatchObject({ thread: 0, got: true })
    expect(await callInThread(1, 'tryAcquire')).toMatchObject({ thread: 1, got: false })
    expect(await locksmith.tryAcquire('k')).toBeNull()
    const next = callInThread(1, 'acquire')
    await waitForWaiters(locksmith, 'k')
    program.send({ type: 'terminate', thread: 0 })
    expect(await settles(next)).toMatchObject({ thread: 1, got: true })

    // A waiter in another process is woken too.
    await stopPolling()
    const other = locksmith.acquire('k')
    await waitForWaiters(locksmith, 'k')
    program.send({ type: 'terminate', thread: 1 })
    await settles(other)
    expect(await callInThread(2, 'tryAcquire')).toMatchObject({ thread: 2, got: false })
  })
})
