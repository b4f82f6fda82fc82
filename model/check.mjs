// @ts-check
/**
 * Checks the protocol's models with Spin: every run in every `*.runs.mjs` in this directory, up to two at a time. Exits with 1 if a run has an unexpected
 * result, or if its search was not exhaustive.
 *
 *   node model/check.mjs [<part of a run's name> …]     checks only the matching runs
 *   node model/check.mjs --trail <part of a name>       also prints the counterexample for each mutation
 *   node model/check.mjs --write                        also updates the result tables in this directory's Markdown files
 */
import { execFile } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

/**
 * @typedef {object} Run
 * @property {string} model a file in this directory
 * @property {string} name a unique description
 * @property {Record<string, number>} defines preprocessor defines for bounds, features and mutations
 * @property {'safety' | 'liveness'} check `safety`: assertions and deadlocks in all states; `liveness`: the formula `ltl` on all fair runs
 * @property {string} [ltl] the name of a formula in the model
 * @property {'holds' | 'violated'} expect `violated` is for mutations, which need a run that holds and differs in only one define
 * @property {RegExp} [violates] matches the assertion or the formula name that a mutation must violate
 */

/**
 * @typedef {object} SearchResult
 * @property {string} [violation] the violation, as reported by Spin
 * @property {string} [truncated] why the search was not exhaustive
 * @property {string[]} unreached the markers (see reached.pml) that no execution reached
 * @property {number} states
 * @property {number} depth
 * @property {number} seconds including compilation
 * @property {string} trail the counterexample, as printed by the model
 */

const MODEL_DIR = fileURLToPath(new URL('.', import.meta.url))
const CONCURRENCY = Math.min(2, availableParallelism())
const MAX_DEPTH = 5_000_000
const MAX_MEMORY_MB = 3_000
const RUN_TIMEOUT_MS = 600_000
const TOOLS = { spin: 'spin', gcc: 'gcc' }

/** @returns {Promise<Run[]>} the runs of all models */
export async function loadRuns() {
  const files = readdirSync(MODEL_DIR).filter((file) => file.endsWith('.runs.mjs'))
  const lists = await Promise.all(files.sort().map((file) => import(new URL(file, import.meta.url).href)))
  return lists.flatMap((list) => list.default)
}

/**
 * Returns the problems in a list of runs. A caught mutation is meaningful only if the same run holds without the mutation.
 *
 * @param {readonly Run[]} runs
 * @returns {string[]}
 */
export function validateRuns(runs) {
  const getKey = (/** @type {Run} */ run, /** @type {string} */ without = '') => {
    const defines = Object.entries(run.defines).filter(([name]) => name !== without)
    return JSON.stringify([run.model, run.check, run.ltl, defines.sort()])
  }
  const passingKeys = new Set(runs.filter(({ expect }) => expect === 'holds').map((run) => getKey(run)))
  return runs.flatMap((run) => {
    const problems = []
    if (runs.some((other) => other !== run && other.name === run.name)) problems.push('another run has the same name')
    if (run.check === 'liveness' && run.ltl === undefined) problems.push('a liveness check needs an ltl formula')
    if (run.expect === 'violated') {
      if (run.violates === undefined) problems.push('a mutation needs a violates pattern')
      if (!Object.keys(run.defines).some((name) => passingKeys.has(getKey(run, name)))) problems.push('no run without its mutation holds')
    }
    return problems.map((problem) => `${run.name}: ${problem}`)
  })
}

/**
 * @param {string} command
 * @param {readonly string[]} args
 * @param {string} cwd
 * @returns {Promise<{ code: unknown, output: string }>} never rejects; `code` is 0 on success
 */
function execute(command, args, cwd) {
  return new Promise((resolve) => {
    execFile(command, args, { cwd, timeout: RUN_TIMEOUT_MS, maxBuffer: 2 ** 28 }, (error, stdout, stderr) => {
      resolve({ code: error?.killed ? 'timeout' : (error?.code ?? 0), output: stdout + stderr })
    })
  })
}

/**
 * @param {Run} run
 * @param {boolean} shortestTrail search for the shortest counterexample, which takes longer
 * @returns {Promise<SearchResult>}
 */
async function check(run, shortestTrail) {
  const startedAtMs = performance.now()
  const dir = mkdtempSync(join(tmpdir(), 'halocksmith-model-'))
  const model = join(MODEL_DIR, run.model)
  const defines = Object.entries(run.defines).map(([name, value]) => `-D${name}=${value}`)
  const isSafety = run.check === 'safety'
  try {
    const verifier = await execute('spin', [...defines, '-a', model], dir)
    if (verifier.code !== 0 || /^spin: .*error/im.test(verifier.output)) throw new Error(`${run.name}: ${verifier.output}`)
    // A search that is expected to stop early is not worth the time to optimize.
    const options = [
      run.expect === 'holds' ? '-O2' : '-O0',
      // NFAIR sets how many processes weak fairness supports. The default is too low for the quorum model.
      ...(isSafety ? ['-DSAFETY', '-DNOCLAIM'] : ['-DNFAIR=3']),
      ...(shortestTrail ? ['-DREACH'] : []),
    ]
    const compiled = await execute('gcc', ['-w', '-DNOREDUCE', `-DMEMLIM=${MAX_MEMORY_MB}`, ...options, '-o', 'pan', 'pan.c'], dir)
    if (compiled.code !== 0) throw new Error(`${run.name}: ${compiled.output}`)
    const claim = isSafety ? [] : ['-a', '-f', '-N', String(run.ltl)]
    const execution = await execute('./pan', [`-m${MAX_DEPTH}`, ...claim, ...(shortestTrail ? ['-i'] : [])], dir)
    const search = parseSearchOutput(execution, readFileSync(join(dir, 'pan.m'), 'utf8'), run)
    if (search.violation !== undefined) {
      const trails = readdirSync(dir).filter((file) => file.endsWith('.trail'))
      const replayed = await execute('spin', [...defines, '-t', '-T', '-k', join(dir, trails[0] ?? ''), model], dir)
      search.trail = formatTrail(replayed.output)
    }
    return { ...search, seconds: (performance.now() - startedAtMs) / 1000 }
  } finally {
    rmSync(dir, { recursive: true })
  }
}

/**
 * @param {{ code: unknown, output: string }} execution
 * @param {string} transitions the generated C source of the model's transitions
 * @param {Run} run
 * @returns {SearchResult}
 */
function parseSearchOutput({ code, output }, transitions, run) {
  const parseNumber = (/** @type {RegExp} */ pattern) => Number(pattern.exec(output)?.[1] ?? Number.NaN)
  const violation = /^pan:\d+: (.*) \(at depth \d+\)$/m.exec(output)?.[1]
  const marks = (/** @type {string} */ text, /** @type {RegExp} */ pattern) =>
    new Set(Array.from(text.matchAll(pattern), ([, mark]) => String(mark)))
  const reached = marks(output, /^reached: (.*)$/gm)
  const truncated =
    code === 'timeout'
      ? `timed out after ${RUN_TIMEOUT_MS / 1000} s`
      : /max search depth too small|out of memory|memory exceeded|reached -DMEMLIM bound|hash-compact|VECTORSZ.*/i.exec(output)?.[0]
  const isComplete = /^\s*\d+ states, stored/m.test(output) && (violation !== undefined || !output.includes('Search not completed'))
  return {
    // For an acceptance cycle, Spin does not name the violated formula.
    violation: violation === undefined ? undefined : /cycle/.test(violation) ? `${violation}: ${run.ltl}` : violation,
    truncated: truncated ?? (isComplete ? undefined : output.trim().split('\n').slice(-5).join('\n')),
    unreached: [...marks(transitions, /mark_reached\("(.*?)"\)/g)].filter((mark) => !reached.has(mark)),
    states: parseNumber(/^\s*(\d+) states, stored/m),
    depth: parseNumber(/depth reached (\d+)/),
    seconds: 0,
    trail: '',
  }
}

/**
 * Extracts the model's own output and the final error from a replay, without the simulator's messages.
 *
 * @param {string} output
 * @returns {string}
 */
function formatTrail(output) {
  const end = /^spin: text of failed assertion: .*\n|^spin: trail ends|^#processes/m.exec(output)
  const lines = output.slice(0, end === null ? undefined : end.index + (end[0].endsWith('\n') ? end[0].length : 0)).split('\n')
  const start = lines.findLastIndex((line) => /^\s*=+(?:warning)?=+$|use: \.\/pan -r/.test(line)) + 1
  return lines
    .slice(start)
    .filter(
      (line) => line.trim() !== '' && !/^\s*c_code\d*:|^\s*mark_reached\(|^(?:Never claim|ltl |starting claim)|^spin: couldn't/.test(line),
    )
    .map((line) => `    ${line.trim()}`)
    .join('\n')
}

/**
 * @param {Run} run
 * @param {SearchResult} search
 * @returns {string | undefined} why the result is unexpected, or undefined if it is as expected
 */
function getFailure(run, { violation, truncated, unreached }) {
  if (run.expect === 'holds') {
    if (violation !== undefined) return `violated: ${violation}`
    if (truncated !== undefined) return `the search was not exhaustive: ${truncated}`
    return unreached.length > 0 ? `never reached: ${unreached.join(', ')}` : undefined
  }
  if (violation === undefined) return truncated ?? 'the mutation was not caught'
  return run.violates?.test(violation) ? undefined : `unexpected violation: ${violation}`
}

/**
 * @param {{ run: Run, search: SearchResult }} result an expected result
 * @returns {string} a Markdown table row, without the duration, which varies
 */
function formatRow({ run, search: { violation, states, depth } }) {
  const verdict = run.expect === 'holds' ? 'holds' : `caught: ${violation?.replace(/^assertion violated\s*/, '')}`
  return `| ${[run.name, run.check, states.toLocaleString('en-US'), depth.toLocaleString('en-US'), verdict.replaceAll('|', '\\|')].join(' | ')} |`
}

/**
 * Updates the rows for these results between `<!-- runs of lock.pml -->` and `<!-- end of runs -->`, in whichever page has those markers for a
 * model. Removes the rows of runs that no longer exist.
 *
 * @param {readonly Run[]} all
 * @param {readonly { run: Run, search: SearchResult }[]} results
 */
function writeTables(all, results) {
  for (const page of readdirSync(MODEL_DIR).filter((file) => file.endsWith('.md'))) {
    const text = readFileSync(join(MODEL_DIR, page), 'utf8')
    const updated = text.replace(/(<!-- runs of (\S+) -->\n)([\s\S]*?)(<!-- end of runs -->)/g, (_all, begin, model, table, end) => {
      const before = table.split('\n')
      const rows = all.flatMap((run) => {
        if (run.model !== model) return []
        const result = results.find((candidate) => candidate.run === run)
        return result ? formatRow(result) : before.filter((/** @type {string} */ row) => row.startsWith(`| ${run.name} |`))
      })
      return `${begin}${['| run | check | states | depth | verdict |', '|---|---|---|---|---|', ...rows].join('\n')}\n${end}`
    })
    if (updated !== text) writeFileSync(join(MODEL_DIR, page), updated)
  }
}

/** @returns {Promise<string[]>} a message for each tool that is not installed */
async function findMissingTools() {
  const messages = await Promise.all(
    Object.entries(TOOLS).map(async ([tool, debianPackage]) => {
      const { code } = await execute(tool, [tool === 'spin' ? '-V' : '--version'], MODEL_DIR)
      return code === 'ENOENT'
        ? `${tool} not found: install the Debian package \`${debianPackage}\` (apt-get install ${debianPackage})`
        : []
    }),
  )
  return messages.flat()
}

/** @param {readonly string[]} args */
async function main(args) {
  const filters = args.filter((arg) => !arg.startsWith('--'))
  const all = await loadRuns()
  const problems = [...(await findMissingTools()), ...validateRuns(all)]
  const runs = all.filter(({ name, model }) => filters.length === 0 || filters.some((filter) => `${model} ${name}`.includes(filter)))
  if (runs.length === 0) problems.push(`no run has ${filters.join(' or ')} in its name`)
  if (problems.length > 0) throw new Error(problems.join('\n'))
  const shortestTrail = args.includes('--trail')
  const width = Math.max(...runs.map(({ name }) => name.length))
  console.log(`${'run'.padEnd(width)}  expected     states   depth      s  verdict`)
  /** @type {{ run: Run, search: SearchResult }[]} */
  const results = []
  let next = 0
  let failed = 0
  const runWorker = async () => {
    for (let index = next++; index < runs.length; index = next++) {
      const run = /** @type {Run} */ (runs[index])
      const search = await check(run, shortestTrail)
      results[index] = { run, search }
      const failure = getFailure(run, search)
      if (failure !== undefined) failed += 1
      const { states, depth, seconds } = search
      const numbers = `${String(states).padStart(9)}  ${String(depth).padStart(6)}  ${seconds.toFixed(1).padStart(5)}`
      console.log(`${run.name.padEnd(width)}  ${run.expect.padEnd(8)}  ${numbers}  ${failure === undefined ? 'ok' : `FAILED: ${failure}`}`)
      if (search.trail !== '' && (failure !== undefined || shortestTrail)) console.log(search.trail)
    }
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, runWorker))
  console.log(`${runs.length - failed} as expected, ${failed} failed`)
  if (failed > 0) process.exitCode = 1
  else if (args.includes('--write') && !shortestTrail) writeTables(all, results)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await main(process.argv.slice(2)).catch((error) => {
    console.error(error.message)
    process.exitCode = 1
  })
}
