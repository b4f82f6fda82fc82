// @ts-check
/**
 * An application that uses locks, a rate limiter, `once()` and `lead()` until SIGTERM, and appends what it does to `args.journal`.
 * It loads the package that `args.module` resolves to. Any error ends it with exit code 1.
 */
import { appendFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { setTimeout as delay } from 'node:timers/promises'
import { args, disconnect } from './channel.mjs'

/** @typedef {import('halocksmith').HeldLock} HeldLock */

const JOB_INTERVAL_NS = 100_000_000n
const KEEP_MS = 3_600_000

const require = createRequire(args.module)
/** @type {import('halocksmith').Locksmith} */
const locksmith = require('halocksmith').createLocksmith({
  url: args.url,
  onWarning: (/** @type {import('halocksmith').LockWarning} */ { code, message }) => record('warning', { code, message }),
})
/** @type {import('halocksmith/rate-limit').RateLimiter} */
const limiter = require('halocksmith/rate-limit').createRateLimiter(locksmith, 'api', args.quota)

const shutdown = new AbortController()
const { signal } = shutdown
process.on('SIGTERM', () => shutdown.abort())

// The limiter decides to start a callback in the same turn of the event loop as it starts it, so the last tick precedes that decision.
let lastTickNs = process.hrtime.bigint()
setInterval(() => (lastTickNs = process.hrtime.bigint()), 5).unref()

let holdCount = 0

/** @param {string} kind @param {object} [fields] */
function record(kind, fields) {
  const entry = { kind, member: args.member, atNs: `${process.hrtime.bigint()}`, ...fields }
  appendFileSync(args.journal, `${JSON.stringify(entry)}\n`)
}

/** @param {HeldLock} lock @param {boolean} exclusive @param {() => Promise<unknown>} work */
async function hold(lock, exclusive, work = () => delay(5)) {
  const fields = { name: lock.name, holder: `${args.member}.${holdCount++}`, fencingToken: lock.fencingToken, permits: 1, exclusive }
  record('in', fields)
  await work()
  record('out', fields)
}

/** @param {string} name */
async function runOnce(name) {
  const value = await locksmith.once(name, { keepMs: KEEP_MS, signal }, async () => {
    record('run', { name })
    await delay(10)
    return args.member
  })
  record('result', { name, value })
}

/** @param {HeldLock} lock */
async function lead(lock) {
  while (!signal.aborted) {
    if (lock.signal.aborted) record('deposed')
    lock.signal.throwIfAborted()
    record('leading')
    await delay(20)
  }
}

async function query() {
  try {
    const { gracePeriod } = await locksmith.query()
    record('query', { gracePeriod })
  } catch (error) {
    // Unlike the other calls, a query does not wait for a slow server.
    if (/** @type {{ code?: string }} */ (error).code !== 'LOCK_UNAVAILABLE') throw error
  }
}

/** @param {() => Promise<unknown>} step @param {number} pauseMs */
async function repeat(step, pauseMs = 10) {
  try {
    while (!signal.aborted) {
      await step()
      await delay(pauseMs)
    }
  } catch (error) {
    if (error !== signal.reason) throw error
  }
}

const semaphore = locksmith.semaphore('semaphore', args.permits)

await runOnce('migration')
await Promise.all([
  repeat(() => locksmith.using('mutex', { signal }, (lock) => hold(lock, true))),
  // Each process could use all permits, so any two that do not share them exceed the limit.
  ...Array.from({ length: args.permits }, () => repeat(() => semaphore.using({ signal }, (lock) => hold(lock, false)), 0)),
  repeat(() => limiter.using({ signal }, () => record('call', { notBeforeNs: `${lastTickNs}` }))),
  // All processes of a machine read the same clock, and so ask for the same jobs.
  repeat(() => runOnce(`job ${process.hrtime.bigint() / JOB_INTERVAL_NS}`), 40),
  repeat(() => locksmith.lead('leader', { signal }, (lock) => hold(lock, true, () => lead(lock)))),
  repeat(query, 100),
])
await locksmith.close()
disconnect()
