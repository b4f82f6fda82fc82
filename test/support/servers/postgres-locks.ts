/** Helpers for using the PostgreSQL store from the test process and from its workers. */

import { inspect } from 'node:util'
import { expect, onTestFinished } from 'vitest'
import type { LocksmithOptions } from '../../../src/index.js'
import { checkIntervals, type HistoryReport } from '../histories/history.js'
import { HistoryTail } from '../histories/history-tail.js'
import { getRejection } from '../locksmiths.js'
import { createTempFile, startCycles } from '../processes/contention.js'
import { type CycleReport, type LockWorker, spawnLockWorker } from '../processes/lock-worker.js'
import { measureStall } from '../processes/stall.js'
import { settles } from '../util/settles.js'
import { until } from '../util/until.js'
import { PASSWORD } from './postgres-server.js'

const NS_PER_MS = 1e6

/** Starts lock workers that share one database. */
export function spawnLockWorkers(url: string, count: number, options: LocksmithOptions = {}): Promise<LockWorker[]> {
  return Promise.all(Array.from({ length: count }, () => spawnLockWorker({ locksmith: { url, ...options } })))
}

/** Asserts that `work` rejects instead of waiting, that the message matches `patterns` (cause and fix), and that no password leaks. */
export async function expectPermanentError(work: () => Promise<unknown>, ...patterns: readonly RegExp[]): Promise<void> {
  const error = await settles(getRejection(Promise.resolve().then(work)))
  expect(['LOCK_UNAVAILABLE', 'LOCK_OPTION'], inspect(error)).toContain(error.code)
  for (const pattern of patterns) expect(error.message).toMatch(pattern)
  expectNoSecret(error)
}

/** Asserts that the password does not appear when the value is inspected. */
export function expectNoSecret(value: unknown, password = PASSWORD): void {
  const printed = inspect(value, { depth: 20, showHidden: true, maxStringLength: null, maxArrayLength: null })
  for (const form of [password, encodeURIComponent(password)]) expect(printed).not.toContain(form)
}

/** Processes that acquire locks as often as they can, each with as many claims as there are names, and record their holds. */
export class Contenders {
  readonly #historyFile = createTempFile('history')
  readonly #tail = new HistoryTail(this.#historyFile)
  readonly #cycles: Promise<CycleReport[]>

  private constructor(
    private readonly workers: readonly LockWorker[],
    names: string[],
  ) {
    onTestFinished(() => this.#tail.close())
    const job = { names, claims: names.length, forMs: 600_000, workMs: 4, witnessFile: this.#historyFile }
    this.#cycles = startCycles(workers, () => job)
  }

  /** Resolves when all processes have started and one has acquired the lock. */
  static async start(url: string, options: LocksmithOptions = {}, count = 5, names = ['k']): Promise<Contenders> {
    const contenders = new Contenders(await spawnLockWorkers(url, count, options), names)
    await contenders.measureNextAcquire(0n)
    return contenders
  }

  /** Resolves to the time from `sinceNs` until the next acquisition, excluding machine stalls. */
  async measureNextAcquire(sinceNs = process.hrtime.bigint()): Promise<number> {
    const find = () => this.#tail.read().find(({ kind, atNs }) => kind === 'in' && atNs > sinceNs)
    const { result, stallMs } = await measureStall(() => until(find, { description: 'a process acquires the lock', timeoutMs: 30_000 }))
    return Math.max(0, Number(result.atNs - sinceNs) / NS_PER_MS - stallMs)
  }

  /** Stops the contention. Resolves to the history's report and the errors that the processes saw. */
  async stop(): Promise<HistoryReport & { failures: CycleReport['failures'] }> {
    await Promise.all(this.workers.map((worker) => worker.stopCycles()))
    const reports = await this.#cycles
    this.#tail.read()
    return { ...checkIntervals(this.#tail.records, 1), failures: reports.flatMap(({ failures }) => failures) }
  }
}
