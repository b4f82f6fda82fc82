import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { OtherDatabase } from '../../support/file/databases.js'
import { useFolders } from '../../support/file/locks.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { checkIntervals, type HistoryRecord, inOrder, readEvents } from '../../support/histories/history.js'
import { waitersOf } from '../../support/locksmiths.js'
import { tempFile } from '../../support/processes/contention.js'
import { useWorkers } from '../../support/processes/processes.js'
import { settles } from '../../support/util/settles.js'

/** Programs that lock in a folder, as people really run them. */

const makeLocksmith = useFolders()
const spawnWorker = useWorkers()

const CLUSTER = new URL('../../support/file/cluster.mjs', import.meta.url)
const SCRIPT = new URL('../../support/file/short-script.mjs', import.meta.url)

test('a worker of a cluster that is killed holds nothing, though its primary lives', async () => {
  const folder = tempFolder()
  const locksmith = makeLocksmith(folder)
  const program = spawnWorker(CLUSTER, { url: `file:${folder}`, workers: 3 })
  for (let left = 3; left > 0; left--) await program.next('started')
  program.send({ type: 'ask' })
  const { pid } = await program.next('has it')
  program.send({ type: 'ask' })
  await waitersOf(locksmith, 'k')
  program.send({ type: 'kill', pid })
  const heir = await settles(program.next('has it'))

  // And for who is no part of the cluster.
  const next = locksmith.acquire('k')
  await waitersOf(locksmith, 'k')
  program.send({ type: 'kill', pid: heir.pid })
  await settles(next)
})

test('a burst of short scripts: one at a time enters, and none waits for a lease to expire', async () => {
  const url = `file:${tempFolder()}`
  const witnessFile = tempFile('history')
  const scripts = { left: 24, atOnce: 8 }
  const run = async () => {
    while (scripts.left-- > 0) {
      const script = spawnWorker(SCRIPT, { url, witnessFile, workMs: 50 })
      expect(await script.exited, script.output).toEqual({ code: 0, signal: null })
    }
  }
  // Their leases last ten minutes.
  await Promise.all(Array.from({ length: scripts.atOnce }, run))

  const events = inOrder(readEvents(witnessFile))
  const stays = events.filter((event): event is HistoryRecord => event.kind === 'in' || event.kind === 'out')
  expect(checkIntervals(stays, 1)).toEqual({ entries: 24, maxInside: 1, violations: [] })
})

describe('a process with nothing else to do', () => {
  const run = (folder: string, scenario: string) =>
    spawnWorker('leaving.cjs', {}, { env: { REDIS_URL: `file:${folder}`, SCENARIO: scenario } })

  test.each(['holds', 'acquires and releases'])('ends by itself when it %s', async (scenario) => {
    const folder = tempFolder()
    const program = run(folder, scenario)
    expect(await program.exited).toEqual({ code: 0, signal: null })
    expect(program.output).toBe('')
    await settles(makeLocksmith(folder).acquire('k'))
  })

  test.each(['waits for a busy lock', 'waits in a worker thread'])('lives on while it %s', async (scenario) => {
    const folder = tempFolder()
    const lock = await makeLocksmith(folder).acquire('taken')
    const program = run(folder, scenario)
    await program.next('ready')
    // Longer than a waiter's regular look.
    const early = await Promise.race([program.exited, new Promise((resolve) => setTimeout(resolve, 2_500, 'it waits'))])
    expect(early).toBe('it waits')
    await lock.release()
    await program.next('granted')
    expect(await program.exited).toEqual({ code: 0, signal: null })
  })

  test('lives on until a change that somebody holds up is made', async () => {
    const folder = tempFolder()
    await makeLocksmith(folder).acquire('another')
    const other = new OtherDatabase(join(folder, 'locks.db'))
    await other.run('BEGIN IMMEDIATE')
    const program = run(folder, 'acquires and releases')
    // It meets the change: longer than it takes to start, shorter than it has patience.
    const early = await Promise.race([program.exited, new Promise((resolve) => setTimeout(resolve, 1_000, 'it waits'))])
    expect(early).toBe('it waits')
    await other.run('COMMIT')
    expect(await program.next('ready')).toMatchObject({ outcome: { released: true } })
    expect(await program.exited).toEqual({ code: 0, signal: null })
  })
})
