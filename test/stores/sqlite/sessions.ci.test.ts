import { lstatSync, readdirSync, readlinkSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { DATABASE_FILE, filterProcessFiles } from '../../../src/store/sqlite/directory/file-names.js'
import { RemoteDatabase } from '../../support/file/remote-database.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { type LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { unpackRelease, V3_5_3 } from '../../support/released.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** Sessions end with their processes, also after a reboot. In a directory that only 3.5.3 has used, a trigger then prevents that. */

useWorkers()

type Version = '3.5.3' | 'this version'

let dir: string
beforeEach(() => {
  dir = createTempDir()
})

function start(version: Version): Promise<LockWorker> {
  return spawnLockWorker({ locksmith: { url: `file:${dir}` }, ...(version === '3.5.3' && { module: unpackRelease(V3_5_3) }) })
}

async function runJob(version: Version): Promise<void> {
  const worker = await start(version)
  await worker.release((await worker.acquire({ name: 'job' })).handle)
  await worker.close()
}

/** Kills a holder and deletes its socket in /tmp, as a reboot does. Resolves to a running process that has had the lock since. */
async function reboot(version: Version): Promise<LockWorker> {
  const holder = await start(version)
  const earlierFiles = readdirSync(dir)
  await holder.acquire({ name: 'job' })
  await holder.process.kill()
  const leftovers = filterProcessFiles(readdirSync(dir)).filter((name) => !earlierFiles.includes(name))
  for (const name of leftovers) if (lstatSync(join(dir, name)).isSymbolicLink()) rmSync(readlinkSync(join(dir, name)))
  const next = await start(version)
  await next.release((await next.acquire({ name: 'job' })).handle)
  return next
}

/** Returns a function that lists the process of each session. */
function watchSessions(): () => Promise<unknown[]> {
  const database = new RemoteDatabase(join(dir, DATABASE_FILE))
  return async () => (await database.read('SELECT process FROM sessions')).map(({ process }) => process)
}

/** Leaves a directory with sessions of ended processes, which cannot be deleted. Resolves to the function of {@link watchSessions}. */
async function damageDirectory(): Promise<() => Promise<unknown[]>> {
  const survivor = await reboot('3.5.3')
  const listSessions = watchSessions()
  await until(async () => !(await listSessions()).includes(''), { description: '3.5.3 deletes the empty session' })
  await survivor.close()
  const { length } = await listSessions()
  await runJob('3.5.3')
  expect(await listSessions()).toHaveLength(length + 1)
  return listSessions
}

describe.each<Version>(['this version', '3.5.3'])('after a reboot, in a directory that %s has created', (creator) => {
  beforeEach(() => runJob(creator))

  test('processes that close or crash leave no session and no file', async () => {
    const survivor = await reboot('this version')
    const listSessions = watchSessions()
    await until(async () => (await listSessions()).length === 1)
    await runJob('this version')
    const crashing = await start('this version')
    await crashing.acquire({ name: 'job' })
    await crashing.process.kill()
    await survivor.acquire({ name: 'job' })
    await until(() => filterProcessFiles(readdirSync(dir)).length === 2)
    await survivor.close()
    expect([await listSessions(), filterProcessFiles(readdirSync(dir))]).toEqual([[], []])
  })
})

describe('in a directory in which 3.5.3 no longer deletes sessions', () => {
  test('both versions delete them again, a running holder keeps its lock, and the next reboot clears the old ones', async () => {
    const listSessions = await damageDirectory()
    const oldSessions = await listSessions()
    const holder = await start('3.5.3')
    const held = await holder.acquire({ name: 'kept' })

    const newer = await start('this version')
    expect(await newer.tryAcquire({ name: 'kept' })).toBeNull()
    expect(await holder.release(held.handle)).toMatchObject({ released: true })
    for (const worker of [holder, newer]) await worker.close()
    await runJob('3.5.3')
    expect(oldSessions).toEqual(expect.arrayContaining(await listSessions()))

    await reboot('this version')
    await until(async () => (await listSessions()).length === 1)
  })

  test('the clean-up after a reboot checks a limited number of old sessions', async () => {
    const listSessions = await damageDirectory()
    const numbers = 'WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 2000)'
    await new RemoteDatabase(join(dir, DATABASE_FILE)).run(`${numbers} INSERT INTO sessions SELECT n, printf('2.%011d', n) FROM numbers`)
    const survivor = await reboot('this version')
    await until(async () => (await listSessions()).length < 2_000)
    await survivor.acquire({ name: 'job' })
    expect((await listSessions()).length).toBeGreaterThan(1_500)
  })

  test('a holder that was taken for dead notices its loss before its next renewal', async () => {
    await damageDirectory()
    const [holder, other] = await Promise.all([start('this version'), start('this version')])
    await holder.acquire({ name: 'k', handle: 'mine', options: { ttlMs: 600_000 } })
    await holder.process.pause()
    // Without these files, nothing shows that the holder is alive.
    for (const name of filterProcessFiles(readdirSync(dir))) rmSync(join(dir, name))
    await other.acquire({ name: 'k' })
    holder.process.resume()
    expect((await holder.waitForLoss('mine')).error.code).toBe('LOCK_LOST')
  })
})

describe.each<[Version, Version]>([
  ['3.5.3', 'this version'],
  ['this version', '3.5.3'],
])('%s creates the directory and keeps running, and %s joins', (firstVersion, secondVersion) => {
  test('after 3.5.3 has cleaned up as after a reboot, both hand off locks, and their sessions end', async () => {
    const [first, second] = await Promise.all([start(firstVersion), start(secondVersion)])
    const held = await first.acquire({ name: 'k' })
    expect(await second.tryAcquire({ name: 'k' })).toBeNull()
    await (await reboot('3.5.3')).close()

    await stopPolling(first, second)
    const next = second.acquire({ name: 'k' })
    await until(async () => (await first.query({ name: 'k' })).pending.length === 1)
    expect(await first.release(held.handle)).toMatchObject({ released: true })
    expect((await settles(next)).fencingToken).toBeGreaterThan(held.fencingToken)
    await second.process.kill()
    await settles(first.acquire({ name: 'k' }))
    await first.close()
    expect(await watchSessions()()).toEqual([])
  })
})
