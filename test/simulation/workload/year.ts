/** What a process does for more than a year. It is idle except around midnight of some days, but keeps its long leases throughout. */

import { NEVER } from '../history.js'
import { DAY_MS } from '../scenario.js'
import type { Application } from './application.js'
import { APPLICATION_ERROR, type Holder } from './holder.js'
import { callOnce, readStatus } from './limiter.js'
import { hold, OPERATIONS, runSection, selectMutex } from './operations.js'
import { Workflow } from './workflow.js'

/** The work of a day begins this long before midnight and ends as long after it, so that a lock is held when a period of whole days ends. */
const HALF_SHIFT_MS = 15_000

export async function runForYears(application: Application): Promise<void> {
  const { dice, process, scenario } = application
  const { workdays, longLeasesEndMs } = scenario.calendar
  for (const day of workdays) {
    const midnightMs = day * DAY_MS
    if (midnightMs + HALF_SHIFT_MS < process.nowMs) continue
    await process.sleep(Math.max(0, midnightMs - HALF_SHIFT_MS - process.nowMs) + dice.between(0, 3_000))
    if (!application.isRunning) return
    if (midnightMs < longLeasesEndMs) await useLongLeases(application)
    await holdOverMidnight(application, midnightMs)
    if (application.isRunning) await OPERATIONS[dice.pick(scenario.operations)](application)
  }
  await process.sleep(scenario.durationMs - process.nowMs)
}

async function useLongLeases(application: Application): Promise<void> {
  const { dice, process, scenario } = application
  const { longLeaseMs, longLeasesEndMs } = scenario.calendar
  const keep = (holder: Holder) => workUntil(application, holder, longLeasesEndMs, 20)
  application.spawn(process.nowMs, () => hold(application, selectMutex(application, 'kept'), keep, { ttlMs: longLeaseMs, waitMs: 0 }))
  if (process.nowMs < DAY_MS || dice.chance(0.2)) application.spawn(process.nowMs, () => lead(application, keep))
  if (process.nowMs < DAY_MS || dice.chance(0.05)) application.spawn(process.nowMs, () => runWorkflow(application))
  if (scenario.store !== 'quorum') await runJob(application)
  if (application.uses('status', 0.2)) await readStatus(application)
  if (dice.chance(0.5)) await callOnce(application, 100, 1)
}

async function workUntil(application: Application, holder: Holder, endMs: number, stepCount: number): Promise<void> {
  for (let steps = stepCount; steps > 0 && holder.isWorking; steps--) {
    if (application.uses('extend', 0.2)) await holder.extend(holder.hold.request.options.ttlMs)
    await holder.workInSteps(1, Math.max(0, endMs - application.process.nowMs) / steps)
  }
}

/** The steps are days or months apart. Each has a process of its own, because an open handle checks its lock every two seconds. */
async function runWorkflow(engine: Application): Promise<void> {
  const { dice, process, scenario, deployment } = engine
  const { longLeaseMs, longLeasesEndMs } = scenario.calendar
  // A step may extend the lock by twice as much.
  const ttlMs = longLeaseMs / 2
  const workflow = new Workflow(engine, { name: 'order', ttlMs })
  let isHeld = false
  deployment.startWorker(async (worker) => (isHeld = await workflow.acquire(worker)))
  for (let steps = dice.intInRange([1, 4]); steps > 0; steps--) {
    const delayMs = dice.between(0.2, 1.1) * ttlMs
    if (process.nowMs + delayMs > longLeasesEndMs - 4 * HALF_SHIFT_MS) return
    await process.sleep(delayMs)
    if (!isHeld) return
    deployment.startWorker((worker) => (steps > 1 ? workflow.resume(worker) : workflow.release(worker, false)))
  }
}

/** Gives up unless it becomes the leader soon, and after its first term. */
function lead(application: Application, doWork: (holder: Holder) => Promise<void>): Promise<unknown> {
  const { process, scenario, locksmith } = application
  const controller = new AbortController()
  const options = { ttlMs: scenario.calendar.longLeaseMs, waitMs: NEVER, signal: controller.signal }
  let isLeader = false
  process.at(process.nowMs + scenario.defaultWaitMs, () => isLeader || controller.abort(APPLICATION_ERROR))
  const runTerm = async (holder: Holder) => {
    isLeader = true
    await doWork(holder)
    if (holder.hold.lostAtMs < NEVER) controller.abort(APPLICATION_ERROR)
  }
  return runSection(application, 'lead', ['leader'], 'exclusive', options, runTerm, (section) => locksmith.lead('leader', options, section))
}

function runJob(application: Application): Promise<unknown> {
  const { dice, scenario, locksmith } = application
  const period = dice.chance(0.9) ? { everyMs: DAY_MS } : { keepMs: dice.pick([30, 60]) * DAY_MS }
  const options = { ...period, ttlMs: dice.pick([30_000, DAY_MS / 12]), waitMs: scenario.defaultWaitMs }
  const work = (holder: Holder) => holder.workInSteps(1, dice.logUniform(1, 500))
  return runSection(application, 'once', ['job'], 'exclusive', options, work, (section) => locksmith.once('job', options, section))
}

/** The lock has a default lease. It is also held throughout a rolling restart that begins on this day. */
function holdOverMidnight(application: Application, midnightMs: number): Promise<unknown> {
  const { scenario } = application
  const restartsMs = scenario.redis.rollingRestartsMs.filter((atMs) => atMs > midnightMs && atMs < midnightMs + DAY_MS / 24)
  const endMs = Math.max(midnightMs + HALF_SHIFT_MS, ...restartsMs.map((atMs) => atMs + 4 * HALF_SHIFT_MS))
  const work = (holder: Holder) => workUntil(application, holder, endMs, 3)
  return hold(application, selectMutex(application, 'nightly'), work, { ttlMs: scenario.leasesMs[0] as number, waitMs: 0 })
}
