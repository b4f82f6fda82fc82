// @ts-check
// Measures the built package against the raw limit of its server and against other libraries, and prints Markdown. See README.md.
//
//   node bench/main.mjs [<group>] [--quick | --tiny] [--only <workload>[,…]] [--names <number>] [--cycles <number>] [--json <file>] [--docs <folder>] [--profile <folder>]

import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { findRedisServer } from '../scripts/find-redis.mjs'
import { installPackages } from '../scripts/own-packages.mjs'
import { startRedis } from '../scripts/redis-server.mjs'
import { describeMachine, machineLine } from './harness/machine.mjs'
import { BENCH_FOLDER } from './harness/packages.mjs'
import { writeDocs } from './harness/page.mjs'
import { startPostgres } from './harness/postgres-server.mjs'
import { figureTable, isReached, markdown } from './harness/table.mjs'
import { stopAll, Worker } from './harness/workers.mjs'
import { groups, workloads } from './workloads/index.mjs'

/** @typedef {import('./workloads/index.mjs').Workload} Workload */
/** @typedef {import('./harness/postgres-server.mjs').StartOptions} StartOptions */
/**
 * @typedef {object} Options
 * @property {import('./workloads/index.mjs').Effort} effort
 * @property {Workload[]} chosen
 * @property {string} [group] all of one, and only these
 * @property {number} [names]
 * @property {number} [cycles]
 * @property {string} [json]
 * @property {string} [docs]
 * @property {string[]} nodeOptions
 */

const USAGE = `node bench/main.mjs [<group>] [--quick | --tiny] [--only <workload>[,…]] [--names <number>] [--cycles <number>] [--json <file>] [--docs <folder>] [--profile <folder>]
groups: ${Object.keys(groups).join(', ')}
workloads: ${workloads.map(({ name }) => name).join(', ')}`

const options = readOptions()
if (options !== undefined) {
  await main(options)
} else {
  console.error(USAGE)
  process.exitCode = 2
}

/** @param {Options} options */
async function main({ effort, chosen, group, names, cycles, json, docs, nodeOptions }) {
  lookAtBuild()
  const redis = await findRedisServer()
  if (redis.path === null) {
    console.error(`The benchmark cannot run: ${redis.reason}.`)
    process.exitCode = 1
    return
  }
  // To see that it runs, what is there is enough; what can't be had is left out.
  if (effort !== 'tiny') installPackages(BENCH_FOLDER, (line) => console.error(line))
  const machine = describeMachine(redis.version)
  const { version } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8'))
  console.log(`# halocksmith ${version}, measured\n\n${machineLine(machine)}${effort === 'full' ? '' : `; ${effort} run`}`)

  const figures = []
  /** @type {Record<string, object>} */
  const numbers = {}
  for (const workload of chosen) {
    console.log(`\n## ${workload.title}\n`)
    const startedMs = performance.now()
    const result = await run(workload, redis, { effort, names, cycles }, nodeOptions)
    console.error(`${workload.name}: ${((performance.now() - startedMs) / 1_000).toFixed(1)} s`)
    for (const table of result.tables) console.log(`${markdown(table)}\n`)
    for (const note of result.notes ?? []) console.log(`${note}\n`)
    if (result.figures.length > 0) console.log(figureTable(result.figures))
    numbers[workload.name] = {
      ...result.numbers,
      figures: result.figures.map((figure) => ({ ...figure, reached: isReached(figure) })),
      tables: result.tables,
    }
    figures.push(...result.figures)
  }
  if (chosen.length > 1) console.log(`\n## All figures\n\n${figureTable(figures)}`)
  const measuredAt = new Date().toISOString()
  const report = { version, measuredAt, effort, group, machine, workloads: numbers }
  if (json !== undefined) writeFileSync(json, `${JSON.stringify(report, null, 2)}\n`)
  if (docs !== undefined) writeDocs(docs, report)
  console.log(`\nIt took ${Math.round(performance.now() / 1_000)} s.`)
}

/**
 * With a server and workers of its own, which are gone afterwards, however it ends.
 *
 * @param {Workload} workload
 * @param {import('../scripts/find-redis.mjs').FoundServer} redis
 * @param {Pick<import('./workloads/index.mjs').Bench, 'effort' | 'names' | 'cycles'>} amount
 * @param {readonly string[]} nodeOptions
 */
async function run(workload, redis, amount, nodeOptions) {
  /** @type {{ stop(): Promise<void> }[]} */
  const servers = []
  /** @type {<Server extends { stop(): Promise<void> }>(starting: Promise<Server>) => Promise<Server>} */
  const keep = async (starting) => {
    const server = await starting
    servers.push(server)
    return server
  }
  const startServer = () => keep(startRedis({ redis }))
  /** @type {Worker[]} */
  const started = []
  /** @param {readonly object[]} setups */
  const startWorkers = async (setups) => {
    const workers = setups.map(() => new Worker(nodeOptions))
    started.push(...workers)
    await Promise.all(workers.map((worker, i) => worker.call('start', { workload: workload.name, setup: setups[i] })))
    return workers
  }
  try {
    const start = { startServer, startPostgres: (/** @type {StartOptions | undefined} */ how) => keep(startPostgres(how)), startWorkers }
    return await workload.run({ ...amount, server: await startServer(), ...start })
  } finally {
    await stopAll(started)
    for (const server of servers) await server.stop()
  }
}

/** @returns {Options | undefined} */
function readOptions() {
  /** @type {Record<'quick' | 'tiny', { type: 'boolean' }> & Record<'only' | 'names' | 'cycles' | 'json' | 'docs' | 'profile', { type: 'string' }>} */
  const known = {
    quick: { type: 'boolean' },
    tiny: { type: 'boolean' },
    only: { type: 'string' },
    names: { type: 'string' },
    cycles: { type: 'string' },
    json: { type: 'string' },
    docs: { type: 'string' },
    profile: { type: 'string' },
  }
  try {
    const { values, positionals } = parseArgs({ options: known, allowPositionals: true })
    const { quick, tiny, only, json, docs, profile } = values
    const [group] = positionals
    const among = group === undefined ? workloads : new Map(Object.entries(groups)).get(group)
    if (among === undefined || positionals.length > 1) return undefined
    const wanted = only?.split(',') ?? among.filter(({ isForPlanning }) => !(quick && isForPlanning)).map(({ name }) => name)
    const chosen = among.filter(({ name }) => wanted.includes(name))
    if (chosen.length !== wanted.length) return undefined
    const [names, cycles] = [wholeNumber(values, 'names'), wholeNumber(values, 'cycles')]
    if (docs !== undefined && (only !== undefined || quick)) throw new Error('--docs wants the numbers of all workloads')
    const nodeOptions = profile === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${profile}`]
    const effort = tiny ? 'tiny' : quick ? 'quick' : 'full'
    return { effort, names, cycles, chosen, group, json, docs, nodeOptions }
  } catch (error) {
    console.error(/** @type {Error} */ (error).message)
    return undefined
  }
}

/**
 * @param {Readonly<Record<string, unknown>>} values
 * @param {string} option
 */
function wholeNumber(values, option) {
  const given = values[option]
  if (given === undefined) return undefined
  if (Number(given) >= 1 && Number.isInteger(Number(given))) return Number(given)
  throw new Error(`--${option} wants a whole number`)
}

/** What is measured is dist/, which `npm run bench` has just built. */
function lookAtBuild() {
  const built = new URL('../dist/main.cjs', import.meta.url)
  if (!existsSync(built)) throw new Error('there is no dist/: npm run bench builds it')
  const src = fileURLToPath(new URL('../src', import.meta.url))
  const builtMs = statSync(built).mtimeMs
  const newer = readdirSync(src, { recursive: true, encoding: 'utf8' }).some((file) => statSync(join(src, file)).mtimeMs > builtMs)
  if (newer) console.error('src/ is newer than dist/, which is what is measured: npm run bench builds it anew')
}
