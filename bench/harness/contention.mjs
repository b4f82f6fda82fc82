// @ts-check
/** Repeated acquisitions of one contended lock: per-process sampling, and statistics over all processes. */
import { setTimeout as delay } from 'node:timers/promises'
import { sharedNowMs, waitAtMost } from './clock.mjs'
import { jainIndex, percentile } from './stats.mjs'

/**
 * @typedef {object} Contention
 * @property {string} name
 * @property {number} claims the number of concurrent claims in this process
 * @property {number} workMs how long each claim holds the lock; 0 releases it immediately
 * @property {number | undefined} [maxWorkMs] makes each duration of work a random one between `workMs` and this
 * @property {number} durationMs no new requests start after this time; pending ones may still acquire the lock, but are not counted
 */

/**
 * The measurements of one process.
 *
 * @typedef {object} ProcessResult
 * @property {Float64Array} samples flattened {@link Acquisition}s
 * @property {Float64Array} unserved pairs of claim and request time, for the claims that were still waiting at the end and were canceled
 * @property {number} errors the number of errors thrown by acquire or release
 * @property {string} [firstError]
 * @property {number} startedMs
 * @property {number} endMs
 * @property {number} elapsedMs until the queue was empty
 * @property {number} cpuMs CPU time during `elapsedMs`
 */

/**
 * One acquisition of the lock. Times come from `sharedNowMs`.
 *
 * @typedef {object} Acquisition
 * @property {string} claimant the process and the claim
 * @property {number} process
 * @property {number} requestedAtMs
 * @property {number} acquiredAtMs
 * @property {number} releasedAtMs just before the call to `release()`
 * @property {number} fencingToken 0 if the library has none
 */

/** The numbers per acquisition in `samples`. */
const FIELDS_PER_SAMPLE = 5
/** How long to wait for pending claims after the round ends. */
const GRACE_MS = 2_000

/**
 * Runs in a worker process.
 *
 * @param {import('../contenders/index.mjs').Locker} locker
 * @param {Contention} contention
 * @returns {Promise<ProcessResult>}
 */
export async function contend(locker, { name, claims, workMs, maxWorkMs = workMs, durationMs }) {
  const acquire = () => locker.acquire(name)
  /** @type {number[]} */
  const samples = []
  /** When each claim started waiting, or 0 if it is not waiting. */
  const waitingSinceMs = new Float64Array(claims)
  let isFinished = false
  let errors = 0
  /** @type {string | undefined} */
  let firstError
  const recordError = (/** @type {unknown} */ error) => {
    if (isFinished) return
    errors++
    firstError ??= String(error)
  }
  const cpuBefore = process.cpuUsage()
  const startedMs = sharedNowMs()
  const endMs = startedMs + durationMs
  const claimant = async (/** @type {number} */ claim) => {
    for (let requestedAtMs = sharedNowMs(); requestedAtMs < endMs; requestedAtMs = sharedNowMs()) {
      waitingSinceMs[claim] = requestedAtMs
      const held = await acquireWithRetry(acquire, endMs, recordError)
      if (held === undefined) return
      if (!isFinished) {
        waitingSinceMs[claim] = 0
        const acquiredAtMs = sharedNowMs()
        // After the round, skip the work to drain the queue.
        if (workMs > 0 && acquiredAtMs < endMs) await delay(workMs + Math.random() * (maxWorkMs - workMs))
        samples.push(claim, requestedAtMs, acquiredAtMs, sharedNowMs(), held.fencingToken ?? 0)
      }
      await held.release().catch(recordError)
    }
  }
  const settled = await waitAtMost(durationMs + GRACE_MS, Promise.all(Array.from({ length: claims }, (_, claim) => claimant(claim))))
  // From here on, a claim that acquires the lock releases it immediately.
  isFinished = true
  if (!settled) await locker.cancelWaiters?.()
  const unserved = [...waitingSinceMs].flatMap((sinceMs, claim) => (sinceMs === 0 ? [] : [claim, sinceMs]))
  const { user, system } = process.cpuUsage(cpuBefore)
  const usage = { elapsedMs: sharedNowMs() - startedMs, cpuMs: (user + system) / 1_000 }
  return { samples: Float64Array.from(samples), unserved: Float64Array.from(unserved), errors, firstError, startedMs, endMs, ...usage }
}

/**
 * Retries after errors until the round ends, like an application that needs the lock.
 *
 * @param {() => Promise<import('../contenders/index.mjs').LockHandle>} acquire
 * @param {number} endMs
 * @param {(error: unknown) => void} recordError
 * @returns {Promise<import('../contenders/index.mjs').LockHandle | undefined>}
 */
async function acquireWithRetry(acquire, endMs, recordError) {
  for (;;) {
    try {
      return await acquire()
    } catch (error) {
      recordError(error)
      if (sharedNowMs() >= endMs) return undefined
      // Yield, so that a library that throws immediately does not starve the event loop.
      await delay(0)
    }
  }
}

/**
 * @param {readonly Pick<ProcessResult, 'samples'>[]} processResults
 * @returns {Acquisition[]} in chronological order
 */
export function collectAcquisitions(processResults) {
  const acquisitions = processResults.flatMap(({ samples }, process) =>
    Array.from({ length: samples.length / FIELDS_PER_SAMPLE }, (_, i) => {
      const [claim = 0, requestedAtMs = 0, acquiredAtMs = 0, releasedAtMs = 0, fencingToken = 0] = samples.subarray(
        i * FIELDS_PER_SAMPLE,
        (i + 1) * FIELDS_PER_SAMPLE,
      )
      return { claimant: `${process}/${claim}`, process, requestedAtMs, acquiredAtMs, releasedAtMs, fencingToken }
    }),
  )
  return acquisitions.sort((a, b) => a.acquiredAtMs - b.acquiredAtMs)
}

/**
 * Verifies mutual exclusion by the fencing tokens, and by timestamps, which are independent of the lock.
 *
 * @param {string} id of the contender
 * @param {readonly Acquisition[]} acquisitions in chronological order
 * @throws Error if two holders overlapped or a token did not increase, which makes the measurement meaningless
 */
export function checkExclusion(id, acquisitions) {
  acquisitions.forEach((acquisition, i) => {
    const previous = acquisitions[i - 1]
    if (previous === undefined) return
    if (acquisition.acquiredAtMs < previous.releasedAtMs) {
      throw new Error(
        `${id}: ${acquisition.claimant} acquired the lock ${(previous.releasedAtMs - acquisition.acquiredAtMs).toFixed(3)} ms before ${previous.claimant} released it`,
      )
    }
    if (acquisition.fencingToken !== 0 && acquisition.fencingToken <= previous.fencingToken) {
      throw new Error(`${id}: the fencing token went from ${previous.fencingToken} to ${acquisition.fencingToken}`)
    }
  })
}

/**
 * Summarizes a round, up to the time when the first process stopped making requests. If the lock was not acquired by then, as can happen
 * with a busy disk, the round is extended until the first release.
 *
 * @param {readonly ProcessResult[]} processResults
 * @param {readonly Acquisition[]} acquisitions of all processes
 * @param {number} claims per process; needed because a starved claim does not appear in `acquisitions`
 */
export function summarize(processResults, acquisitions, claims) {
  const startedMs = Math.min(...processResults.map((result) => result.startedMs))
  const [first] = acquisitions
  if (first === undefined) throw new Error(`the lock was never acquired: ${processResults.map(({ firstError }) => firstError).join(', ')}`)
  const plannedEndMs = Math.min(...processResults.map((result) => result.endMs))
  const endMs = first.acquiredAtMs < plannedEndMs ? plannedEndMs : first.releasedAtMs
  const counted = acquisitions.filter((acquisition) => acquisition === first || acquisition.acquiredAtMs < endMs)
  const waitsMs = counted.map(({ requestedAtMs, acquiredAtMs }) => acquiredAtMs - requestedAtMs)
  const lateRequestsAtMs = acquisitions.filter(({ acquiredAtMs }) => acquiredAtMs >= endMs).map(({ requestedAtMs }) => requestedAtMs)
  const unservedRequestsAtMs = processResults.flatMap(({ unserved }) => [...unserved].filter((_, i) => i % 2 === 1))
  const gapsMs = counted.slice(1).map(({ acquiredAtMs }, i) => acquiredAtMs - (counted[i]?.releasedAtMs ?? 0))
  const claimants = processResults.length * claims
  const shares = countBy(counted, ({ claimant }) => claimant)
  return {
    /** Includes acquisitions after the end of the round, because their requests are counted too. */
    acquisitions: acquisitions.length,
    cycles: counted.length,
    cyclesPerSecond: counted.length / ((endMs - startedMs) / 1_000),
    /** From a release to the next acquisition, by any claim. */
    meanGapMs: gapsMs.reduce((sum, gapMs) => sum + gapMs, 0) / gapsMs.length,
    waitP50Ms: percentile(waitsMs, 0.5),
    /** Includes claims that were still waiting at the end of the round, with their wait up to then. */
    longestWaitMs: [...waitsMs, ...[...lateRequestsAtMs, ...unservedRequestsAtMs].map((requestedAtMs) => endMs - requestedAtMs)].reduce(
      (a, b) => Math.max(a, b),
      0,
    ),
    jain: getFairness(shares, claimants),
    starved: claimants - shares.length,
    errors: processResults.reduce((sum, { errors }) => sum + errors, 0),
    clientCpuPercent: processResults.reduce((sum, { cpuMs, elapsedMs }) => sum + cpuMs / elapsedMs, 0) * 100,
  }
}

/**
 * @param {readonly number[]} shares the acquisition counts of the claimants that acquired the lock
 * @param {number} claimants the total, including starved claimants
 */
function getFairness(shares, claimants) {
  return jainIndex([...shares, ...new Array(claimants - shares.length).fill(0)])
}

/**
 * @param {readonly Acquisition[]} acquisitions
 * @param {(acquisition: Acquisition) => string | number} key
 */
function countBy(acquisitions, key) {
  /** @type {Map<string | number, number>} */
  const counts = new Map()
  for (const acquisition of acquisitions) counts.set(key(acquisition), (counts.get(key(acquisition)) ?? 0) + 1)
  return [...counts.values()]
}

/**
 * @param {readonly Acquisition[]} acquisitions in chronological order
 * @returns {number[]} the time from each release to the next acquisition, if that was by another process that was already waiting
 */
export function getHandoffTimesMs(acquisitions) {
  return acquisitions.flatMap((acquisition, i) => {
    const previous = acquisitions[i - 1]
    if (previous === undefined || previous.process === acquisition.process || acquisition.requestedAtMs > previous.releasedAtMs) return []
    return [acquisition.acquiredAtMs - previous.releasedAtMs]
  })
}
