// @ts-check
/** Measures the time from a holder's SIGKILL until a waiting process acquires the lock. */
import { connect, getBlockingContenders } from '../contenders/index.mjs'
import { sharedNowMs } from '../harness/clock.mjs'
import { percentile } from '../harness/stats.mjs'
import { stopAll } from '../harness/workers.mjs'

const CONTENDERS = ['halocksmith', 'proper-lockfile', 'advisory-lock']
const PROCESSES = 3
/** The shortest lease that proper-lockfile accepts. */
const TTL_MS = 2_000
/** Only the SQLite store detects process exit before the lease expires, so it gets more samples. */
const PARAMS = { full: { sqliteKills: 40, otherKills: 4 }, tiny: { sqliteKills: 2, otherKills: 1 } }

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { sqliteKills, otherKills } = PARAMS[bench.scale]
  const rows = []
  for (const contender of getBlockingContenders(bench).filter(({ id }) => CONTENDERS.includes(id))) {
    const kills = contender.id === 'halocksmith' && bench.store.name === 'sqlite' ? sqliteKills : otherKills
    const elapsedMs = await killHolders(bench, contender, kills)
    rows.push([contender.title, kills, percentile(elapsedMs, 0.5), percentile(elapsedMs, 1)])
  }
  const title = `${PROCESSES} processes, one of which holds the lock and is killed. The lease is ${TTL_MS} ms.`
  return [{ title, columns: ['', 'kills', 'p50 ms', 'max ms'], rows }]
}

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {import('../contenders/index.mjs').Contender} contender
 * @param {number} kills
 */
async function killHolders({ startWorkers }, contender, kills) {
  /** @typedef {import('../harness/workers.mjs').Worker} Worker */
  /** @type {Map<Worker, Promise<{ worker: Worker, acquiredAtMs: number }>>} */
  const candidates = new Map()
  const replenish = async () => {
    for (const worker of await startWorkers(new Array(PROCESSES - candidates.size).fill(contender))) {
      const acquired = worker.call('acquire').then((acquiredAtMs) => ({ worker, acquiredAtMs }))
      // The worker may be stopped before it acquires the lock.
      acquired.catch(() => {})
      candidates.set(worker, acquired)
    }
  }
  const elapsedMs = []
  for (let i = 0; i < kills; i++) {
    await replenish()
    const { worker } = await Promise.race(candidates.values())
    candidates.delete(worker)
    const killedAtMs = sharedNowMs()
    process.kill(worker.pid, 'SIGKILL')
    elapsedMs.push((await Promise.race(candidates.values())).acquiredAtMs - killedAtMs)
  }
  await stopAll([...candidates.keys()])
  return elapsedMs
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function createWorker(contender) {
  const locker = await connect(contender)
  // Connect and create the table now, to keep that out of the first sample.
  await (await locker.acquire(`warm-up of ${process.pid}`)).release()
  return {
    async acquire() {
      await locker.acquire(contender.id, { ttlMs: TTL_MS })
      return sharedNowMs()
    },
  }
}
