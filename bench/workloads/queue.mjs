// @ts-check
/** Measures how handoff time grows with queue length. Each waiter is a locksmith, because few machines can run 1,000 processes. */
import { getHalocksmith } from '../contenders/index.mjs'
import { DRAIN_MS, measureIdleWaiters } from '../harness/idle-waiters.mjs'

export { createWorker } from '../harness/idle-waiters.mjs'

const PARAMS = {
  full: { processes: 8, sizes: [8, 104, 1_000], windowMs: 3_000 },
  tiny: { processes: 2, sizes: [8], windowMs: 50 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { processes, sizes } = PARAMS[bench.scale]
  const rows = []
  for (const waiters of sizes) {
    const { waiting, clientCpuPercent, acquired, cycleMs } = await measureQueue(bench, waiters)
    rows.push([waiters, waiting, clientCpuPercent, acquired, cycleMs])
  }
  const title = `Locksmiths in ${processes} processes wait for a held lock. After its release, each acquires it once.`
  const columns = ['locksmiths', 'queue length', 'client CPU % while held', `acquired within ${DRAIN_MS} ms`, 'ms/cycle']
  return [{ title, columns, rows }]
}

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {number} waiters a multiple of the number of processes
 * @param {'connectSessions' | 'connectWithoutHandoff'} factory whether each waiter is a locksmith, or a request of its process's locksmith
 */
export async function measureQueue(bench, waiters, factory = 'connectSessions') {
  const { processes, windowMs } = PARAMS[bench.scale]
  const contender = { ...getHalocksmith(bench), factory }
  const idle = await measureIdleWaiters(bench, contender, { processes, waiters, queued: waiters, windowMs })
  return { ...idle, cycleMs: (idle.drainedMs ?? DRAIN_MS) / idle.acquired }
}
