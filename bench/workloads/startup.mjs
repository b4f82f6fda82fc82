// @ts-check
/** Measures the total run time of short programs: loading the package, acquiring a first lock, and `halocksmith run`. */
import { execFile, spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { getHalocksmith } from '../contenders/index.mjs'
import { BENCH_DIR, CLI, entryPoint } from '../harness/packages.mjs'
import { interleave } from '../harness/rounds.mjs'
import { median } from '../harness/stats.mjs'

const ROUNDS = { full: 21, tiny: 1 }
const TIMEOUT_MS = 60_000
/** Node.js loads extra certificates at every start, which takes longer than the code under test. */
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
    ...bench.contenders.map((contender) => [`first lock: ${contender.title}`, ...esm, createFirstLockScript(contender)]),
    ['`halocksmith run app -- true`', node, CLI, 'run', '--url', getHalocksmith(bench).url, 'app', '--', 'true'],
  ])
  if (bench.store.name === 'sqlite' && spawnSync('flock', ['--version'], { timeout: TIMEOUT_MS }).error === undefined) {
    programs.push(['`flock … true`', 'flock', `${getHalocksmith(bench).url.slice('file:'.length)}.flock`, 'true'])
  }
  const rounds = ROUNDS[bench.scale]
  // An unmeasured run warms the disk cache and creates the store's tables.
  await interleave(1, programs, timeProgram)
  const elapsedMs = await interleave(rounds, programs, timeProgram)
  const rows = programs.map(([title], i) => {
    const roundsMs = elapsedMs[i] ?? []
    return [title, median(roundsMs), median(roundsMs.map((ms, round) => ms - (elapsedMs[0]?.[round] ?? Number.NaN)))]
  })
  return [{ title: `${rounds} runs each, interleaved.`, columns: ['', 'ms', 'ms over bare Node'], rows }]
}

/** @param {import('../contenders/index.mjs').Contender} contender */
function createFirstLockScript({ id, module, factory = 'connect', url }) {
  // halocksmith is imported directly, because its contender module would add the time to resolve the entry point.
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
async function timeProgram([, file, ...args]) {
  const startedMs = performance.now()
  await promisify(execFile)(file, args, { cwd: BENCH_DIR, env: ENV, timeout: TIMEOUT_MS })
  return performance.now() - startedMs
}
