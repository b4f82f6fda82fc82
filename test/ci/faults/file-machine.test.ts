import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { spawnCrew, useFolders } from '../../support/file/locks.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import { LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useMachineClocks } from '../../support/processes/machine-clocks.js'
import { stopPolling } from '../../support/processes/polling.js'
import { type SpawnOptions, useWorkers } from '../../support/processes/processes.js'
import { settles } from '../../support/util/settles.js'

/** Locks in a folder on a machine that sleeps, whose date is set, which is started anew, and which has containers. */

const makeLocksmith = useFolders()
const spawnWorker = useWorkers()
const clocks = useMachineClocks()

const CONTAINER = new URL('../../support/file/container.mjs', import.meta.url)
const DAY_MS = 86_400_000
const TTL_MS = 1_000

describe('holders keep their locks, and others go on waiting, when', () => {
  const EVENTS = {
    'the machine sleeps for a day': { slept: DAY_MS },
    'it is a virtual one that is paused': { paused: DAY_MS, wall: DAY_MS },
    'the date is set ahead': { wall: DAY_MS },
    'the date is set back': { wall: -DAY_MS },
  }

  test.each(Object.entries(EVENTS))('%s', async (_, state) => {
    const locksmith = { url: `file:${tempFolder()}` }
    const crew = await Promise.all([1, 2].map(() => spawnLockWorker({ locksmith }, { env: clocks.env })))
    const [holder, other] = crew as [LockWorker, LockWorker]
    const { fencingToken } = await holder.acquire({ name: 'k', handle: 'mine', options: { ttlMs: TTL_MS } })
    clocks.set(state)
    expect(await errorOf(other.acquire({ name: 'k', options: { waitMs: 2 * TTL_MS } }))).toMatchObject({ code: 'LOCK_TIMEOUT' })
    expect(await holder.look('mine')).toMatchObject({ state: 'held', held: true, aborted: false })
    const next = other.acquire({ name: 'k' })
    expect(await holder.release('mine')).toMatchObject({ released: true })
    expect((await next).fencingToken).toBeGreaterThan(fencingToken)
  })
})

describe('in namespaces of their own', () => {
  beforeEach(({ skip }) => {
    try {
      execFileSync('unshare', ['--pid', '--fork', '--mount', '--mount-proc', '--net', 'true'], { stdio: 'pipe' })
    } catch (error) {
      skip(`not applicable: there can be no containers here: ${error}`)
    }
  })

  async function spawnContainer(folder: string, binds: [from: string, to: string][] = [], options?: SpawnOptions): Promise<LockWorker> {
    const worker = new LockWorker(spawnWorker(CONTAINER, { locksmith: { url: `file:${folder}` }, binds }, options))
    await worker.process.next('ready')
    return worker
  }

  test('processes that share a folder exclude and wake each other, and see who has died', async () => {
    const parent = tempFolder()
    const [folder, elsewhere] = [join(parent, 'locks'), join(parent, 'volume')]
    for (const path of [folder, elsewhere]) mkdirSync(path)
    const locksmith = makeLocksmith(folder)
    const one = await spawnContainer(folder)
    const two = await spawnContainer(elsewhere, [[folder, elsewhere]])
    await stopPolling(one, two)
    await one.acquire({ name: 'k', handle: 'mine', options: { ttlMs: 600_000 } })
    expect(await two.tryAcquire({ name: 'k' })).toBeNull()
    const next = two.acquire({ name: 'k', options: { ttlMs: 600_000 } })
    await waitersOf(locksmith, 'k')
    await settles(Promise.all([next, one.release('mine')]))
    const back = one.acquire({ name: 'k', options: { ttlMs: 600_000 } })
    await waitersOf(locksmith, 'k')
    await settles(Promise.all([back, two.process.kill()]))
    const last = locksmith.acquire('k')
    await waitersOf(locksmith, 'k')
    await settles(Promise.all([last, one.process.kill()]))
  })

  test('after a restart only passed-on locks are held, and tokens go on though the date is wrong', async () => {
    const folder = tempFolder()
    const [before] = (await spawnCrew(folder, 1)) as [LockWorker]
    const { fencingToken } = await before.acquire({ name: 'k', options: { ttlMs: 600_000 } })
    await before.acquire({ name: 'passed on', handle: 'mine', options: { ttlMs: 600_000 } })
    await before.serialize('mine')
    await before.process.kill()

    const bootId = join(tempFolder('boot'), 'id')
    writeFileSync(bootId, '00000000-0000-4000-8000-000000000000\n')
    clocks.set({ wall: -DAY_MS })
    const after = await spawnContainer(folder, [[bootId, '/proc/sys/kernel/random/boot_id']], { env: clocks.env })
    expect((await settles(after.acquire({ name: 'k' }))).fencingToken).toBeGreaterThan(fencingToken)
    expect(await after.tryAcquire({ name: 'passed on' })).toBeNull()
  })
})
