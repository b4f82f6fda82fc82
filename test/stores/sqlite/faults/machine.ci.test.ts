import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { spawnLockWorkers, useFileLocksmiths } from '../../../support/file/locks.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { getRejection, waitForWaiters } from '../../../support/locksmiths.js'
import { LockWorker, spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { useMachineClocks } from '../../../support/processes/machine-clocks.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { type SpawnOptions, useWorkers } from '../../../support/processes/processes.js'
import { settles } from '../../../support/util/settles.js'

/** The SQLite store under system suspend, wall-clock changes, reboots and containers. */

const createLocksmith = useFileLocksmiths()
const spawnWorker = useWorkers()
const clocks = useMachineClocks()

const CONTAINER = new URL('../../../support/file/container.mjs', import.meta.url)
const DAY_MS = 86_400_000
const TTL_MS = 1_000

describe('holders keep their locks and waiters keep waiting when', () => {
  const EVENTS = {
    'the machine is suspended for a day': { slept: DAY_MS },
    'the virtual machine is paused': { paused: DAY_MS, wall: DAY_MS },
    'the wall clock is set forward': { wall: DAY_MS },
    'the wall clock is set back': { wall: -DAY_MS },
  }

  test.each(Object.entries(EVENTS))('%s', async (_, state) => {
    const locksmith = { url: `file:${createTempDir()}` }
    const workers = await Promise.all([1, 2].map(() => spawnLockWorker({ locksmith }, { env: clocks.env })))
    const [holder, other] = workers as [LockWorker, LockWorker]
    const { fencingToken } = await holder.acquire({ name: 'k', handle: 'mine', options: { ttlMs: TTL_MS } })
    clocks.set(state)
    expect(await getRejection(other.acquire({ name: 'k', options: { waitMs: 2 * TTL_MS } }))).toMatchObject({ code: 'LOCK_TIMEOUT' })
    expect(await holder.getState('mine')).toMatchObject({ state: 'held', held: true, aborted: false })
    const next = other.acquire({ name: 'k' })
    expect(await holder.release('mine')).toMatchObject({ released: true })
    expect((await next).fencingToken).toBeGreaterThan(fencingToken)
  })
})

describe('in separate namespaces', () => {
  beforeEach(({ skip }) => {
    try {
      execFileSync('unshare', ['--pid', '--fork', '--mount', '--mount-proc', '--net', 'true'], { stdio: 'pipe' })
    } catch (error) {
      skip(`not applicable: cannot create namespaces: ${error}`)
    }
  })

  async function spawnContainer(dir: string, binds: [from: string, to: string][] = [], options?: SpawnOptions): Promise<LockWorker> {
    const worker = new LockWorker(spawnWorker(CONTAINER, { locksmith: { url: `file:${dir}` }, binds }, options))
    await worker.process.next('ready')
    return worker
  }

  test('processes that share a directory exclude and notify each other, and detect process exit', async () => {
    const parent = createTempDir()
    const [dir, mountPoint] = [join(parent, 'locks'), join(parent, 'volume')]
    for (const path of [dir, mountPoint]) mkdirSync(path)
    const locksmith = createLocksmith(dir)
    const workerA = await spawnContainer(dir)
    const workerB = await spawnContainer(mountPoint, [[dir, mountPoint]])
    await stopPolling(workerA, workerB)
    await workerA.acquire({ name: 'k', handle: 'mine', options: { ttlMs: 600_000 } })
    expect(await workerB.tryAcquire({ name: 'k' })).toBeNull()
    const next = workerB.acquire({ name: 'k', options: { ttlMs: 600_000 } })
    await waitForWaiters(locksmith, 'k')
    await settles(Promise.all([next, workerA.release('mine')]))
    const reacquired = workerA.acquire({ name: 'k', options: { ttlMs: 600_000 } })
    await waitForWaiters(locksmith, 'k')
    await settles(Promise.all([reacquired, workerB.process.kill()]))
    const last = locksmith.acquire('k')
    await waitForWaiters(locksmith, 'k')
    await settles(Promise.all([last, workerA.process.kill()]))
  })

  test('only transferred locks survive a reboot, and tokens keep increasing despite a wrong wall clock', async () => {
    const dir = createTempDir()
    const [before] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    const { fencingToken } = await before.acquire({ name: 'k', options: { ttlMs: 600_000 } })
    await before.acquire({ name: 'passed on', handle: 'mine', options: { ttlMs: 600_000 } })
    await before.serialize('mine')
    await before.process.kill()

    const bootId = join(createTempDir('boot'), 'id')
    writeFileSync(bootId, '00000000-0000-4000-8000-000000000000\n')
    clocks.set({ wall: -DAY_MS })
    const after = await spawnContainer(dir, [[bootId, '/proc/sys/kernel/random/boot_id']], { env: clocks.env })
    expect((await settles(after.acquire({ name: 'k' }))).fencingToken).toBeGreaterThan(fencingToken)
    expect(await after.tryAcquire({ name: 'passed on' })).toBeNull()
  })
})
