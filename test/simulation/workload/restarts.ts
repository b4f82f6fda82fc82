/** Locks with long leases on a quorum, whose servers fail at the moments that matter. Random faults would rarely meet those. */

import { NEVER } from '../history.js'
import { EXTENSION, MAINTENANCE } from '../scenario.js'
import type { Application } from './application.js'
import type { Holder } from './holder.js'
import { hold, selectMutex } from './operations.js'
import { Workflow } from './workflow.js'

const sleepUntil = ({ process }: Application, atMs: number): Promise<void> => process.sleep(Math.max(0, atMs - process.nowMs))

/** In each round, the runs of all processes compete for one name. The winner releases it while the next server is down. */
export async function runDuringMaintenance(application: Application): Promise<void> {
  const { dice, scenario, deployment } = application
  await hold(application, selectMutex(application, application.process.name), async () => {})
  for (let startMs = MAINTENANCE.startMs; startMs < scenario.durationMs; startMs += MAINTENANCE.roundMs) {
    await sleepUntil(application, startMs + dice.between(0, scenario.maxLatencyMs / 4))
    const workflow = new Workflow(application, { name: 'a', ttlMs: scenario.leasesMs[0] as number })
    if (!(await workflow.acquire(application))) continue
    await sleepUntil(application, startMs + MAINTENANCE.downAfterMs + dice.between(0, 2_000))
    const worker = dice.pick(deployment.applications)
    worker.spawn(application.process.nowMs, () => workflow.release(worker, false))
  }
}

/** The first process acquires and extends a lock while a server is down. The others try it after another one has lost its data. */
export async function extendOnBareMajority(application: Application): Promise<unknown> {
  const { dice, process, scenario } = application
  const [target, ttlMs] = [selectMutex(application, 'a'), scenario.leasesMs[0] as number]
  const keep = async (holder: Holder) => {
    await holder.extend(dice.pick([2, 60]) * 60_000)
    await holder.workInSteps(1, scenario.durationMs - process.nowMs)
  }
  await sleepUntil(application, process.pid === 1 ? EXTENSION.acquiredAtMs : EXTENSION.emptiedAtMs)
  if (process.pid === 1) return hold(application, target, keep, { ttlMs, waitMs: NEVER, autoExtend: dice.chance(0.3) })
  return hold(application, target, undefined, { ttlMs, waitMs: scenario.durationMs - EXTENSION.emptiedAtMs })
}
