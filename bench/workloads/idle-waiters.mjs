// @ts-check
/** What many waiters cost while one name stays held. */
import { thoseThatWait } from '../contenders/index.mjs'
import { DRAIN_MS, watchIdle } from '../harness/idle.mjs'

export { makeWorker } from '../harness/idle.mjs'

/** These send something only every ten seconds, so they are watched for longer. */
const QUIET = ['halocksmith', 'halocksmith-ioredis', 'simple-redis-mutex']
const EFFORT = {
  full: { processes: 8, waiters: 1_000, quietMs: 22_000, pollingMs: 3_000 },
  tiny: { processes: 1, waiters: 4, quietMs: 50, pollingMs: 50 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { processes, waiters, quietMs, pollingMs } = EFFORT[bench.effort]
  const rows = []
  for (const contender of thoseThatWait(bench)) {
    const windowMs = QUIET.includes(contender.id) ? quietMs : pollingMs
    const idle = await watchIdle(bench, contender, { processes, waiters, queued: processes, windowMs })
    rows.push([contender.title, idle.requestsPerSecond, idle.clientCpuPercent, idle.drainedMs ?? Number.NaN])
  }
  const title = `${waiters} waiters in ${processes} processes. \`-\`: not all had the lock after ${DRAIN_MS} ms.`
  return [{ title, columns: ['', 'requests/s', 'client CPU %', 'ms from the release until all had it'], rows }]
}
