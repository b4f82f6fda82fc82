// @ts-check
/** Processes of one contender that want the same name: started, warmed up, and measured in rounds. */
import { connect, thoseThatWait } from '../contenders/index.mjs'
import { checkExclusion, contend, summarize, visitsOf } from './contention.mjs'
import { compare, interleave } from './rounds.mjs'
import { metered } from './stores.mjs'
import { callAll } from './workers.mjs'

/** How long the meter watches which commands scripts call. */
const WATCH_MS = 20

/**
 * Fails when a lock was not exclusive.
 *
 * @param {import('../main.mjs').Bench} bench
 * @param {{ processes: number, claims: number, workMs: number, rounds: number, roundMs: number, warmUpMs: number }} effort
 */
export async function compareCrews(bench, { processes, claims, workMs, rounds, roundMs, warmUpMs }) {
  const crews = []
  for (const contender of thoseThatWait(bench)) {
    const workers = await bench.startWorkers(new Array(processes).fill(contender))
    const warmUp = { name: `warm-up of ${contender.id}`, claims, workMs: 0, durationMs: warmUpMs }
    await callAll(workers, 'contend', warmUp)
    const meter = await bench.store.meter(() => callAll(workers, 'contend', { ...warmUp, durationMs: WATCH_MS }))
    crews.push({ ...contender, workers, meter })
  }
  const measured = await interleave(rounds, crews, ({ id, workers, meter }) =>
    metered(meter, async () => {
      const parts = await callAll(workers, 'contend', { name: `hot of ${id}`, claims, workMs, durationMs: roundMs })
      const visits = visitsOf(parts)
      checkExclusion(id, visits)
      return summarize(parts, visits, claims)
    }),
  )
  return compare(`${processes} × ${claims} claims on one name, ${workMs} ms of work.`, crews, measured, {
    'cycles/s': (round) => round.cyclesPerSecond,
    'requests a cycle': (round) => round.requests / round.visits,
    'Jain index': (round) => round.jain,
    'wait p50 ms': (round) => round.waitP50Ms,
    'longest wait ms': (round) => round.longestWaitMs,
    'never in': (round) => round.neverIn,
    errors: (round) => round.errors,
    'client CPU %': (round) => round.clientCpuPercent,
  })
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function makeWorker(contender) {
  const locker = await connect(contender)
  return {
    contend: (/** @type {import('./contention.mjs').Contention} */ contention) => contend(locker, contention),
    close: () => locker.close(),
  }
}
