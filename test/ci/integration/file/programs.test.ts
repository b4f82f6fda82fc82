import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { spawnCrew, useFolders } from '../../../support/file/locks.js'
import { tempFolder } from '../../../support/file/sqlite.js'
import { checkIntervals, readHistory } from '../../../support/histories/history.js'
import { waitersOf } from '../../../support/locksmiths.js'
import { expectNoTrouble, tempFile } from '../../../support/processes/contention.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers, type Worker } from '../../../support/processes/processes.js'
import { settles } from '../../../support/util/settles.js'

/** Programs as they are: they exit without a farewell, start all at once, and have worker threads. */

const makeLocksmith = useFolders()
const spawnWorker = useWorkers()

const SCRIPTS = new URL('../../../support/file/scripts.mjs', import.meta.url)
const THREADS = new URL('../../../support/file/threads.mjs', import.meta.url)

describe('the next one is woken when a program', () => {
  test.each(['releases and exits at once', 'exits without a release', 'closes its locksmith, and lives on'])('%s', async (does) => {
    const folder = tempFolder()
    const locksmith = makeLocksmith(folder)
    const program = spawnWorker(SCRIPTS, { folder, does })
    await program.next('has it')
    await stopPolling()
    const next = locksmith.acquire('k')
    await waitersOf(locksmith, 'k')
    program.send({ type: 'go on' })
    await settles(next)
  })
})

test('a program prints nothing that it did not print itself', async () => {
  const program = spawnWorker(SCRIPTS, { folder: tempFolder(), does: 'says something itself' })
  await program.next('has it')
  program.send({ type: 'go on' })
  expect(await program.exited).toMatchObject({ code: 0 })
  const lines = program.output.split('\n').filter((line) => /warning/i.test(line) && !line.includes('--trace-warnings'))
  expect(lines).toEqual([expect.stringMatching(/ExperimentalWarning: of the program itself$/)])
})

test('twenty processes that begin at once in a folder that is not there all get their turn', async () => {
  const folder = join(tempFolder(), 'new')
  const witnessFile = tempFile('history')
  const crew = await spawnCrew(folder, 20)
  const reports = await Promise.all(crew.map((worker) => worker.cycle({ names: ['k'], cycles: 2, workMs: 1, witnessFile })))
  expectNoTrouble(reports)
  expect(checkIntervals(readHistory(witnessFile), 1)).toEqual({ entries: 40, maxInside: 1, violations: [] })
})

describe('worker threads of one process', () => {
  async function start(folder: string, threads: number): Promise<Worker> {
    const program = spawnWorker(THREADS, { url: `file:${folder}`, threads })
    for (let left = threads; left > 0; left--) await program.next('told')
    return program
  }

  test('exclude each other, and one that is terminated holds nothing', async () => {
    const folder = tempFolder()
    const locksmith = makeLocksmith(folder)
    const program = await start(folder, 3)
    const ask = (thread: number, call: string) => {
      program.send({ type: 'tell', thread, call, name: 'k' })
      return program.next('told')
    }
    expect(await ask(0, 'acquire')).toMatchObject({ thread: 0, got: true })
    expect(await ask(1, 'tryAcquire')).toMatchObject({ thread: 1, got: false })
    expect(await locksmith.tryAcquire('k')).toBeNull()
    const next = ask(1, 'acquire')
    await waitersOf(locksmith, 'k')
    program.send({ type: 'terminate', thread: 0 })
    expect(await settles(next)).toMatchObject({ thread: 1, got: true })

    // The same for one that waits in another process.
    await stopPolling()
    const other = locksmith.acquire('k')
    await waitersOf(locksmith, 'k')
    program.send({ type: 'terminate', thread: 1 })
    await settles(other)
    expect(await ask(2, 'tryAcquire')).toMatchObject({ thread: 2, got: false })
  })
})
