// @ts-check
/** How long short programs take from their start to their end: loading the package, a first lock, and `halocksmith run`. */
import { execFile, spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { ours } from '../contenders/index.mjs'
import { BENCH_FOLDER, CLI, entryPoint } from '../harness/packages.mjs'
import { interleave } from '../harness/rounds.mjs'
import { median } from '../harness/stats.mjs'

const ROUNDS = { full: 21, tiny: 1 }
const TIMEOUT_MS = 60_000
/** Node reads extra certificates at each start, which takes longer than what is measured here. */
const ENV = { ...process.env, NODE_EXTRA_CA_CERTS: undefined }

/** @typedef {[title: string, file: string, ...args: string[]]} Program */

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const node = process.execPath
  const esm = [node, '--input-type=module', '-e']
  const programs = /** @type {Program[]} */ ([
    ['bare Node', node, '-e', ''],
    ['`require`', node, '-e', `require(${JSON.stringify(fileURLToPath(entryPoint('.', 'require')))})`],
    ['`import`', ...esm, `import ${JSON.stringify(entryPoint('.'))}`],
    ...bench.contenders.map((one) => [`first lock: ${one.title}`, ...esm, firstLock(one)]),
    ['`halocksmith run app -- true`', node, CLI, 'run', '--url', ours(bench).url, 'app', '--', 'true'],
  ])
  if (bench.store.name === 'file' && spawnSync('flock', ['--version'], { timeout: TIMEOUT_MS }).error === undefined) {
    programs.push(['`flock … true`', 'flock', `${ours(bench).url.slice('file:'.length)}.flock`, 'true'])
  }
  const rounds = ROUNDS[bench.effort]
  // The first start reads from the disk, and creates the store's tables.
  await interleave(1, programs, time)
  const tookMs = await interleave(rounds, programs, time)
  const rows = programs.map(([title], i) => {
    const roundsMs = tookMs[i] ?? []
    return [title, median(roundsMs), median(roundsMs.map((ms, round) => ms - (tookMs[0]?.[round] ?? Number.NaN)))]
  })
  return [{ title: `${rounds} processes each, in turns.`, columns: ['', 'ms', 'ms more than bare Node'], rows }]
}

/** @param {import('../contenders/index.mjs').Contender} contender */
function firstLock({ id, module, factory = 'connect', url }) {
  // Not through the contender's module, which would add the time to find the entry point.
  const [from, open] =
    id === 'halocksmith'
      ? [entryPoint('.'), `createLocksmith({ url: ${JSON.stringify(url)} })`]
      : [`./contenders/${module}.mjs`, `${factory}(${JSON.stringify(url)})`]
  return `import * as library from ${JSON.stringify(from)}
const locker = await library.${open}
const held = await locker.acquire('first of ${id}')
await held.release()
process.exit()`
}

/** @param {Program} program */
async function time([, file, ...args]) {
  const startedMs = performance.now()
  await promisify(execFile)(file, args, { cwd: BENCH_FOLDER, env: ENV, timeout: TIMEOUT_MS })
  return performance.now() - startedMs
}
