import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { OtherDatabase } from '../../support/file/databases.js'
import { spawnCrew, useFolders } from '../../support/file/locks.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** Somebody was stopped in the middle of a change, which keeps all others from theirs: they wait, are told why if they can't, and go on behind it. */

const makeLocksmith = useFolders()
useWorkers()

const TTL_MS = 500

let folder: string
let locksmith: Locksmith
let holder: LockWorker
/** Is in the middle of a change from now on. */
let stopped: OtherDatabase
beforeEach(async () => {
  folder = tempFolder()
  locksmith = makeLocksmith(folder)
  const [worker] = (await spawnCrew(folder, 1)) as [LockWorker]
  holder = worker
  await holder.acquire({ name: 'held', handle: 'mine', options: { ttlMs: TTL_MS } })
  await locksmith.query()
  stopped = new OtherDatabase(join(folder, 'locks.db'))
  await stopped.run('BEGIN IMMEDIATE')
})

/** Those who come to a change that does not end. */
const COMERS: Record<string, () => Locksmith> = {
  'a process that has locked there before': () => locksmith,
  'the first call of a program': () => makeLocksmith(folder),
}

test.each(Object.entries(COMERS))('whoever has time waits, and has the lock when the change is over: %s', async (_, come) => {
  const waiting = come().acquire('k')
  waiting.catch(() => {})
  // For longer than anybody looks for a moment at which nobody changes anything.
  expect(await errorOf(locksmith.acquire('n', { waitMs: 4_000 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  await stopped.run('COMMIT')
  await settles(waiting)
})

test.each([
  ['acquire', () => locksmith.acquire('k', { waitMs: 500 })],
  ['tryAcquire', () => locksmith.tryAcquire('k')],
  ['query', () => locksmith.query()],
  ['the first call of a program', () => makeLocksmith(folder).acquire('k', { waitMs: 500 })],
] as const)('whoever has none is told what holds it up, and what to do: %s', async (_, call) => {
  const error = await settles(errorOf(call()))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  for (const word of [folder, /in the middle/, /let it go on/]) expect(error.message).toMatch(word)
})

test('a holder keeps its lock meanwhile, and can release it afterwards', async () => {
  expect(await errorOf(locksmith.acquire('held', { waitMs: 4 * TTL_MS }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  // Its regular check of the lock fails too, which does not end the lock.
  await until(async () => (await holder.look('mine')).state === 'unknown', { what: 'a check has failed' })
  expect(await holder.look('mine')).toMatchObject({ held: true, aborted: false, remainingMs: Number.POSITIVE_INFINITY })
  await stopped.run('COMMIT')
  await until(async () => (await holder.look('mine')).state === 'held', { what: 'a check has succeeded' })
  await stopPolling()
  const next = locksmith.acquire('held')
  await waitersOf(locksmith, 'held')
  expect(await holder.release('mine')).toMatchObject({ released: true })
  await settles(next)
})

test('a release is not lost, though it can only be made later', async () => {
  const releasing = holder.release('mine')
  expect(await errorOf(locksmith.acquire('n', { waitMs: 3_000 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  await stopped.run('COMMIT')
  await releasing
  await settles(locksmith.acquire('held'))
})

test('if it is killed, its change has not happened, and all go on', async () => {
  await stopped.run('DELETE FROM names')
  const next = locksmith.acquire('k')
  await settles(Promise.all([next, stopped.process.kill()]))
  expect(await locksmith.tryAcquire('held')).toBeNull()
})
