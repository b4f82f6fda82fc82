/** Locks in PostgreSQL, for the process of a test and for others that it starts. */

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

/** Lets the tests of a file or suite make locksmiths, which are closed after each test. */
export function useLocksInPostgres(): (options: LocksmithOptions) => Locksmith {
  // Nothing is batched by a number of calls there, and the option is refused. Processes inherit it.
  const { batchLimit: _, ...mode } = MODE
  process.env.HALOCKSMITH_TEST_OPTIONS = JSON.stringify(mode)
  const open: Locksmith[] = []
  afterEach(async () => {
    await Promise.all(open.splice(0).map((locksmith) => locksmith.close()))
  })
  return (options) => {
    const locksmith = createLocksmith({ ...mode, ...options })
    open.push(locksmith)
    return locksmith
  }
}

/** Starts processes that all lock in one database. */
export function spawnCrew(url: string, count: number, options: LocksmithOptions = {}): Promise<LockWorker[]> {
  return Promise.all(Array.from({ length: count }, () => spawnLockWorker({ locksmith: { url, ...options } })))
}

/** Asserts that this is refused instead of waiting, for a reason that the message names, with what to do about it; and that the password is nowhere in the error. */
export async function expectRefusal(work: () => Promise<unknown>, ...words: readonly RegExp[]): Promise<void> {
  const error = await settles(errorOf(Promise.resolve().then(work)))
  expect(['LOCK_UNAVAILABLE', 'LOCK_OPTION'], inspect(error)).toContain(error.code)
  for (const word of words) expect(error.message).toMatch(word)
  expectNoSecret(error)
}

/** Asserts that nobody finds a password in what is printed of a value. */
export function expectNoSecret(value: unknown, password = PASSWORD): void {
  const printed = inspect(value, { depth: 20, showHidden: true, maxStringLength: null, maxArrayLength: null })
  for (const form of [password, encodeURIComponent(password)]) expect(printed).not.toContain(form)
}

/** Processes that lock one name as often as they can, each with one claim, and write down when they are inside. */
export class Contenders {
  readonly #witnessFile = tempFile('history')
  readonly #tail = new Tail(this.#witnessFile)
  readonly #cycles: Promise<CycleReport[]>

  private constructor(private readonly crew: readonly LockWorker[]) {
    onTestFinished(() => this.#tail.close())
    const job = { names: ['k'], forMs: 600_000, workMs: 4, witnessFile: this.#witnessFile }
    this.#cycles = cycle(crew, () => job)
  }

  /** Resolves when each has started, and somebody was inside. */
  static async start(url: string, options: LocksmithOptions = {}, count = 5): Promise<Contenders> {
    const contenders = new Contenders(await spawnCrew(url, count, options))
    await contenders.entered(0n)
    return contenders
  }

  /** Resolves to how long it took from a moment until somebody entered, on a machine that runs. */
  async entered(sinceNs = process.hrtime.bigint()): Promise<number> {
    const find = () => this.#tail.read().find(({ kind, atNs }) => kind === 'in' && atNs > sinceNs)
    const { result, standstillMs } = await withStandstill(() => until(find, { what: 'somebody enters', timeoutMs: 30_000 }))
    return Math.max(0, Number(result.atNs - sinceNs) / NS_PER_MS - standstillMs)
  }

  /** Ends it. Resolves to what the witness saw, and to what the processes say. */
  async end(): Promise<HistoryReport & { failures: CycleReport['failures'] }> {
    await Promise.all(this.crew.map((worker) => worker.stopCycles()))
    const reports = await this.#cycles
    this.#tail.read()
    return { ...checkIntervals(this.#tail.records, 1), failures: reports.flatMap(({ failures }) => failures) }
  }
}
