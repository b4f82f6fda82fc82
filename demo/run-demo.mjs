// @ts-check
/** Sets up the demo, runs its rounds in order, and prints the results. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createLocksmith } from 'halocksmith'
import { openBackend } from './backend.mjs'
import { checkJobRound, checkLockedRound, sum } from './checks.mjs'
import { Counter } from './counter.mjs'
import { runJobRound, runLockedRound, runUnlockedRound } from './rounds.mjs'
import { LOCK_NAME } from './task.mjs'
import { WorkerPool } from './worker-pool.mjs'

const WORKERS = 4

/** @typedef {(() => Promise<unknown>)[]} Cleanups cleanup steps, run in reverse order before exit */

/**
 * @param {import('./settings.mjs').Settings} settings
 * @param {import('./screen.mjs').Screen} screen
 * @param {Cleanups} cleanups
 * @returns {Promise<boolean>} whether all checks passed
 * @throws Error if the demo cannot run
 */
export async function runDemo(settings, screen, cleanups) {
  const startedAtMs = performance.now()
  const { increments } = settings
  screen.print(`halocksmith: ${WORKERS} workers each increment a counter in a shared file ${increments} times.`, 'bold')
  screen.print()
  // Created and registered for removal in the same tick, so that no signal can arrive in between. 'exit' covers every exit path.
  const dir = mkdtempSync(join(tmpdir(), 'halocksmith-demo-'))
  process.on('exit', () => rmSync(dir, { recursive: true, force: true, maxRetries: 3 }))
  const backend = await openBackend(settings, dir, cleanups)
  screen.print(`Store: ${backend.description}.`)
  screen.print(`Workers: ${WORKERS} ${backend.multiProcess ? 'processes' : 'in this process'}, each with its own Locksmith instance.`)
  const context = { screen, increments, backend, ...(await setUp(backend, dir, cleanups)) }

  screen.print()
  screen.print('Round 1, without a lock: read the counter, wait briefly, write the value + 1.', 'bold')
  const unlocked = await runUnlockedRound(context)
  screen.print(`  Expected ${unlocked.expected}, got ${unlocked.actual}: ${describeLoss(unlocked)}`, 'yellow')

  screen.print()
  screen.print(`Round 2, with a lock around each increment (lease: ${backend.leaseMs / 1_000} s).`, 'bold')
  const locked = await runLockedRound(context)
  screen.print(`  The queue is fair: the workers had ${locked.kill.counts.join(', ')} increments at the kill.`)

  screen.print()
  screen.print('Round 3, run a job only once: every remaining worker calls tryOnce().', 'bold')
  const runCounts = await runJobRound(context)
  const runners = runCounts.flatMap((count, index) => (count > 0 ? [index + 1] : []))
  screen.print(`  Worker ${runners.join(' and ')} ran the job, and the others skipped it.`)

  screen.print()
  const checks = [...checkLockedRound(locked), checkJobRound(runCounts)]
  for (const { ok, text } of checks) screen.print(`  ${ok ? 'ok  ' : 'FAIL'}  ${text}`, ok ? 'green' : 'red')
  const passed = checks.every(({ ok }) => ok)
  const seconds = ((performance.now() - startedAtMs) / 1_000).toFixed(1)
  const totals = `expected ${sum(locked.planned)}, got ${locked.actual}`
  screen.print()
  screen.print(`${passed ? 'All checks passed' : 'Some checks FAILED'}: ${totals}, in ${seconds} s.`, passed ? 'bold' : 'red')
  return passed
}

/**
 * @param {import('./backend.mjs').Backend} backend
 * @param {string} dir
 * @param {Cleanups} cleanups
 */
async function setUp(backend, dir, cleanups) {
  const observer = createLocksmith({ ...backend.options, name: 'demo' })
  cleanups.push(() => observer.close())
  const pool = new WorkerPool({ size: WORKERS, dir, backend })
  cleanups.push(() => pool.stop())
  // The observer connects now, because its query after the kill measures the rest of a lease.
  await Promise.all([pool.ready(), observer.query({ name: LOCK_NAME })])
  return { observer, pool, counter: new Counter(dir) }
}

/** @param {{ expected: number, actual: number }} result */
function describeLoss({ expected, actual }) {
  return actual < expected ? `${expected - actual} increments were lost.` : 'by chance, no increments were lost this time.'
}
