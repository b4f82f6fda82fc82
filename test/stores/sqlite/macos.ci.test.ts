import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { MARKER_FILE } from '../../../src/store/sqlite/directory/file-names.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { type LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useMachineClocks } from '../../support/processes/machine-clocks.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { unpackRelease, V3_5_3 } from '../../support/released.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** Processes that take the macOS branches, in a directory whose path is too long for a socket. */

useWorkers()
const clocks = useMachineClocks()

const HOUR_MS = 3_600_000
const execArgv = ['--require', fileURLToPath(new URL('../../support/file/macos.cjs', import.meta.url))]
const SOCKET_LOCATIONS = ['/tmp', 'the directory'] as const

function createLongPath(socketLocation: (typeof SOCKET_LOCATIONS)[number] = '/tmp'): string {
  const dir = join(createTempDir(), 'long'.repeat(30))
  mkdirSync(dir)
  if (socketLocation === 'the directory') writeFileSync(join(dir, MARKER_FILE), '')
  return dir
}

function start(dir: string, tempDir: string, module?: string): Promise<LockWorker> {
  const env = { ...clocks.env, TMPDIR: tempDir }
  return spawnLockWorker({ locksmith: { url: `file:${dir}` }, ...(module && { module }) }, { env, execArgv })
}

/** Resolves when the waiter has acquired and released the lock that the holder released. */
async function handOff(holder: LockWorker, waiter: LockWorker): Promise<void> {
  const held = await holder.acquire({ name: 'k' })
  const waiting = waiter.acquire({ name: 'k' })
  await until(async () => (await holder.query({ name: 'k' })).pending.length === 1)
  await holder.release(held.handle)
  await waiter.release((await settles(waiting)).handle)
}

describe.each(SOCKET_LOCATIONS)('with sockets in %s', (location) => {
  test('processes with different temporary directories notify each other, also after those are emptied, and leave no files', async () => {
    const dir = createLongPath(location)
    const tempDirs = [createTempDir('t'), createTempDir('t')] as const
    const workers = await Promise.all([start(dir, tempDirs[0]), start(dir, tempDirs[1])])
    await stopPolling(...workers)
    for (const worker of workers) await worker.query()
    for (const tempDir of tempDirs) for (const file of readdirSync(tempDir)) rmSync(join(tempDir, file))
    await handOff(workers[0], workers[1])
    await handOff(workers[1], workers[0])
    for (const worker of workers) await worker.close()
    expect([dir, ...tempDirs].flatMap((path) => readdirSync(path)).filter((file) => /^halocksmith-|\.sock$/.test(file))).toEqual([])
  })

  test('processes of 3.5.3 and of this version can each connect to the other', async () => {
    const [dir, tempDir] = [createLongPath(location), createTempDir('t')]
    const module = unpackRelease(V3_5_3)
    const [older, newer, otherNewer] = await Promise.all([start(dir, tempDir, module), start(dir, tempDir), start(dir, tempDir)])
    await stopPolling(older, newer, otherNewer)
    // The waiter opens the connection. It is then reused, so each direction needs its own pair.
    await handOff(newer, older)
    await handOff(older, otherNewer)
  })
})

test.each([
  ['this version', undefined],
  ['3.5.3', unpackRelease(V3_5_3)],
])('a process of %s that cannot link to the directory still finds the socket of a holder without a file lock', async (_, module) => {
  const [dir, tempDir] = [createLongPath('the directory'), createTempDir('t')]
  const [unlinked, holder] = await Promise.all([start(dir, tempDir, module), start(dir, tempDir)])
  await unlinked.query()
  const link = readdirSync(tempDir).find((name) => !name.endsWith('.sock')) as string
  await holder.acquire({ name: 'k', handle: 'mine' })
  // An empty file takes the place of the link, and of each liveness file.
  const livenessFiles = readdirSync(dir).filter((name) => name.endsWith('.life'))
  for (const path of [join(tempDir, link), ...livenessFiles.map((name) => join(dir, name))]) {
    rmSync(path)
    writeFileSync(path, '')
  }
  expect(await unlinked.tryAcquire({ name: 'k' })).toBeNull()
  expect(await holder.release('mine')).toMatchObject({ released: true })
})

test('a process that cannot listen emits NO_WAKE_UP once, and only if it waits', async () => {
  const dir = createLongPath('the directory')
  const missing = join(createTempDir('t'), 'missing')
  const [holder, waiter] = await Promise.all([start(dir, missing), start(dir, missing)])
  // This opens the store before anything listens for warnings.
  await waiter.query()
  await handOff(holder, waiter)
  await handOff(holder, waiter)
  await until(() => waiter.process.output.includes('NO_WAKE_UP'))
  expect(waiter.process.output.match(/NO_WAKE_UP/g)).toHaveLength(1)
  expect(holder.process.output).not.toContain('NO_WAKE_UP')
})

test('sleep, during which the monotonic clock runs, counts exactly once', async () => {
  const [dir, tempDir] = [createLongPath(), createTempDir('t')]
  const daily = { keepMs: 24 * HOUR_MS }
  const asleep = (ms: number) => ({ wall: ms, paused: -ms })
  const holder = await start(dir, tempDir)
  await holder.acquire({ name: 'bound', handle: 'bound' })
  await holder.acquire({ name: 'leased', handle: 'leased', options: { ttlMs: HOUR_MS, autoExtend: false } })
  await holder.tryOnce('job', daily)
  await holder.process.pause()
  clocks.set(asleep(23 * HOUR_MS))

  const other = await start(dir, tempDir)
  expect(await other.tryOnce('job', daily)).toBe(false)
  expect(await other.tryAcquire({ name: 'bound' })).toBeNull()
  expect(await other.tryAcquire({ name: 'leased' })).not.toBeNull()
  holder.process.resume()
  expect(await holder.getState('leased')).toMatchObject({ held: false })
  expect(await holder.getState('bound')).toMatchObject({ held: true })
  expect(await holder.tryOnce('job', daily)).toBe(false)
  clocks.set(asleep(25 * HOUR_MS))
  expect(await holder.tryOnce('job', daily)).toBe(true)
})
