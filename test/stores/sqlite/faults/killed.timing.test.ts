import { readdirSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { spawnLockWorkers, useFileLocksmiths } from '../../../support/file/locks.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { checkIntervals, type HoldRecord } from '../../../support/histories/history.js'
import { HistoryTail } from '../../../support/histories/history-tail.js'
import { createTempFile, startCycles } from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { parseSeed, Random } from '../../../support/util/random.mjs'
import { until } from '../../../support/util/until.js'

/** Repeatedly kills processes that share a lock directory, at random moments. `HALOCKSMITH_KILL_MS=300000` runs for five minutes. */

const makeLocksmith = useFileLocksmiths()
useWorkers()

const DURATION_MS = Number(process.env.HALOCKSMITH_KILL_MS ?? 20_000)
const CONTENDERS = 5
/** Workers spawned in advance, so that the number of contenders stays constant. */
const STANDBY_WORKERS = 3
/** Minimum number of workers killed while they hold the lock. A slow machine gets up to twice the duration to reach it. */
const MIN_KILLED_HOLDERS = 11

class KillFixture {
  killed = 0
  /** Number of workers that held the lock when they were killed. */
  killedHolders = 0
  /** Time of each kill, keyed by the holder id used in the history. */
  readonly killedNs = new Map<string, bigint>()
  readonly #dir = createTempDir()
  readonly #historyFile = createTempFile('history')
  readonly #tail = new HistoryTail(this.#historyFile)
  readonly #workers: LockWorker[] = []
  readonly #standbyWorkers: Promise<LockWorker>[] = []

  constructor(private readonly random: Random) {
    onTestFinished(() => this.#tail.close())
  }

  async start(): Promise<void> {
    while (this.#standbyWorkers.length < STANDBY_WORKERS) this.#standbyWorkers.push(this.#spawn())
    while (this.#workers.length < CONTENDERS) await this.#replace()
    await until(() => this.#tail.read().length > 0, { description: 'a worker acquires the lock', timeoutMs: 20_000 })
  }

  /** Kills the holder half of the time, otherwise a random worker, and waits until another worker acquires the lock. */
  async kill(): Promise<void> {
    this.#tail.read()
    const last = this.#tail.records.at(-1)
    const holderIndex = this.#workers.findIndex(({ process }) => last?.kind === 'in' && last.holder === toHolderId(process.pid))
    const index = holderIndex >= 0 && this.random.next() < 0.5 ? holderIndex : this.random.intInRange([0, CONTENDERS - 1])
    const [victim] = this.#workers.splice(index, 1) as [LockWorker]
    const holder = toHolderId(victim.process.pid)
    const killedNs = process.hrtime.bigint()
    this.killedNs.set(holder, killedNs)
    victim.process.signal('SIGKILL')
    const isNext = (record: HoldRecord) => record.kind === 'in' && record.atNs > killedNs && record.holder !== holder
    // Leases last ten minutes, so another worker acquires the lock only if the exit is detected.
    await until(() => this.#tail.read().find(isNext), { description: 'another worker acquires the lock', intervalMs: 2, timeoutMs: 20_000 })
    this.killed += 1
    if (this.#tail.records.findLast((record) => record.holder === holder)?.kind === 'in') this.killedHolders += 1
    await this.#replace()
  }

  /** Kills all workers and returns the history that they recorded. */
  async end(): Promise<readonly HoldRecord[]> {
    const remaining = [...this.#workers, ...(await Promise.all(this.#standbyWorkers))]
    for (const { process: worker } of remaining) {
      this.killedNs.set(toHolderId(worker.pid), process.hrtime.bigint())
      await worker.kill()
    }
    this.#tail.read()
    return this.#tail.records
  }

  async #replace(): Promise<void> {
    this.#standbyWorkers.push(this.#spawn())
    const worker = (await this.#standbyWorkers.shift()) as LockWorker
    const options = { ttlMs: 600_000 }
    // Disable polling, which would hide a missed exit notification.
    await worker.suspendLongTimers(true)
    void startCycles([worker], () => ({
      names: ['k'],
      options,
      forMs: 2 * DURATION_MS + 60_000,
      workMs: 4,
      witnessFile: this.#historyFile,
    }))
    this.#workers.push(worker)
  }

  async #spawn(): Promise<LockWorker> {
    const [worker] = await spawnLockWorkers(this.#dir, 1)
    return worker as LockWorker
  }
}

const toHolderId = (pid: number) => `${pid}.0`

test('preserves mutual exclusion and progress while processes are killed', { timeout: 2 * DURATION_MS + 120_000 }, async () => {
  const seed = parseSeed(process.env.HALOCKSMITH_FUZZ_SEED)
  const random = new Random(seed)
  const fixture = new KillFixture(random)
  await fixture.start()
  const isEnough = () => fixture.killedHolders >= MIN_KILLED_HOLDERS
  for (const startMs = performance.now(); performance.now() < startMs + (isEnough() ? DURATION_MS : 2 * DURATION_MS); ) {
    await Promise.all([fixture.kill(), delay(random.intInRange([50, 300]))])
  }
  const report = checkIntervals(await fixture.end(), 1, fixture.killedNs)
  expect(report.violations, `seed ${seed}, ${fixture.killed} killed`).toEqual([])
  expect(fixture.killedHolders).toBeGreaterThanOrEqual(MIN_KILLED_HOLDERS)
})

test('removes the files that killed processes left in the directory', async () => {
  const dir = createTempDir()
  const workers = await spawnLockWorkers(dir, 10)
  await Promise.all(workers.map((worker, i) => worker.acquire({ name: `${i}` })))
  await Promise.all(workers.map((worker) => worker.process.kill()))
  const before = readdirSync(dir)
  const locksmith = makeLocksmith(dir)
  await locksmith.acquire('k')
  // Only the files of this process remain, in place of those of ten.
  await until(() => readdirSync(dir).length < before.length / 2, { description: `fewer files remain than ${before}` })
  expect((await locksmith.query()).held.map(({ name }) => name)).toEqual(['k'])
})
