// @ts-check
/** Runs acquire/release cycles with many concurrent claims in one process, and optionally records each hold in a history file. */
import { setTimeout as delay } from 'node:timers/promises'
import { serializeError } from './channel.mjs'
import { HistoryWriter } from './history-writer.mjs'
import { acquireFrom, getLockMode, getPrimitive } from './lock-specs.mjs'

/**
 * @typedef {object} CycleJob
 * @property {string[]} names each claim uses them round-robin
 * @property {import('./lock-specs.mjs').LockSpec} [recipe] default: `locksmith.acquire()`
 * @property {object} [options] passed to every acquire
 * @property {number} [claims] number of concurrent claims; default 1
 * @property {number} [cycles] total for all claims; default unlimited
 * @property {number} [forMs] no cycle starts after this time; default unlimited. Either this or `cycles` is required
 * @property {number} [workMs] hold time; default 0, which releases immediately
 * @property {number} [thinkMs] pause between a release and the next acquire; default 0
 * @property {string} [witnessFile] the history file; by default none is written
 */

/**
 * @typedef {object} CycleReport
 * @property {number[]} cycles number of cycles that each claim completed
 * @property {number[]} waitsMs the duration of each successful acquire
 * @property {number} lost number of locks that were lost during the hold, or found lost at the release
 * @property {{ name: string, code: string | undefined, message: string }[]} failures acquire errors, up to 1,000
 * @property {number} elapsedMs
 */

const MAX_FAILURES = 1_000
/** Pause after a failure, so that an unreachable server is not retried in a tight loop. */
const RETRY_DELAY_MS = 10

/**
 * @param {any} locksmith
 * @param {CycleJob} job
 * @param {AbortSignal} stop prevents new cycles and aborts pending acquires
 * @returns {Promise<CycleReport>}
 */
export async function runCycles(locksmith, job, stop) {
  const { names, recipe, options = {}, claims = 1, cycles = Infinity, forMs = Infinity, workMs = 0, thinkMs = 0 } = job
  if (cycles === Infinity && forMs === Infinity) throw new Error('cycles or forMs is required, or the loop would never end')
  const history = job.witnessFile === undefined ? undefined : new HistoryWriter(job.witnessFile)
  const startMs = performance.now()
  /** @type {CycleReport} */
  const report = { cycles: new Array(claims).fill(0), waitsMs: [], lost: 0, failures: [], elapsedMs: 0 }
  let startedCycles = 0

  /**
   * @param {number} claim
   * @param {string} name
   */
  async function cycle(claim, name) {
    const requestedMs = performance.now()
    const lock = await acquireFrom(getPrimitive(locksmith, name, recipe), 'acquire', recipe, { ...options, signal: stop })
    report.waitsMs.push(performance.now() - requestedMs)
    const hold = { name, holder: `${process.pid}.${claim}`, fencingToken: lock.fencingToken, ...getLockMode(recipe) }
    let isHeld = true
    const endHold = () => {
      if (isHeld) history?.leave(hold)
      isHeld = false
    }
    history?.enter(hold)
    // End the hold as soon as the lock is lost, as a well-behaved application would: another claim may hold it from then on.
    if (lock.signal.aborted) endHold()
    lock.signal.addEventListener('abort', endHold, { once: true })
    if (workMs > 0) await delay(workMs)
    const wasHeld = isHeld
    endHold()
    lock.signal.removeEventListener('abort', endHold)
    const { released } = await lock.release()
    if (!wasHeld || !released) report.lost++
    report.cycles[claim] = (report.cycles[claim] ?? 0) + 1
  }

  /** @param {number} claim */
  async function work(claim) {
    for (let round = claim; !stop.aborted && startedCycles < cycles && performance.now() - startMs < forMs; round++) {
      startedCycles++
      try {
        await cycle(claim, names[round % names.length] ?? '')
        if (thinkMs > 0) await delay(thinkMs)
      } catch (error) {
        if (stop.aborted) return
        if (report.failures.length < MAX_FAILURES) report.failures.push(serializeError(error))
        await delay(RETRY_DELAY_MS)
      }
    }
  }

  await Promise.all(Array.from({ length: claims }, (_, claim) => work(claim)))
  history?.close()
  report.elapsedMs = performance.now() - startMs
  return report
}
