// @ts-check
/** Verifies the lock's guarantees against the counter, the journal and the measured times. */
import { formatDuration } from './format.mjs'

/** The next waiter must acquire a free lock within this time, even on a busy machine. */
const MAX_DELAY_MS = 3_000
/** The server reports times in whole milliseconds. */
const ROUNDING_MS = 2

/**
 * @typedef {object} Check
 * @property {boolean} ok
 * @property {string} text the description that is printed
 */

/**
 * @param {Awaited<ReturnType<typeof import('./rounds.mjs').runLockedRound>>} round
 * @returns {Check[]}
 */
export function checkLockedRound({ planned, actual, entries, kill, remaining }) {
  const expected = sum(planned)
  const { token, next } = kill
  const counts = planned.map((_, index) => entries.filter((entry) => entry.worker === index + 1).length)
  const recovery = checkRecoveryTime(kill)
  return [
    { ok: actual === expected, text: `the counter is ${actual}, expected ${expected} (${planned.join(' + ')})` },
    {
      ok: String(counts) === String(planned),
      text: `the journal records ${entries.length} increments (${counts.join(' + ')})`,
    },
    {
      ok: entries.every((entry, index) => entry.value === index + 1),
      text: 'each increment read the value written by the previous one',
    },
    {
      ok: entries.every((entry, index) => index === 0 || entry.token > (entries[index - 1]?.token ?? 0)),
      text: 'the fencing token increased with every acquisition',
    },
    { ok: next.token > token && recovery.ok, text: recovery.text },
    { ok: remaining === 0, text: 'no holders or waiters remain' },
  ]
}

/**
 * @param {import('./rounds.mjs').KillResult} kill
 * @returns {Check} whether the next waiter acquired the lock soon after it became free, and not before
 */
function checkRecoveryTime({ leaseMs, waitedMs }) {
  const delayMs = waitedMs - (leaseMs ?? 0)
  const ok = leaseMs !== 0 && delayMs >= -ROUNDING_MS && delayMs <= MAX_DELAY_MS
  const reference = leaseMs === undefined ? 'the kill, without waiting for the lease' : "the killed worker's lease expired"
  return { ok, text: `locking resumed ${formatOffset(delayMs)} ${reference}` }
}

/**
 * @param {readonly number[]} runCounts how many times each worker ran the job
 * @returns {Check}
 */
export function checkJobRound(runCounts) {
  const total = sum(runCounts)
  return { ok: total === 1, text: `the job ran ${total === 1 ? 'exactly once' : `${total} times`}` }
}

/** @param {number} ms */
function formatOffset(ms) {
  return ms < -ROUNDING_MS ? `${formatDuration(-ms)} before` : `${formatDuration(Math.max(0, ms))} after`
}

/** @param {readonly number[]} numbers */
export function sum(numbers) {
  return numbers.reduce((total, number) => total + number, 0)
}
