/** Opening a directory while other processes keep its database locked. */

import { appendFileSync, existsSync, mkdirSync, readdirSync, readlinkSync, rmSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { DatabaseGuard } from '../../../src/store/sqlite/database/database-guard.js'
import { DatabaseMutex, getClaimant, MUTEX_FILE, readMutexOwner } from '../../../src/store/sqlite/database/database-mutex.js'
import { LockDatabase } from '../../../src/store/sqlite/database/lock-database.js'
import { MutexRecovery } from '../../../src/store/sqlite/database/mutex-recovery.js'
import { MARKER_FILE } from '../../../src/store/sqlite/directory/file-names.js'
import { PeerMonitor } from '../../../src/store/sqlite/peers/peer-monitor.js'
import { PeerSockets } from '../../../src/store/sqlite/peers/peer-sockets.js'
import { startWaitsAtBlockedWrite } from '../../support/faults/waits.js'
import { spawnLockWorkers, useFileLocksmiths } from '../../support/file/locks.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { getRejection } from '../../support/locksmiths.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { until } from '../../support/util/until.js'

const makeLocksmith = useFileLocksmiths()
useWorkers()

let dir: string
beforeEach(() => {
  dir = createTempDir()
})
afterEach(() => void vi.restoreAllMocks())

const noop = () => {}
const listSockets = () => readdirSync(dir).filter((name) => name.endsWith('.sock'))

function createPeer(): PeerMonitor {
  const peer = new PeerMonitor(dir, noop, noop)
  peer.listen(noop)
  onTestFinished(() => peer.close(true))
  return peer
}

/** Locks the mutex for a live process, and returns a function that unlocks it. */
function lockMutex(): () => void {
  appendFileSync(join(dir, MUTEX_FILE), `[>${createPeer().id} 0]`)
  return () => appendFileSync(join(dir, MUTEX_FILE), '\n')
}

test('has a socket whenever it claims the mutex, also to open the database and to take over', async () => {
  appendFileSync(join(dir, MUTEX_FILE), '[>2.AAAAAAAAAAA 0]')
  appendFileSync(join(dir, '2.AAAAAAAAAAA.life'), '')
  const { tryTakeOver } = DatabaseMutex.prototype
  const hadSocket = new Set<boolean>()
  vi.spyOn(DatabaseMutex.prototype, 'tryTakeOver').mockImplementation(function (this: DatabaseMutex, owner) {
    const isOwner = tryTakeOver.call(this, owner)
    hadSocket.add(existsSync(join(dir, `${getClaimant(this.readOwner())}.sock`)))
    return isOwner
  })
  await makeLocksmith(dir).acquire('k')
  expect([...hadSocket]).toEqual([true])
})

test('leaves the mutex to an owner that has only a socket, and rarely checks on it', async () => {
  lockMutex()
  const claim = readMutexOwner(dir)
  const peer = createPeer()
  const getStatus = vi.spyOn(peer, 'getStatus')
  let nowMs = 0
  const recovery = new MutexRecovery(dir, { now: () => nowMs })
  for (; nowMs < 2_000; nowMs += 5) await recovery.check(peer)
  expect(readMutexOwner(dir)).toBe(claim)
  expect(getStatus).toHaveBeenCalledTimes(11)
})

test('repeats no work while the mutex is locked', async () => {
  const unlock = lockMutex()
  const [open, listen] = [vi.spyOn(LockDatabase, 'open'), vi.spyOn(PeerSockets.prototype, 'listen')]
  const retries = vi.spyOn(MutexRecovery.prototype, 'check')
  const acquiring = makeLocksmith(dir).acquire('k')
  await until(() => retries.mock.calls.length >= 8)
  unlock()
  await acquiring
  expect(open).toHaveBeenCalledTimes(2)
  expect(listen).toHaveBeenCalledTimes(1)
})

test('checks only a few of the locksmiths that are already open', async () => {
  for (let i = 0; i < 12; i++) await makeLocksmith(dir).query()
  const [checkFiles, getStatus] = [vi.spyOn(DatabaseGuard.prototype, 'checkFiles'), vi.spyOn(PeerMonitor.prototype, 'getStatus')]
  await makeLocksmith(dir).query()
  await new Promise(setImmediate)
  expect(checkFiles).toHaveBeenCalledTimes(1)
  expect(getStatus).toHaveBeenCalledTimes(2)
})

test('is reachable in a directory that was replaced while it waited', async () => {
  lockMutex()
  const acquiring = makeLocksmith(dir).acquire('k')
  await until(() => listSockets().length === 2)
  rmSync(dir, { recursive: true })
  mkdirSync(dir)
  await acquiring
  const id = (listSockets()[0] as string).replace('.sock', '')
  expect(await new PeerSockets(dir, 'other', noop, noop).getStatus(id)).toBe('listening')
})

test('deletes its socket if it is closed while it waits', async () => {
  lockMutex()
  const locksmith = makeLocksmith(dir)
  const querying = getRejection(locksmith.query())
  await until(() => listSockets().length === 2)
  await Promise.all([locksmith.close(), querying])
  expect(listSockets()).toHaveLength(1)
})

test('deletes the socket of a process that was killed while it waited', async ({ skip }) => {
  const unlock = lockMutex()
  const [owner] = listSockets()
  skip(existsSync(join(dir, MARKER_FILE)), 'TMPDIR is on another mount than /tmp, so sockets stay in the lock directory')
  const [worker] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
  worker.acquire({ name: 'k' }).catch(noop)
  await until(() => listSockets().length === 2)
  const name = listSockets().find((socket) => socket !== owner) as string
  const target = readlinkSync(join(dir, name))
  await worker.process.kill()
  unlock()
  await makeLocksmith(dir).query()
  await until(() => !listSockets().includes(name))
  expect(existsSync(target)).toBe(false)
})

test('times out with LOCK_TIMEOUT while other processes keep committing', async () => {
  await makeLocksmith(dir).query()
  const unlock = lockMutex()
  let commits = 0
  const timer = setInterval(() => utimesSync(join(dir, 'locks.db-wal'), 0, ++commits), 1)
  startWaitsAtBlockedWrite()
  const error = await getRejection(makeLocksmith(dir).acquire('k', { waitMs: 300 })).finally(() => clearInterval(timer))
  unlock()
  expect(error).toMatchObject({ code: 'LOCK_TIMEOUT' })
})
