// @ts-check
/** How many cycles one process completes with many in flight, each on a name of its own. */
import { connect } from '../contenders/index.mjs'
import { fly } from '../harness/flight.mjs'
import { compare, interleave } from '../harness/rounds.mjs'
import { percentile } from '../harness/stats.mjs'
import { metered } from '../harness/stores.mjs'

const IN_FLIGHT = 256
/** A process that was idle is slow at first, so each round begins with `rewarmMs` that are not counted. */
const EFFORT = {
  full: { rounds: 7, roundMs: 300, warmUpMs: 1_000, rewarmMs: 30 },
  tiny: { rounds: 1, roundMs: 20, warmUpMs: 0, rewarmMs: 0 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run({ store, contenders, effort, startWorkers }) {
  const { rounds, roundMs, warmUpMs, rewarmMs } = EFFORT[effort]
  const runners = []
  for (const worker of await startWorkers(contenders)) {
    await worker.call('fly', warmUpMs)
    runners.push({ worker, meter: await store.meter(() => worker.call('fly', 1)) })
  }
  const measured = await interleave(rounds, runners, async ({ worker, meter }) => {
    await worker.call('fly', rewarmMs)
    return metered(meter, () => worker.call('fly', roundMs))
  })
  return [
    compare(`${IN_FLIGHT} in flight.`, contenders, measured, {
      'cycles/s': ({ cycles, tookMs }) => (cycles / tookMs) * 1_000,
      'p50 ms': ({ durationsMs }) => percentile(durationsMs, 0.5),
      'client CPU µs': ({ cycles, clientCpuMs }) => (clientCpuMs / cycles) * 1_000,
      'requests a cycle': ({ cycles, requests }) => requests / cycles,
      'µs in requests on the server': ({ cycles, executingUs }) => executingUs / cycles,
    }),
  ]
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function makeWorker(contender) {
  const locker = await connect(contender)
  return { fly: (/** @type {number} */ durationMs) => fly(locker, contender.id, IN_FLIGHT, durationMs), close: () => locker.close() }
}
