// @ts-check
/** Measures the time from a release in one process to the acquisition in another. */
import { getBlockingContenders } from '../contenders/index.mjs'
import { checkExclusion, collectAcquisitions, getHandoffTimesMs } from '../harness/contention.mjs'
import { compare, interleave } from '../harness/rounds.mjs'
import { percentile } from '../harness/stats.mjs'
import { callAll } from '../harness/workers.mjs'

export { createWorker } from '../harness/contention-rounds.mjs'

/** With a polling library, the releasing process usually reacquires the lock, so only libraries that notify waiters are measured. */
const NOTIFYING_CONTENDERS = ['halocksmith', 'halocksmith-ioredis', 'advisory-lock']
/** Long enough for the other process to be queued again. */
const HOLD_MS = 1
/** The first handoffs of a round are slow, because the processes were idle. */
const REWARM_MS = 50
/** On a busy machine, a round may have no handoff, and is then repeated. */
const MAX_ATTEMPTS = 5
const PARAMS = {
  full: { rounds: 9, roundMs: 400, warmUpMs: 1_000 },
  tiny: { rounds: 1, roundMs: 250, warmUpMs: 20 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const contenders = getBlockingContenders(bench).filter(({ id }) => NOTIFYING_CONTENDERS.includes(id))
  return [await compareHandoffs({ ...bench, contenders })]
}

/** @param {import('../main.mjs').Bench} bench */
export async function compareHandoffs(bench) {
  const { rounds, roundMs, warmUpMs } = PARAMS[bench.scale]
  const groups = []
  for (const contender of bench.contenders) {
    const workers = await bench.startWorkers([contender, contender], 'handoff')
    await callAll(workers, 'contend', { name: contender.id, claims: 1, workMs: 0, durationMs: warmUpMs })
    groups.push({ ...contender, workers })
  }
  const results = await interleave(rounds, groups, async ({ id, workers }) => {
    const contention = { name: id, claims: 1, workMs: HOLD_MS }
    await callAll(workers, 'contend', { ...contention, durationMs: REWARM_MS })
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const acquisitions = collectAcquisitions(await callAll(workers, 'contend', { ...contention, durationMs: roundMs }))
      checkExclusion(id, acquisitions)
      const handoffsMs = getHandoffTimesMs(acquisitions)
      if (handoffsMs.length > 0) return handoffsMs
    }
    throw new Error(`${id}: no handoff in ${MAX_ATTEMPTS} rounds`)
  })
  return compare(`Two processes. Each holds the lock for ${HOLD_MS} ms, and then immediately requests it again.`, groups, results, {
    'p50 µs': (handoffsMs) => percentile(handoffsMs, 0.5) * 1_000,
    'p99 µs': (handoffsMs) => percentile(handoffsMs, 0.99) * 1_000,
    'handoffs/round': (handoffsMs) => handoffsMs.length,
  })
}
