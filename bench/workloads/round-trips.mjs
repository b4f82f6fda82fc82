// @ts-check
/** Counts the round trips before the first callback of a new process, which a serverless function pays on every cold start. */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { poll } from '../../scripts/servers/poll.mjs'
import { HOST, START_TIMEOUT_MS } from '../../scripts/servers/postgres-server.mjs'
import { createLocksmith } from '../contenders/halocksmith.mjs'
import { findPgBouncer, startPgBouncer } from '../harness/pgbouncer.mjs'
import { startRoundTripProxy } from '../harness/round-trip-proxy.mjs'
import { median } from '../harness/stats.mjs'
import { callAll, stopAll } from '../harness/workers.mjs'

export const stores = ['postgres']

const WAIT_MS = 20_000
const LOGIN = { user: 'round_trips', password: '', database: 'round_trips' }
const PARAMS = {
  full: { rounds: 3, delayMs: 50 },
  tiny: { rounds: 1, delayMs: 1 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const server = /** @type {import('../../scripts/servers/postgres-server.mjs').Postgres} */ (bench.store.postgres)
  await createLogin(server)
  const rows = [['direct', ...(await measure(bench, server.url(LOGIN)))]]
  const program = findPgBouncer()
  if (program !== undefined) {
    for (const mode of /** @type {const} */ (['transaction', 'session'])) {
      const { port, stop } = await startPgBouncer(program, server, LOGIN, mode)
      rows.push([`PgBouncer, ${mode} mode`, ...(await measure(bench, server.url({ ...LOGIN, port })).finally(stop))])
    }
  }
  const title = `Before the first callback of a process, without a password.${program === undefined ? ' PgBouncer is not installed.' : ''}`
  return [{ title, columns: ['', 'round trips', 'connections'], rows }]
}

/**
 * Creates a database whose unprivileged owner needs no password, so that the count does not depend on the authentication method.
 *
 * @param {import('../../scripts/servers/postgres-server.mjs').Postgres} server
 */
async function createLogin(server) {
  const { user, database } = LOGIN
  await server.query(`CREATE USER ${user}`)
  await server.query(`CREATE DATABASE ${database} OWNER ${user}`)
  const file = join(server.dataDir, 'pg_hba.conf')
  await writeFile(file, `host ${database} ${user} ${HOST}/32 trust\n${await readFile(file, 'utf8')}`)
  await server.query('SELECT pg_reload_conf()')
  await poll(`${user} can log in`, async () => (await server.query('SELECT 1', [], LOGIN)).length > 0, START_TIMEOUT_MS)
}

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {string} url
 */
async function measure({ scale, startWorkers }, url) {
  const { rounds, delayMs } = PARAMS[scale]
  const runProcess = async (/** @type {number} */ delayMs) => {
    const workers = await startWorkers([{ url, delayMs }])
    const [counts] = await callAll(workers, 'count')
    await stopAll(workers)
    return counts
  }
  // An unmeasured run creates the table and the pooler's server connections.
  await runProcess(0)
  const results = []
  for (let round = 0; round < rounds; round++) results.push(await runProcess(delayMs))
  return [median(results.map(({ roundTrips }) => roundTrips)), median(results.map(({ connections }) => connections))]
}

/** @param {{ url: string, delayMs: number }} setup */
export async function createWorker({ url, delayMs }) {
  const { port, getCounts, close } = await startRoundTripProxy(Number(new URL(url).port), delayMs)
  return {
    count() {
      const locksmith = createLocksmith({ url: Object.assign(new URL(url), { port }).href, waitMs: WAIT_MS })
      return locksmith.using('first', getCounts).finally(() => locksmith.close())
    },
    close,
  }
}
