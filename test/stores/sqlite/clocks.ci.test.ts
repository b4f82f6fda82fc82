import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { processState } from '../../../scripts/servers/processes.mjs'
import { DATABASE_FILE } from '../../../src/store/sqlite/directory/file-names.js'
import { openDatabase, openReadOnly } from '../../../src/store/sqlite/driver.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { type LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { type ClockOffsets, useMachineClocks } from '../../support/processes/machine-clocks.js'
import { useWorkers } from '../../support/processes/processes.js'
import { unpackRelease, V3_5_3 } from '../../support/released.js'

/** Processes with different clocks and boot ids share one time. `test/package` repeats the basics on Bun and Deno themselves. */

useWorkers()
const clocks = useMachineClocks()

const HOUR_MS = 3_600_000
const DAILY = { keepMs: 24 * HOUR_MS }
const LEASE = { ttlMs: HOUR_MS, autoExtend: false }

const preload = (file: string) => ['--require', fileURLToPath(new URL(`../../support/file/${file}.cjs`, import.meta.url))]
const KINDS = {
  'Node.js': {},
  'own origin': { execArgv: preload('process-relative-hrtime') },
  'no boot id': { execArgv: preload('hidden-boot-id') },
  'other boot id': { execArgv: preload('other-boot-id') },
  '3.5.3': { module: unpackRelease(V3_5_3) },
} satisfies Record<string, { execArgv?: string[]; module?: string }>
type Kind = keyof typeof KINDS

function start(kind: Kind, directory: string): Promise<LockWorker> {
  const { module, execArgv = [] }: { execArgv?: string[]; module?: string } = KINDS[kind]
  return spawnLockWorker({ locksmith: { url: `file:${directory}` }, ...(module && { module }) }, { env: clocks.env, execArgv })
}

/** Runs a job in a new process, as cron does. Resolves to whether the job ran. */
async function runJob(kind: Kind, directory: string): Promise<boolean> {
  const worker = await start(kind, directory)
  const ran = await worker.tryOnce('job', DAILY)
  await worker.close()
  return ran
}

/** The system clock and the uptime advance, and the monotonic clock does not. */
const asleep = (ms: number): ClockOffsets => ({ wall: ms, paused: -ms, slept: ms })

async function nextToken(worker: LockWorker): Promise<number> {
  const { handle, fencingToken } = await worker.acquire({ name: 'tokens' })
  await worker.release(handle)
  return fencingToken
}

async function expectIncreasingTokens(workers: readonly LockWorker[], lastToken = 0): Promise<void> {
  const tokens = [lastToken]
  for (let round = 0; round < 20; round++) for (const worker of workers) tokens.push(await nextToken(worker))
  expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b))
}

test.each<[Kind, Kind]>([
  ['Node.js', 'own origin'],
  ['own origin', 'own origin'],
  ['Node.js', 'no boot id'],
  ['own origin', '3.5.3'],
  ['no boot id', '3.5.3'],
  ['3.5.3', 'own origin'],
  ['3.5.3', 'no boot id'],
])('%s holds, %s opens the store: locks stay held, and both agree on the time', async (firstKind, secondKind) => {
  const directory = createTempDir()
  const [first, second] = await Promise.all([start(firstKind, directory), start(secondKind, directory)])
  await first.acquire({ name: 'bound', handle: 'bound' })
  const sinceMs = performance.now()
  await first.acquire({ name: 'leased', options: LEASE })

  expect(await second.tryAcquire({ name: 'bound' })).toBeNull()
  for (const worker of [second, first]) {
    const remainingMs = (await worker.query({ name: 'leased' })).held[0]?.expiresInMs
    expect(remainingMs).toBeLessThan(HOUR_MS + 10)
    expect(remainingMs).toBeGreaterThan(HOUR_MS - 10 - (performance.now() - sinceMs))
  }
  await expectIncreasingTokens([first, second])
  expect(await first.release('bound')).toMatchObject({ released: true })

  await first.acquire({ name: 'bound' })
  await first.process.kill()
  expect(await second.tryAcquire({ name: 'bound' })).not.toBeNull()
})

describe.each<Kind>(['Node.js', 'own origin'])('%s', (kind) => {
  test('sleep counts toward cached results and leases, and does not expire the lock of a live process', async () => {
    const directory = createTempDir()
    const holder = await start(kind, directory)
    await holder.acquire({ name: 'bound', handle: 'bound' })
    await holder.acquire({ name: 'leased', handle: 'leased', options: LEASE })
    await holder.tryOnce('job', DAILY)
    await holder.process.pause()
    clocks.set(asleep(23 * HOUR_MS))

    const other = await start(kind, directory)
    expect(await other.tryOnce('job', DAILY)).toBe(false)
    expect(await other.tryAcquire({ name: 'bound' })).toBeNull()
    expect(await other.tryAcquire({ name: 'leased' })).not.toBeNull()
    holder.process.resume()
    expect(await holder.getState('leased')).toMatchObject({ held: false })
    expect(await holder.getState('bound')).toMatchObject({ held: true })
    // Both processes have noticed the sleep, which must count once.
    expect(await holder.tryOnce('job', DAILY)).toBe(false)

    clocks.set(asleep(25 * HOUR_MS))
    expect(await holder.tryOnce('job', DAILY)).toBe(true)
    await expectIncreasingTokens([holder, other])
  })

  test.each([48 * HOUR_MS, -48 * HOUR_MS])('setting the system clock by %d ms expires nothing, and tokens increase', async (wall) => {
    const directory = createTempDir()
    const holder = await start(kind, directory)
    await holder.acquire({ name: 'leased', options: LEASE })
    await holder.tryOnce('job', DAILY)
    const lastToken = await nextToken(holder)
    await holder.process.pause()
    clocks.set({ wall })

    const other = await start(kind, directory)
    expect(await other.tryOnce('job', DAILY)).toBe(false)
    const stolen = await other.tryAcquire({ name: 'leased' })
    // The lock of a holder that was killed is released, which is not the fault that this test looks for.
    expect(processState(holder.process.pid), holder.process.output).toBe('stopped')
    expect(stolen).toBeNull()
    holder.process.resume()
    await expectIncreasingTokens([other, holder], lastToken)

    clocks.set({ ...asleep(25 * HOUR_MS), wall: wall + 25 * HOUR_MS })
    expect(await other.tryOnce('job', DAILY)).toBe(true)
  })
})

test("a release that deletes a lock's last token records the time in its place", async () => {
  const directory = createTempDir()
  const token = await nextToken(await start('Node.js', directory))
  const db = openReadOnly(join(directory, DATABASE_FILE))
  const row = db.prepare('SELECT time_ms, (SELECT count(*) FROM names) AS names FROM clock').get() as { time_ms: number; names: number }
  db.close()
  expect(row.names).toBe(0)
  expect(row.time_ms * 1_000).toBeGreaterThan(token)
})

test('tokens increase after a power loss that undoes the last commits, even if the date is then behind', async () => {
  const directory = createTempDir()
  // The reboot ends this additional uptime.
  clocks.set({ paused: -HOUR_MS })
  const before = await start('Node.js', directory)
  await nextToken(before)
  clocks.set({ paused: -HOUR_MS - 5_000, wall: 5_000 })
  const lastToken = await nextToken(before)
  await before.process.kill()
  // Undoes the commits since the clock's last checkpoint. They have left only their time.
  const db = openDatabase(join(directory, DATABASE_FILE))
  db.exec('UPDATE clock SET time_ms = checkpoint_ms')
  db.close()

  clocks.set({ wall: -48 * HOUR_MS })
  expect(await nextToken(await start('other boot id', directory))).toBeGreaterThan(lastToken)
})

test("processes that see different dates and boot ids neither steal each other's locks nor advance the time", async () => {
  const directory = createTempDir()
  const first = await spawnLockWorker({ locksmith: { url: `file:${directory}` } })
  const second = await start('other boot id', directory)
  await first.acquire({ name: 'bound' })
  const sinceMs = performance.now()
  await first.acquire({ name: 'leased', options: LEASE })
  expect(await second.tryAcquire({ name: 'bound' })).toBeNull()

  clocks.set({ wall: 48 * HOUR_MS })
  await expectIncreasingTokens([first, second])
  const remainingMs = (await second.query({ name: 'leased' })).held[0]?.expiresInMs
  expect(remainingMs).toBeGreaterThan(HOUR_MS - 10 - (performance.now() - sinceMs))
})

describe('with no process running in between, a daily job', () => {
  test.each<[string, Kind, ClockOffsets, boolean]>([
    ['runs after a night of sleep', 'Node.js', asleep(25 * HOUR_MS), true],
    ['does not run when the system clock is set ahead', 'Node.js', { wall: 25 * HOUR_MS }, false],
    ['runs after a reboot that no boot id reveals', 'no boot id', { wall: 25 * HOUR_MS, paused: -60_000 }, true],
    ['runs a day after the system clock was set back', 'no boot id', { ...asleep(25 * HOUR_MS), wall: -HOUR_MS }, true],
  ])('%s', async (_, kind, state, runs) => {
    const directory = createTempDir()
    expect(await runJob(kind, directory)).toBe(true)
    clocks.set(state)
    expect(await runJob(kind, directory)).toBe(runs)
  })

  test('does not run early after one boot with a date that was years behind', async () => {
    const directory = createTempDir()
    expect(await runJob('no boot id', directory)).toBe(true)
    clocks.set({ wall: -2 * 365 * 24 * HOUR_MS, paused: -60_000 })
    expect(await runJob('no boot id', directory)).toBe(false)
    clocks.set({ wall: HOUR_MS, paused: -120_000 })
    expect(await runJob('no boot id', directory)).toBe(false)
  })
})

describe('with 3.5.3', () => {
  test.each<[Kind, Kind]>([
    ['3.5.3', 'Node.js'],
    ['Node.js', '3.5.3'],
  ])('%s holds, %s runs beside it: a sleep counts once', async (firstKind, secondKind) => {
    const directory = createTempDir()
    const [first, second] = await Promise.all([start(firstKind, directory), start(secondKind, directory)])
    await first.acquire({ name: 'leased', options: LEASE })
    await first.tryOnce('job', DAILY)
    await nextToken(second)
    clocks.set(asleep(23 * HOUR_MS))
    expect(await second.tryAcquire({ name: 'leased' })).not.toBeNull()
    for (const worker of [first, second]) expect(await worker.tryOnce('job', DAILY)).toBe(false)
    await expectIncreasingTokens([first, second])
  })

  test("each version continues from the other's time, even after a sleep", async () => {
    const directory = createTempDir()
    expect(await runJob('3.5.3', directory)).toBe(true)
    expect(await runJob('Node.js', directory)).toBe(false)
    clocks.set(asleep(25 * HOUR_MS))
    expect(await runJob('Node.js', directory)).toBe(true)
    clocks.set(asleep(48 * HOUR_MS))
    expect(await runJob('3.5.3', directory)).toBe(false)
    clocks.set(asleep(50 * HOUR_MS))
    expect(await runJob('3.5.3', directory)).toBe(true)
  })
})
