// @ts-check
/** How the time of a handoff grows with the length of the queue. Each waiter is a locksmith, because few machines can run 1,000 processes. */
import { ours } from '../contenders/index.mjs'
import { DRAIN_MS, watchIdle } from '../harness/idle.mjs'

export { makeWorker } from '../harness/idle.mjs'

const EFFORT = {
  full: { processes: 8, sizes: [8, 104, 1_000], windowMs: 3_000 },
  tiny: { processes: 2, sizes: [8], windowMs: 50 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { processes, sizes, windowMs } = EFFORT[bench.effort]
  const contender = { ...ours(bench), factory: 'connectSessions' }
  const rows = []
  for (const waiters of sizes) {
    const idle = await watchIdle(bench, contender, { processes, waiters, queued: waiters, windowMs })
    rows.push([waiters, idle.waiting, idle.clientCpuPercent, idle.entered, (idle.drainedMs ?? DRAIN_MS) / idle.entered])
  }
  const title = `Locksmiths in ${processes} processes wait for a held name. Then it is released, and each gets it once.`
  const columns = ['locksmiths', 'in the queue', 'client CPU % while it is held', `had it within ${DRAIN_MS} ms`, 'ms a cycle']
  return [{ title, columns, rows }]
}
