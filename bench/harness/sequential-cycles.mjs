// @ts-check
/** Runs uncontended acquire-release cycles sequentially. Each contender has one process, and the contenders are interleaved. */
import { connect } from '../contenders/index.mjs'
import { compare, interleave } from './rounds.mjs'
import { percentile } from './stats.mjs'
import { metered } from './stores.mjs'

/** The number of cycles before switching to the next contender. */
const CYCLES_PER_SLICE = 100
/** Unmeasured cycles before each slice, because a process is slow right after being idle. */
const REWARM_CYCLES = 10

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {readonly import('./workers.mjs').Worker[]} workers one for each contender
 * @param {string} title
 * @param {{ rounds: number, cycles: number, warmUpMs: number, names: number }} params `names`: the number of lock names to rotate through
 */
export async function compareSequentialCycles({ store, contenders }, workers, title, { rounds, cycles, warmUpMs, names }) {
  const rewarm = { cycles: REWARM_CYCLES, names }
  const runners = []
  for (const worker of workers) {
    for (const endMs = performance.now() + warmUpMs; performance.now() < endMs; ) await worker.call('measure', rewarm)
    runners.push({ worker, meter: await store.meter(() => worker.call('measure', rewarm)) })
  }
  /** @type {{ durationsMs: number[], clientCpuUs: number, requests: number, executingUs: number }[][][]} by contender, round and slice */
  const results = workers.map(() => [])
  for (let round = 0; round < rounds; round++) {
    const slices = await interleave(Math.ceil(cycles / CYCLES_PER_SLICE), runners, async ({ worker, meter }) => {
      await worker.call('measure', rewarm)
      return metered(meter, () => worker.call('measure', { cycles: Math.min(CYCLES_PER_SLICE, cycles), names }))
    })
    slices.forEach((contenderSlices, i) => results[i]?.push(contenderSlices))
  }
  /** @typedef {(slices: (typeof results)[0][0]) => number} Column */
  /** @type {(q: number) => Column} */
  const durationUs = (q) => (slices) =>
    1_000 *
    percentile(
      slices.flatMap(({ durationsMs }) => durationsMs),
      q,
    )
  /** @type {(key: 'clientCpuUs' | 'requests' | 'executingUs') => Column} */
  const perCycle = (key) => (slices) => slices.reduce((sum, slice) => sum + slice[key], 0) / cycles
  return compare(title, contenders, results, {
    'p50 µs': durationUs(0.5),
    'p99 µs': durationUs(0.99),
    'client CPU µs': perCycle('clientCpuUs'),
    requests: perCycle('requests'),
    'server µs': perCycle('executingUs'),
  })
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function createWorker(contender) {
  const locker = await connect(contender)
  return { measure: createSliceMeasure(locker, contender.id), close: () => locker.close() }
}

/**
 * Returns the method `measure` of a worker.
 *
 * @param {import('../contenders/index.mjs').Locker} locker
 * @param {string} prefix of the lock names
 */
export function createSliceMeasure(locker, prefix) {
  let count = 0
  return async (/** @type {{ cycles: number, names: number }} */ { cycles, names }) => {
    const durationsMs = []
    const cpuBefore = process.cpuUsage()
    for (let i = 0; i < cycles; i++) {
      const startedMs = performance.now()
      const held = await locker.acquire(`${prefix}-${count++ % names}`)
      await held.release()
      durationsMs.push(performance.now() - startedMs)
    }
    const { user, system } = process.cpuUsage(cpuBefore)
    return { durationsMs, clientCpuUs: user + system }
  }
}
