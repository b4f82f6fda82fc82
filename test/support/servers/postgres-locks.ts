/** Helpers for using the PostgreSQL store from the test process and from its workers. */

import { inspect } from 'node:util'
import { afterEach, expect, onTestFinished } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { Tail } from '../file/tail.js'
import { checkIntervals, type HistoryReport } from '../histories/history.js'
import { errorOf } from '../locksmiths.js'
import { MODE } from '../mode.mjs'
import { cycle, tempFile } from '../processes/contention.js'
import { type CycleReport, type LockWorker, spawnLockWorker } from '../processes/lock-worker.js'
import { withStandstill } from '../processes/standstill.js'
import { settles } from '../util/settles.js'
import { until } from '../util/until.js'
import { PASSWORD } from './postgres-server.js'

const NS_PER_MS = 1e6

/** Returns a function that creates locksmiths, which are closed after each test. */
export function useLocksInPostgres(): (options: LocksmithOptions) => Locksmith {
  // The PostgreSQL store has no batch size and rejects `batchLimit`. Child processes inherit the variable.
  const { batchLimit: _, ...mode } = MODE
  process.env.HALOCKSMITH_TEST_OPTIONS = JSON.stringify(mode)
  const locksmiths: Locksmith[] = []
  afterEach(async () => {
    await Promise.all(locksmiths.splice(0).map((locksmith) => locksmith.close()))
  })
  return (options) => {
    const locksmith = createLocksmith({ ...mode, ...options })
    locksmiths.push(locksmith)
    return locksmith
  }
}

/** Starts lock workers that share one database. */
export function spawnCrew(url: string, count: number, options: LocksmithOptions = {}): Promise<LockWorker[]> {
  return Promise.all(Array.from({ length: count }, () => spawnLockWorker({ locksmith: { url, ...options } })))
}

/** Asserts that `work` rejects instead of waiting, that the message matches `patterns` (cause and fix), and that no password leaks. */
export async function expectRefusal(work: () => Promise<unknown>, ...patterns: readonly RegExp[]): Promise<void> {
  const error = await settles(errorOf(Promise.resolve().then(work)))
  expect(['LOCK_UNAVAILABLE', 'LOCK_OPTION'], inspect(error)).toContain(error.code)
  for (const pattern of patterns) expect(error.message).toMatch(pattern)
  expectNoSecret(error)
}

/** Asserts that the password does not appear when the value is inspected. */
export function expectNoSecret(value: unknown, password = PASSWORD): void {
  const printed = inspect(value, { depth: 20, showHidden: true, maxStringLength: null, maxArrayLength: null })
  for (const form of [password, encodeURIComponent(password)]) expect(printed).not.toContain(form)
}

/** Processes that acquire one lock as often as they can, each with one claim, and record their holds. */
export class Contenders {
  readonly #historyFile = tempFile('history')
  readonly #tail = new Tail(this.#historyFile)
  readonly #cycles: Promise<CycleReport[]>

  private constructor(private readonly workers: readonly LockWorker[]) {
    onTestFinished(() => this.#tail.close())
    const job = { names: ['k'], forMs: 600_000, workMs: 4, witnessFile: this.#historyFile }
    this.#cycles = cycle(workers, () => job)
  }

  /** Resolves when all processes have started and one has acquired the lock. */
  static async start(url: string, options: LocksmithOptions = {}, count = 5): Promise<Contenders> {
    const contenders = new Contenders(await spawnCrew(url, count, options))
    await contenders.entered(0n)
    return contenders
  }

  /** Resolves to the time from `sinceNs` until the next acquisition, excluding machine stalls. */
  async entered(sinceNs = process.hrtime.bigint()): Promise<number> {
    const find = () => this.#tail.read().find(({ kind, atNs }) => kind === 'in' && atNs > sinceNs)
    const { result, standstillMs: stallMs } = await withStandstill(() =>
      until(find, { what: 'a process acquires the lock', timeoutMs: 30_000 }),
    )
    return Math.max(0, Number(result.atNs - sinceNs) / NS_PER_MS - stallMs)
  }

  /** Stops the contention. Resolves to the history's report and the errors that the processes saw. */
  async end(): Promise<HistoryReport & { failures: CycleReport['failures'] }> {
    await Promise.all(this.workers.map((worker) => worker.stopCycles()))
    const reports = await this.#cycles
    this.#tail.read()
    return { ...checkIntervals(this.#tail.records, 1), failures: reports.flatMap(({ failures }) => failures) }
  }
}
