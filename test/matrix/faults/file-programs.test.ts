import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { OtherDatabase } from '../../support/file/databases.js'
import { expectWithin, HEIR_MS, useFolders } from '../../support/file/locks.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { checkIntervals, type HistoryRecord, inOrder, readEvents } from '../../support/histories/history.js'
import { percentile } from '../../support/histories/statistics.js'
import { waitersOf } from '../../support/locksmiths.js'
import { tempFile } from '../../support/processes/contention.js'
import { useWorkers } from '../../support/processes/processes.js'
import { withStandstill } from '../../support/processes/standstill.js'

/** Programs that lock in a folder, as people really run them. */

const makeLocksmith = useFolders()
const spawnWorker = useWorkers()

const CLUSTER = new URL('../../support/file/cluster.mjs', import.meta.url)
const SCRIPT = new URL('../../support/file/short-script.mjs', import.meta.url)
const NS_PER_MS = 1e6
/** Scripts that start keep the machine busy. Without a wake-up it would be the time after which waiters ask again. */
const MEDIAN_MS = 300
const OPENING_NS = 200_000_000n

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
  const heir = await expectWithin(HEIR_MS, () => program.next('has it'))

  // And for who is no part of the cluster.
  const next = locksmith.acquire('k')
  await waitersOf(locksmith, 'k')
  program.send({ type: 'kill', pid: heir.pid })
  await expectWithin(HEIR_MS, () => next)
})

test('a burst of short scripts: each enters as soon as the one before has left', async () => {
  const url = `file:${tempFolder()}`
  const witnessFile = tempFile('history')
  const scripts = { left: 40, atOnce: 8 }
  const run = async () => {
    while (scripts.left-- > 0) {
      const script = spawnWorker(SCRIPT, { url, witnessFile, workMs: 50 })
      expect(await script.exited, script.output).toEqual({ code: 0, signal: null })
    }
  }
  const { standstillMs } = await withStandstill(() => Promise.all(Array.from({ length: scripts.atOnce }, run)))

  const events = inOrder(readEvents(witnessFile))
  const stays = events.filter((event): event is HistoryRecord => event.kind === 'in' || event.kind === 'out')
  expect(checkIntervals(stays, 1)).toEqual({ entries: 40, maxInside: 1, violations: [] })
  const askedNs = new Map(events.flatMap((event) => (event.kind === 'ask' ? [[event.holder, event.atNs]] : [])))
  // Of those who stood in the queue, and were not just about to open the folder.
  const lateMs = stays.flatMap(({ kind, holder, atNs }, i) => {
    const { atNs: leftNs } = stays[i - 1] ?? { atNs: 0n }
    const wasWaiting = (askedNs.get(holder) ?? atNs) < leftNs - OPENING_NS
    return kind === 'in' && wasWaiting ? [Number(atNs - leftNs) / NS_PER_MS] : []
  })
  console.log(
    `${lateMs.length} of 40 waited, and entered after: median ${percentile(lateMs, 50).toFixed(1)} ms, ${Math.max(...lateMs).toFixed(0)} ms at most`,
  )
  expect(percentile(lateMs, 50)).toBeLessThan(MEDIAN_MS + standstillMs / 40)
  expect(Math.max(...lateMs)).toBeLessThan(HEIR_MS + standstillMs)
})

describe('a process with nothing else to do', () => {
  const run = (folder: string, scenario: string) =>
    spawnWorker('leaving.cjs', {}, { env: { REDIS_URL: `file:${folder}`, SCENARIO: scenario } })

  test.each(['holds', 'acquires and releases'])('ends by itself when it %s', async (scenario) => {
    const folder = tempFolder()
    const program = run(folder, scenario)
    expect(await program.exited).toEqual({ code: 0, signal: null })
    expect(program.output).toBe('')
    await expectWithin(HEIR_MS, () => makeLocksmith(folder).acquire('k'))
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
