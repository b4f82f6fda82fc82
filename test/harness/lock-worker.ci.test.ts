import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { checkIntervals, readHoldRecords } from '../support/histories/history.js'
import { jainIndex } from '../support/histories/statistics.js'
import { type CycleJob, spawnLockWorker } from '../support/processes/lock-worker.js'
import { useWorkers } from '../support/processes/processes.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

// Uses a minimal lock instead of halocksmith, because these tests cover the harness.
const module = new URL('../support/processes/workers/fake-library.mjs', import.meta.url).href
const redis = useRedis()
useWorkers()

const spawn = (options: object = {}) => spawnLockWorker({ module, locksmith: { port: redis.port, ...options } })

describe('a lock in another process', () => {
  test('can be acquired, inspected and released', async () => {
    const [first, second] = await Promise.all([spawn(), spawn()])
    const lock = await first.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 5_000 } })
    expect(lock).toMatchObject({ handle: 'mine', name: 'n', names: ['n'], fencingToken: 1, state: 'held' })
    expect(await second.tryAcquire({ name: 'n' })).toBeNull()
    const state = await first.getState('mine')
    expect(state).toMatchObject({ state: 'held', aborted: false, held: true, error: undefined })
    expect(state.atNs).toBeGreaterThan(lock.atNs)
    expect(await first.release('mine')).toMatchObject({ released: true })
    expect(await second.acquire({ name: 'n' })).toMatchObject({ fencingToken: 2, handle: '#2' })
  })

  test('reports timestamps that are comparable with this process’s', async () => {
    const worker = await spawn()
    const before = process.hrtime.bigint()
    const { atNs } = await worker.acquire({ name: 'n' })
    expect(atNs).toBeGreaterThan(before)
    expect(atNs).toBeLessThan(process.hrtime.bigint())
  })

  test('can be aborted while waiting', async () => {
    const [first, second] = await Promise.all([spawn(), spawn()])
    await first.acquire({ name: 'n' })
    const waiting = second.acquire({ name: 'n', handle: 'w' })
    await second.abort('w', 'no longer wanted')
    await expect(waiting).rejects.toMatchObject({ name: 'Error', message: 'no longer wanted' })
  })

  test('reports a loss with its timestamp', async () => {
    const worker = await spawn()
    const requestedNs = process.hrtime.bigint()
    const { fencingToken } = await worker.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 50 } })
    const lost = await worker.waitForLoss('mine')
    expect(lost).toMatchObject({ fencingToken, error: { code: 'LOCK_LOST' } })
    expect(Number(lost.atNs - requestedNs) / 1e6).toBeGreaterThan(45)
    expect(await worker.getState('mine')).toMatchObject({ aborted: true, held: false, error: { code: 'LOCK_LOST' } })
  })

  test('can be sampled by a probe, which shows the effect of SIGSTOP', async () => {
    const worker = await spawn()
    await worker.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 600 } })
    await worker.startSampling('mine')
    await worker.process.pause()
    await until(async () => (await redis.command('EXISTS', 'trial:n')) === 0)
    worker.process.resume()
    await worker.waitForLoss('mine')
    const samples = await worker.stopSampling('mine')
    expect(samples[0]?.held).toBe(true)
    expect(samples.at(-1)?.held).toBe(false)
  })

  test('has its fenced write rejected if its token is stale', async () => {
    const worker = await spawn()
    await worker.acquire({ name: 'a', handle: 'old' })
    await worker.release('old')
    await worker.acquire({ name: 'a', handle: 'new' })
    expect(await worker.fencedWrite('old', redis.port, 'k', '1')).toBe(true)
    expect(await worker.fencedWrite('new', redis.port, 'k', '2')).toBe(true)
    expect(await worker.fencedWrite('old', redis.port, 'k', '3')).toBe(false)
    expect(await redis.command('HGET', 'k', 'value')).toBe('2')
  })

  test('does not respond while its process is blocked', async () => {
    const worker = await spawn()
    const { atNs } = await worker.acquire({ name: 'n', handle: 'mine' })
    const busy = worker.block(60)
    const { atNs: afterNs } = await worker.getState('mine')
    await busy
    expect(Number(afterNs - atNs) / 1e6).toBeGreaterThan(60)
  })

  test('reports remote errors, and the exit of its process', async () => {
    const worker = await spawn()
    await expect(worker.getState('none')).rejects.toThrow("unknown lock handle 'none'")
    const pending = worker.block(60_000)
    await worker.process.kill()
    await expect(pending).rejects.toThrow(/exited \(SIGKILL\)/)
    await expect(worker.getState('none')).rejects.toThrow(/exited/)
  })

  test('lets its process exit after close() and leave()', async () => {
    const worker = await spawn()
    await worker.close()
    worker.disconnect()
    expect(await worker.process.exited).toEqual({ code: 0, signal: null })
  })
})

describe('lock cycles in several processes', () => {
  const run = async (options: object, job: Partial<CycleJob>) => {
    const dir = mkdtempSync(join(tmpdir(), 'halocksmith-test-'))
    onTestFinished(() => rmSync(dir, { recursive: true }))
    const witnessFile = join(dir, 'witness')
    const workers = await Promise.all([spawn(options), spawn(options)])
    const fullJob = { names: ['n'], claims: 3, cycles: 40, workMs: 1, witnessFile, ...job }
    const reports = await Promise.all(workers.map((worker) => worker.runCycles(fullJob)))
    return { reports, history: readHoldRecords(witnessFile) }
  }

  test('pass with a correct lock', async () => {
    const { reports, history } = await run({}, {})
    expect(checkIntervals(history, 1)).toEqual({ entries: 80, maxPermitsInUse: 1, violations: [] })
    const cycles = reports.flatMap((report) => report.cycles)
    expect(cycles).toHaveLength(6)
    expect(cycles.reduce((sum, count) => sum + count)).toBe(80)
    expect(jainIndex(cycles)).toBeGreaterThan(0)
    expect(reports.flatMap(({ waitsMs }) => waitsMs)).toHaveLength(80)
    expect(reports).toMatchObject([
      { lost: 0, failures: [] },
      { lost: 0, failures: [] },
    ])
  })

  test('detect a lock without mutual exclusion', async () => {
    const { history } = await run({ exclusive: false }, {})
    expect(checkIntervals(history, 1).violations).toContainEqual(expect.stringMatching(/^acquired while held by/))
  })

  test('detect tokens that do not increase', async () => {
    const { history } = await run({ tokens: 'falling' }, { workMs: 0 })
    expect(checkIntervals(history, 1).violations).toContainEqual(expect.stringMatching(/^fencing token is not greater than/))
  })

  test('end a hold as soon as the lock is lost, and count the loss', async () => {
    const { reports, history } = await run({}, { options: { ttlMs: 10 }, workMs: 25, cycles: 3, claims: 1 })
    expect(reports.map(({ lost }) => lost)).toEqual([3, 3])
    expect(history.filter(({ kind }) => kind === 'out')).toHaveLength(6)
  })

  test('report failures, and stop after their duration', async () => {
    const { reports } = await run({}, { recipe: { kind: 'mutex' }, cycles: Number.POSITIVE_INFINITY, forMs: 30, claims: 1 })
    for (const { failures, cycles } of reports) {
      expect(cycles).toEqual([0])
      expect(failures[0]).toMatchObject({ name: 'TypeError' })
    }
  })

  test('can be stopped while waiting', async () => {
    const worker = await spawn()
    await worker.acquire({ name: 'n', handle: 'mine' })
    const report = worker.runCycles({ names: ['n'], forMs: 600_000 })
    await worker.stopCycles()
    expect(await report).toMatchObject({ cycles: [0], failures: [] })
  })

  test('are rejected without a count or a duration', async () => {
    await expect((await spawn()).runCycles({ names: ['n'] })).rejects.toThrow('cycles or forMs is required')
  })
})
