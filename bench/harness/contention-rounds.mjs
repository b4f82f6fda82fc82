// @ts-check
/** Runs a group of processes per contender on one contended lock: starts them, warms them up, and measures them in rounds. */
import { connect, getBlockingContenders } from '../contenders/index.mjs'
import { checkExclusion, collectAcquisitions, contend, summarize } from './contention.mjs'
import { compare, interleave } from './rounds.mjs'
import { metered } from './stores.mjs'
import { callAll } from './workers.mjs'

/** How long the meter observes the workload to learn which commands scripts call. */
const CALIBRATION_MS = 20

/**
 * Throws if mutual exclusion is violated.
 *
 * @param {import('../main.mjs').Bench} bench
 * @param {{ processes: number, claims: number, workMs: number, maxWorkMs?: number, rounds: number, roundMs: number, warmUpMs: number }} params
 */
export async function compareUnderContention(bench, { processes, claims, workMs, maxWorkMs, rounds, roundMs, warmUpMs }) {
  const groups = []
  for (const contender of getBlockingContenders(bench)) {
    const workers = await bench.startWorkers(new Array(processes).fill(contender))
    const warmUp = { name: `warm-up ${contender.id}`, claims, workMs: 0, durationMs: warmUpMs }
    await callAll(workers, 'contend', warmUp)
    const meter = await bench.store.meter(() => callAll(workers, 'contend', { ...warmUp, durationMs: CALIBRATION_MS }))
    groups.push({ ...contender, workers, meter })
  }
  const results = await interleave(rounds, groups, ({ id, workers, meter }) =>
    metered(meter, async () => {
      const processResults = await callAll(workers, 'contend', { name: `contended ${id}`, claims, workMs, maxWorkMs, durationMs: roundMs })
      const acquisitions = collectAcquisitions(processResults)
      checkExclusion(id, acquisitions)
      return summarize(processResults, acquisitions, claims)
    }),
  )
  const work = maxWorkMs === undefined ? workMs : `${workMs} to ${maxWorkMs}`
  return compare(`${processes} × ${claims} claims on one lock, ${work} ms of work.`, groups, results, {
    'cycles/s': (round) => round.cyclesPerSecond,
    'requests/cycle': (round) => round.requests / round.acquisitions,
    'mean gap ms': (round) => round.meanGapMs,
    'Jain index': (round) => round.jain,
    'wait p50 ms': (round) => round.waitP50Ms,
    'max wait ms': (round) => round.longestWaitMs,
    'starved claims': (round) => round.starved,
    errors: (round) => round.errors,
    'client CPU %': (round) => round.clientCpuPercent,
  })
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function createWorker(contender) {
  const locker = await connect(contender)
  return {
    contend: (/** @type {import('./contention.mjs').Contention} */ contention) => contend(locker, contention),
    close: () => locker.close(),
  }
}
