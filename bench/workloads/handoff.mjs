// @ts-check
/** The time from a release in one process until the other process has the lock. */
import { thoseThatWait } from '../contenders/index.mjs'
import { checkExclusion, handOversMs, visitsOf } from '../harness/contention.mjs'
import { compare, interleave } from '../harness/rounds.mjs'
import { percentile } from '../harness/stats.mjs'
import { callAll } from '../harness/workers.mjs'

export { makeWorker } from '../harness/crew.mjs'

/** A library that polls mostly gets its own lock back, so only those that wake their waiters are measured. */
const WAKING = ['halocksmith', 'halocksmith-ioredis', 'advisory-lock']
/** Long enough for the other process to be queued again. */
const HOLD_MS = 1
/** The first handoffs of a round are slow, because the processes were idle. */
const REWARM_MS = 50
/** On a busy machine a round may have no handoff. It is repeated. */
const ATTEMPTS = 5
const EFFORT = {
  full: { rounds: 9, roundMs: 400, warmUpMs: 1_000 },
  tiny: { rounds: 1, roundMs: 250, warmUpMs: 20 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { rounds, roundMs, warmUpMs } = EFFORT[bench.effort]
  const crews = []
  for (const contender of thoseThatWait(bench).filter(({ id }) => WAKING.includes(id))) {
    const workers = await bench.startWorkers([contender, contender])
    await callAll(workers, 'contend', { name: contender.id, claims: 1, workMs: 0, durationMs: warmUpMs })
    crews.push({ ...contender, workers })
  }
  const measured = await interleave(rounds, crews, async ({ id, workers }) => {
    const contention = { name: id, claims: 1, workMs: HOLD_MS }
    await callAll(workers, 'contend', { ...contention, durationMs: REWARM_MS })
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const visits = visitsOf(await callAll(workers, 'contend', { ...contention, durationMs: roundMs }))
      checkExclusion(id, visits)
      const tookMs = handOversMs(visits)
      if (tookMs.length > 0) return tookMs
    }
    throw new Error(`${id}: no handoff in ${ATTEMPTS} rounds`)
  })
  return [
    compare(`Two processes. Each holds the lock for ${HOLD_MS} ms, and asks again at once.`, crews, measured, {
      'p50 µs': (tookMs) => percentile(tookMs, 0.5) * 1_000,
      'p99 µs': (tookMs) => percentile(tookMs, 0.99) * 1_000,
      'handoffs a round': (tookMs) => tookMs.length,
    }),
  ]
}
