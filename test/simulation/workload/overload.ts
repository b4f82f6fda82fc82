/** A burst of requests that far exceeds the store's throughput, beside holders that have nothing to do with it. */

import { NEVER } from '../history.js'
import type { Overload } from '../scenario.js'
import type { Application } from './application.js'
import type { Holder } from './holder.js'
import { callOnce } from './limiter.js'
import { hold, runSection, selectMutex, selectReadWrite } from './operations.js'
import type { Options } from './options.js'

/** The longest work under a lock of the burst. Longer work would let a process hold more locks than the store can renew. */
const MAX_WORK_MS = 20
/** Results outlast the run, so no job is due a second time. */
const KEEP_MS = 3_600_000
/** The calls of each process need the quota of this many windows, but are at most {@link MAX_LIMITED_CALLS}. */
const LIMITED_WINDOWS = 3
const MAX_LIMITED_CALLS = 12

/** Returns the concurrent tasks of a process. The burst begins at the end of the scenario's duration. */
export function runOverload(application: Application): (() => Promise<unknown>)[] {
  const { process, scenario } = application
  let isBurstOver = false
  const keep = async (holder: Holder) => {
    while (!isBurstOver && holder.isWorking) await holder.workInSteps(1, 500)
  }
  const burst = async () => {
    await process.sleep(scenario.durationMs - process.nowMs)
    await requestAll(application)
    isBurstOver = true
  }
  // A renewal must not overtake an earlier request for its own name, so that request has to move up with it.
  const waitForHeldName = async () => {
    await process.sleep(scenario.durationMs + 1 - process.nowMs)
    await use(application, `held by p${application.dice.intInRange([1, scenario.processCount])}`)
  }
  const options = getOptions(application)
  return [
    () => hold(application, selectMutex(application, `held by ${process.name}`), keep, options),
    () => hold(application, selectReadWrite(application, 'read', 'shared'), keep, options),
    () => lead(application, keep),
    () => callLimiter(application),
    burst,
    waitForHeldName,
  ]
}

function getOptions({ scenario }: Application): Options {
  return { ttlMs: scenario.leasesMs[0] as number, waitMs: NEVER }
}

/** Makes all requests of the burst in one turn. */
function requestAll(application: Application): Promise<unknown> {
  const { dice, process, scenario } = application
  const { requestCount, kinds, isShuffled } = scenario.overload as Overload
  const request = (index: number) => {
    const kind = kinds[index % kinds.length]
    if (kind === 'job') return runJob(application, `job ${index}`)
    return use(application, kind === 'common name' ? `n${index}` : `n${index} of ${process.name}`)
  }
  const indexes = [...Array(requestCount).keys()]
  return Promise.all((isShuffled ? dice.shuffle(indexes) : indexes).map(request))
}

function workBriefly(holder: Holder): Promise<void> {
  return holder.workInSteps(1, holder.application.dice.between(0, MAX_WORK_MS))
}

function use(application: Application, name: string): Promise<unknown> {
  return hold(application, selectMutex(application, name), workBriefly, getOptions(application))
}

function runJob(application: Application, name: string): Promise<unknown> {
  const options = { ...getOptions(application), keepMs: KEEP_MS }
  return runSection(application, 'once', [name], 'exclusive', options, workBriefly, (section) =>
    application.locksmith.once(name, options, section),
  )
}

function lead(application: Application, keep: (holder: Holder) => Promise<void>): Promise<unknown> {
  const options = getOptions(application)
  return runSection(application, 'lead', ['leader'], 'exclusive', options, keep, (section) =>
    application.locksmith.lead('leader', options, section),
  )
}

/** The first calls start before the burst, and some keep their concurrency slot for longer than a lease. */
async function callLimiter(application: Application): Promise<void> {
  const { dice, process, scenario } = application
  const { ttlMs } = getOptions(application)
  const call = async () => {
    await process.sleep(dice.between(0, 2 * scenario.durationMs))
    await callOnce(application, 4 * ttlMs, 0)
  }
  const callCount = Math.min(MAX_LIMITED_CALLS, LIMITED_WINDOWS * Number(scenario.rateLimit.maxCalls))
  await Promise.all(Array.from({ length: callCount }, call))
}
