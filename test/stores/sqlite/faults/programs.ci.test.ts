import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { useFileLocksmiths } from '../../../support/file/locks.js'
import { RemoteDatabase } from '../../../support/file/remote-database.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { checkIntervals, type HoldRecord, readEvents, sortByTime } from '../../../support/histories/history.js'
import { waitForWaiters } from '../../../support/locksmiths.js'
import { createTempFile } from '../../../support/processes/contention.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { settles } from '../../../support/util/settles.js'

/** The SQLite store in realistic process setups. */

const createTestLocksmith = useFileLocksmiths()
const spawnWorker = useWorkers()

const CLUSTER = new URL('../../../support/file/cluster.mjs', import.meta.url)
const SCRIPT = new URL('../../../support/file/short-script.mjs', import.meta.url)

test('a killed cluster worker loses its locks although the cluster primary is still running', async () => {
  const dir = createTempDir()
  const locksmith = createTestLocksmith(dir)
  const program = spawnWorker(CLUSTER, { url: `file:${dir}`, workers: 3 })
  for (let remaining = 3; remaining > 0; remaining--) await program.next('started')
  program.send({ type: 'ask' })
  const { pid } = await program.next('acquired')
  program.send({ type: 'ask' })
  await waitForWaiters(locksmith, 'k')
  program.send({ type: 'kill', pid })
  const nextWaiter = await settles(program.next('acquired'))

  // A waiter outside the cluster acquires the lock too.
  const next = locksmith.acquire('k')
  await waitForWaiters(locksmith, 'k')
  program.send({ type: 'kill', pid: nextWaiter.pid })
  await settles(next)
})

test('a burst of short scripts runs one at a time, and none waits for a lease to expire', async () => {
  const url = `file:${createTempDir()}`
  const witnessFile = createTempFile('history')
  const scripts = { left: 24, concurrency: 8 }
  const run = async () => {
    while (scripts.left-- > 0) {
      const script = spawnWorker(SCRIPT, { url, witnessFile, workMs: 50 })
      expect(await script.exited, script.output).toEqual({ code: 0, signal: null })
    }
  }
  // The scripts' leases last ten minutes.
  await Promise.all(Array.from({ length: scripts.concurrency }, run))

  const events = sortByTime(readEvents(witnessFile))
  const records = events.filter((event): event is HoldRecord => event.kind === 'in' || event.kind === 'out')
  expect(checkIntervals(records, 1)).toEqual({ entries: 24, maxPermitsInUse: 1, violations: [] })
})

describe('an otherwise idle process', () => {
  const run = (dir: string, scenario: string) =>
    spawnWorker('exit-scenarios.cjs', {}, { env: { REDIS_URL: `file:${dir}`, SCENARIO: scenario } })

  test.each(['holds', 'acquires and releases'])('exits on its own when it %s', async (scenario) => {
    const dir = createTempDir()
    const program = run(dir, scenario)
    expect(await program.exited).toEqual({ code: 0, signal: null })
    expect(program.output).toBe('')
    await settles(createTestLocksmith(dir).acquire('k'))
  })

  test.each(['waits for a busy lock', 'waits in a worker thread'])('stays alive while it %s', async (scenario) => {
    const dir = createTempDir()
    const lock = await createTestLocksmith(dir).acquire('taken')
    const program = run(dir, scenario)
    await program.next('ready')
    // Longer than a waiter's polling interval.
    const early = await Promise.race([program.exited, new Promise((resolve) => setTimeout(resolve, 2_500, 'it waits'))])
    expect(early).toBe('it waits')
    await lock.release()
    await program.next('granted')
    expect(await program.exited).toEqual({ code: 0, signal: null })
  })

  test('stays alive until a write that another transaction blocks has completed', async () => {
    const dir = createTempDir()
    await createTestLocksmith(dir).acquire('another')
    const other = new RemoteDatabase(join(dir, 'locks.db'))
    await other.run('BEGIN IMMEDIATE')
    const program = run(dir, 'acquires and releases')
    // The program runs into the open transaction: this wait is longer than its startup and shorter than its timeout.
    const early = await Promise.race([program.exited, new Promise((resolve) => setTimeout(resolve, 1_000, 'it waits'))])
    expect(early).toBe('it waits')
    await other.run('COMMIT')
    expect(await program.next('ready')).toMatchObject({ outcome: { released: true } })
    expect(await program.exited).toEqual({ code: 0, signal: null })
  })
})
