// @ts-check
/** Uncontended cycles, one after the other: each contender has one process, and they take turns. */
import { connect } from '../contenders/index.mjs'
import { compare, interleave } from './rounds.mjs'
import { percentile } from './stats.mjs'
import { metered } from './stores.mjs'

/** The contenders take turns after this many cycles. */
const SLICE = 100
/** A process that was idle is slow at first, so this many cycles before each slice are not counted. */
const REWARM_CYCLES = 10

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {readonly import('./workers.mjs').Worker[]} workers one for each contender
 * @param {string} title
 * @param {{ rounds: number, cycles: number, warmUpMs: number, names: number }} effort `names`: how many are used in turn
 */
export async function compareLoneCycles({ store, contenders }, workers, title, { rounds, cycles, warmUpMs, names }) {
  const rewarm = { cycles: REWARM_CYCLES, names }
  const runners = []
  for (const worker of workers) {
    for (const endMs = performance.now() + warmUpMs; performance.now() < endMs; ) await worker.call('measure', rewarm)
    runners.push({ worker, meter: await store.meter(() => worker.call('measure', rewarm)) })
  }
  /** @type {{ durationsMs: number[], clientCpuUs: number, requests: number, executingUs: number }[][][]} by contender, round and slice */
  const measured = workers.map(() => [])
  for (let round = 0; round < rounds; round++) {
    const slices = await interleave(Math.ceil(cycles / SLICE), runners, async ({ worker, meter }) => {
      await worker.call('measure', rewarm)
      return metered(meter, () => worker.call('measure', { cycles: Math.min(SLICE, cycles), names }))
    })
    slices.forEach((ofOne, i) => measured[i]?.push(ofOne))
  }
  /** @typedef {(slices: (typeof measured)[0][0]) => number} Column */
  /** @type {(q: number) => Column} */
  const durationUs = (q) => (slices) =>
    1_000 *
    percentile(
      slices.flatMap(({ durationsMs }) => durationsMs),
      q,
    )
  /** @type {(key: 'clientCpuUs' | 'requests' | 'executingUs') => Column} */
  const perCycle = (key) => (slices) => slices.reduce((sum, slice) => sum + slice[key], 0) / cycles
  return compare(title, contenders, measured, {
    'p50 µs': durationUs(0.5),
    'p99 µs': durationUs(0.99),
    'client CPU µs': perCycle('clientCpuUs'),
    requests: perCycle('requests'),
    'µs in requests on the server': perCycle('executingUs'),
  })
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function makeWorker(contender) {
  const locker = await connect(contender)
  let count = 0
  return {
    /** @param {{ cycles: number, names: number }} slice */
    async measure({ cycles, names }) {
      const durationsMs = []
      const cpuBefore = process.cpuUsage()
      for (let i = 0; i < cycles; i++) {
        const startedMs = performance.now()
        const held = await locker.acquire(`${contender.id}-${count++ % names}`)
        await held.release()
        durationsMs.push(performance.now() - startedMs)
      }
      const { user, system } = process.cpuUsage(cpuBefore)
      return { durationsMs, clientCpuUs: user + system }
    },
    close: () => locker.close(),
  }
}
