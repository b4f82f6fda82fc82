// @ts-check
/** The time from a holder's SIGKILL until a waiting process has the lock. */
import { connect, thoseThatWait } from '../contenders/index.mjs'
import { sharedNowMs } from '../harness/clock.mjs'
import { percentile } from '../harness/stats.mjs'
import { stopAll } from '../harness/workers.mjs'

const CONTENDERS = ['halocksmith', 'proper-lockfile', 'advisory-lock']
const PROCESSES = 3
/** The shortest lease that proper-lockfile accepts. */
const TTL_MS = 2_000
/** Only the SQLite store notices a death before the lease ends, so its figure gets more samples. */
const EFFORT = { full: { fileKills: 40, otherKills: 4 }, tiny: { fileKills: 2, otherKills: 1 } }

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { fileKills, otherKills } = EFFORT[bench.effort]
  const rows = []
  for (const contender of thoseThatWait(bench).filter(({ id }) => CONTENDERS.includes(id))) {
    const kills = contender.id === 'halocksmith' && bench.store.name === 'file' ? fileKills : otherKills
    const tookMs = await killHolders(bench, contender, kills)
    rows.push([contender.title, kills, percentile(tookMs, 0.5), percentile(tookMs, 1)])
  }
  const title = `${PROCESSES} processes, one of which holds the lock and is killed. The lease is ${TTL_MS} ms.`
  return [{ title, columns: ['', 'times', 'p50 ms', 'longest ms'], rows }]
}

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {import('../contenders/index.mjs').Contender} contender
 * @param {number} kills
 */
async function killHolders({ startWorkers }, contender, kills) {
  /** @typedef {import('../harness/workers.mjs').Worker} Worker */
  /** @type {Map<Worker, Promise<{ worker: Worker, acquiredMs: number }>>} */
  const candidates = new Map()
  const fillUp = async () => {
    for (const worker of await startWorkers(new Array(PROCESSES - candidates.size).fill(contender))) {
      const acquired = worker.call('acquire').then((acquiredMs) => ({ worker, acquiredMs }))
      // It may be stopped before its turn.
      acquired.catch(() => {})
      candidates.set(worker, acquired)
    }
  }
  const tookMs = []
  for (let i = 0; i < kills; i++) {
    await fillUp()
    const { worker } = await Promise.race(candidates.values())
    candidates.delete(worker)
    const killedMs = sharedNowMs()
    process.kill(worker.pid, 'SIGKILL')
    tookMs.push((await Promise.race(candidates.values())).acquiredMs - killedMs)
  }
  await stopAll([...candidates.keys()])
  return tookMs
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function makeWorker(contender) {
  const locker = await connect(contender)
  // Connects and creates the table, so that this is not part of the first sample.
  await (await locker.acquire(`warm-up of ${process.pid}`)).release()
  // A lock that is garbage collected is not renewed.
  const held = []
  return {
    async acquire() {
      held.push(await locker.acquire(contender.id, { ttlMs: TTL_MS }))
      return sharedNowMs()
    },
  }
}
