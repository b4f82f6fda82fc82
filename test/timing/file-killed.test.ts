import { readdirSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { spawnCrew, useFolders } from '../support/file/locks.js'
import { tempFolder } from '../support/file/sqlite.js'
import { Tail } from '../support/file/tail.js'
import { checkIntervals, type HistoryRecord } from '../support/histories/history.js'
import { cycle, tempFile } from '../support/processes/contention.js'
import type { LockWorker } from '../support/processes/lock-worker.js'
import { useWorkers } from '../support/processes/processes.js'
import { Random, seedFrom } from '../support/util/random.mjs'
import { until } from '../support/util/until.js'

/** Processes that lock in one folder are killed at any moment, again and again. `HALOCKSMITH_KILL_MS=300000` does it for five minutes. */

const makeLocksmith = useFolders()
useWorkers()

const FOR_MS = Number(process.env.HALOCKSMITH_KILL_MS ?? 20_000)
const CONTENDERS = 5
/** Started in advance, so that so many contend at any time. */
const SPARES = 3
/** At least so many are killed while they have the lock. A slow machine gets twice the time for them. */
const LEAST_HELD = 11

class Massacre {
  killed = 0
  /** How many of them had the lock. */
  killedHolders = 0
  /** By holder, as the history has them. */
  readonly killedNs = new Map<string, bigint>()
  readonly #folder = tempFolder()
  readonly #witnessFile = tempFile('history')
  readonly #tail = new Tail(this.#witnessFile)
  readonly #crew: LockWorker[] = []
  readonly #spares: Promise<LockWorker>[] = []

  constructor(private readonly random: Random) {
    onTestFinished(() => this.#tail.close())
  }

  async start(): Promise<void> {
    while (this.#spares.length < SPARES) this.#spares.push(this.#spawn())
    while (this.#crew.length < CONTENDERS) await this.#replace()
    await until(() => this.#tail.read().length > 0, { what: 'somebody entered', timeoutMs: 20_000 })
  }

  /** Kills one, half of the time whoever is inside, and waits until another enters. */
  async kill(): Promise<void> {
    this.#tail.read()
    const last = this.#tail.records.at(-1)
    const inside = this.#crew.findIndex(({ process }) => last?.kind === 'in' && last.holder === holderOf(process.pid))
    const index = inside >= 0 && this.random.next() < 0.5 ? inside : this.random.within([0, CONTENDERS - 1])
    const [victim] = this.#crew.splice(index, 1) as [LockWorker]
    const holder = holderOf(victim.process.pid)
    const killedNs = process.hrtime.bigint()
    this.killedNs.set(holder, killedNs)
    victim.process.signal('SIGKILL')
    const isNext = (record: HistoryRecord) => record.kind === 'in' && record.atNs > killedNs && record.holder !== holder
    // Leases last ten minutes, so another enters only if the death is noticed.
    await until(() => this.#tail.read().find(isNext), { what: 'another enters', everyMs: 2, timeoutMs: 20_000 })
    this.killed += 1
    if (this.#tail.records.findLast((record) => record.holder === holder)?.kind === 'in') this.killedHolders += 1
    await this.#replace()
  }

  /** Kills all. Returns what they wrote down. */
  async end(): Promise<readonly HistoryRecord[]> {
    const left = [...this.#crew, ...(await Promise.all(this.#spares))]
    for (const { process: worker } of left) {
      this.killedNs.set(holderOf(worker.pid), process.hrtime.bigint())
      await worker.kill()
    }
    this.#tail.read()
    return this.#tail.records
  }

  async #replace(): Promise<void> {
    this.#spares.push(this.#spawn())
    const worker = (await this.#spares.shift()) as LockWorker
    const options = { ttlMs: 600_000 }
    // No polling, so a waiter that misses a death is never rescued.
    await worker.suspendLongTimers(true)
    void cycle([worker], () => ({ names: ['k'], options, forMs: 2 * FOR_MS + 60_000, workMs: 4, witnessFile: this.#witnessFile }))
    this.#crew.push(worker)
  }

  async #spawn(): Promise<LockWorker> {
    const [worker] = await spawnCrew(this.#folder, 1)
    return worker as LockWorker
  }
}

const holderOf = (pid: number) => `${pid}.0`

test('no two are ever inside, and the next one enters', { timeout: 2 * FOR_MS + 120_000 }, async () => {
  const seed = seedFrom(process.env.HALOCKSMITH_FUZZ_SEED)
  const random = new Random(seed)
  const massacre = new Massacre(random)
  await massacre.start()
  const isEnough = () => massacre.killedHolders >= LEAST_HELD
  for (const startMs = performance.now(); performance.now() < startMs + (isEnough() ? FOR_MS : 2 * FOR_MS); ) {
    await Promise.all([massacre.kill(), delay(random.within([50, 300]))])
  }
  const report = checkIntervals(await massacre.end(), 1, massacre.killedNs)
  expect(report.violations, `seed ${seed}, ${massacre.killed} killed`).toEqual([])
  expect(massacre.killedHolders).toBeGreaterThanOrEqual(LEAST_HELD)
})

test('what killed processes leave in the folder is removed by those who come later', async () => {
  const folder = tempFolder()
  const crew = await spawnCrew(folder, 10)
  await Promise.all(crew.map((worker, i) => worker.acquire({ name: `${i}` })))
  await Promise.all(crew.map((worker) => worker.process.kill()))
  const before = readdirSync(folder)
  const locksmith = makeLocksmith(folder)
  await locksmith.acquire('k')
  // Of one process there are no more files than of ten.
  await until(() => readdirSync(folder).length < before.length / 2, { what: `less is there than ${before}` })
  expect((await locksmith.query()).held.map(({ name }) => name)).toEqual(['k'])
})
