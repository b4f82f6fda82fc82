import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeEach, expect, test } from 'vitest'
import type { Locksmith } from '../../../../src/index.js'
import { startWaitsAtBlockedWrite } from '../../../support/faults/waits.js'
import { spawnLockWorkers, useFileLocksmiths } from '../../../support/file/locks.js'
import { RemoteDatabase } from '../../../support/file/remote-database.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { getRejection, waitForWaiters } from '../../../support/locksmiths.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/**
 * A process is stopped inside a write transaction and blocks all other writers. They wait, report the cause if they time out, and continue
 * when the transaction ends.
 */

const createLocksmith = useFileLocksmiths()
useWorkers()

const TTL_MS = 500

let dir: string
let locksmith: Locksmith
let holder: LockWorker
/** Holds an open write transaction from the start of each test. */
let stopped: RemoteDatabase
beforeEach(async () => {
  dir = createTempDir()
  locksmith = createLocksmith(dir)
  const [worker] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
  holder = worker
  await holder.acquire({ name: 'held', handle: 'mine', options: { ttlMs: TTL_MS } })
  await locksmith.query()
  stopped = new RemoteDatabase(join(dir, 'locks.db'))
  await stopped.run('BEGIN IMMEDIATE')
})

/** Callers that encounter the open transaction. */
const CALLERS: Record<string, () => Locksmith> = {
  'a process that has used the directory before': () => locksmith,
  'the first call of a process': () => createLocksmith(dir),
}

test.each(Object.entries(CALLERS))(
  'waits without a timeout and acquires the lock when the transaction ends: %s',
  async (_, getLocksmith) => {
    const waiting = getLocksmith().acquire('k')
    waiting.catch(() => {})
    // Longer than the time for which a busy database is retried.
    expect(await getRejection(locksmith.acquire('n', { waitMs: 4_000 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    await stopped.run('COMMIT')
    await settles(waiting)
  },
)

test.each([
  ['acquire', () => locksmith.acquire('k', { waitMs: 500 })],
  ['tryAcquire', () => locksmith.tryAcquire('k')],
  ['query', () => locksmith.query()],
  ['the first call of a process', () => createLocksmith(dir).acquire('k', { waitMs: 500 })],
] as const)('reports the cause and the fix when the call times out: %s', async (_, call) => {
  startWaitsAtBlockedWrite()
  const error = await settles(getRejection(call()))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  for (const pattern of [dir, /stalled in a write transaction/, /resume it/]) expect(error.message).toMatch(pattern)
})

test('keeps a process alive that has nothing to do but retry', async () => {
  // The timer is unreferenced, so it fires only if the store keeps the process alive.
  const program = `require('halocksmith').createLocksmith({ url: process.argv[1] }).query().then(({ held }) => console.log(held[0].name))
    setTimeout(() => console.error('retrying'), 50).unref()`
  const running = promisify(execFile)(process.execPath, ['--eval', program, `file:${dir}`])
  await Promise.race([running, new Promise((resolve) => running.child.stderr?.once('data', resolve))])
  await stopped.run('COMMIT')
  expect(await running).toEqual({ stdout: 'held\n', stderr: 'retrying\n' })
})

test('keeps a held lock during the transaction, and releases it afterward', async () => {
  expect(await getRejection(locksmith.acquire('held', { waitMs: 4 * TTL_MS }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  // The holder's periodic check also fails, but that does not end the lock.
  await until(async () => (await holder.getState('mine')).state === 'unknown', { description: 'a check has failed' })
  expect(await holder.getState('mine')).toMatchObject({ held: true, aborted: false, remainingMs: Number.POSITIVE_INFINITY })
  await stopped.run('COMMIT')
  await until(async () => (await holder.getState('mine')).state === 'held', { description: 'a check has succeeded' })
  await stopPolling()
  const next = locksmith.acquire('held')
  await waitForWaiters(locksmith, 'held')
  expect(await holder.release('mine')).toMatchObject({ released: true })
  await settles(next)
})

test('does not lose a release that has to be delayed', async () => {
  const releasing = holder.release('mine')
  expect(await getRejection(locksmith.acquire('n', { waitMs: 3_000 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  await stopped.run('COMMIT')
  await releasing
  await settles(locksmith.acquire('held'))
})

test('rolls the transaction back and continues when the stopped process is killed', async () => {
  await stopped.run('DELETE FROM names')
  const next = locksmith.acquire('k')
  await settles(Promise.all([next, stopped.process.kill()]))
  expect(await locksmith.tryAcquire('held')).toBeNull()
})
