// @ts-check
/** Formats the results of a run. */

import { dirname } from 'node:path'

/** @typedef {import('./mutant.mjs').Result} Result */
/** @typedef {(mutant: import('./mutant.mjs').Mutant) => string | undefined} ReasonFor */

/** Measured once, when the sample is drawn: see `SAMPLE_START` in mutant.mjs. */
const FIRST_SCORE =
  '**Before any test was written for this sample, its score was 81.7 %:** 80 of 95 for Lua, and 223 of 276 for TypeScript. In\n' +
  'directories that joined the sample later, it was 60.4 % for `engine/optimistic/` and `engine/records/` (29 of 48), and 70.3 % for\n' +
  '`rate-limit/` (26 of 37). It was 66.1 % for the pools, the handles of a lease, idempotent requests and the repair of a quorum (39 of 59).'

/** @param {readonly Result[]} results a timeout counts as killed */
export function getScore(results) {
  return results.length === 0 ? 1 : results.filter(({ outcome }) => outcome !== 'survived').length / results.length
}

/**
 * @param {Result} result
 * @param {string} [reason]
 */
export function describeResult({ mutant, outcome, by }, reason) {
  const { id, file, line, operator, before, after } = mutant
  const head = `${outcome.padEnd(8)} ${id} ${file}:${line} ${operator}`
  return outcome === 'survived' ? `${head}\n  - ${before}\n  + ${after}${reason ? `\n  ${reason}` : ''}` : `${head}${by ? `: ${by}` : ''}`
}

/** @param {readonly Result[]} results */
export function scoreTable(results) {
  const dirs = [...new Set(results.map(({ mutant }) => dirname(mutant.file)))].sort()
  const rows = dirs.map((dir) =>
    formatRow(
      `\`${dir}\``,
      results.filter(({ mutant }) => dirname(mutant.file) === dir),
    ),
  )
  return [
    '| directory | mutants | killed | timed out | survived | score |',
    '|---|--:|--:|--:|--:|--:|',
    ...rows,
    formatRow('all', results),
  ].join('\n')
}

/**
 * @param {string} name
 * @param {readonly Result[]} results
 */
function formatRow(name, results) {
  const counts = ['killed', 'timeout', 'survived'].map((outcome) => results.filter((result) => result.outcome === outcome).length)
  return `| ${[name, results.length, ...counts, `${(getScore(results) * 100).toFixed(1)} %`].join(' | ')} |`
}

/**
 * Renders `results.md`.
 *
 * @param {readonly Result[]} results
 * @param {number} total the number of possible mutants
 * @param {ReasonFor} reasonFor
 */
export function reportPage(results, total, reasonFor) {
  const survivors = results.filter(({ outcome }) => outcome === 'survived').sort((a, b) => (a.mutant.file < b.mutant.file ? -1 : 1))
  const entries = survivors.map(({ mutant }) => {
    const { id, file, before, after } = mutant
    return `\`${file}\` (${id}): ${reasonFor(mutant) ?? 'no reason is known'}\n\n${diff(before, after)}`
  })
  return `# Mutation test results

<!-- Written by npm run test:mutants. -->

Of ${total.toLocaleString('en')} possible mutants of the Lua scripts and the TypeScript core, a fixed sample of ${results.length} is tested, with the quick tests
only. The database backends, the Redis clients, lock files and the command line are not mutated.

${FIRST_SCORE} These are the estimates for code outside the sample.

With the tests that were then written for its survivors, ${results.length - survivors.length} are killed (${(getScore(results) * 100).toFixed(1)} %). \`test/mutants/README.md\` explains how to run more.

## Survivors

None of those tests fails for these. Each has a reason, from \`test/mutants/survivors.json\`.

${entries.join('\n\n')}
`
}

/**
 * @param {string} before
 * @param {string} after
 */
function diff(before, after) {
  const prefixLines = (/** @type {string} */ sign, /** @type {string} */ text) => text.split('\n').map((line) => `${sign} ${line}`)
  return ['```diff', ...prefixLines('-', before), ...prefixLines('+', after), '```'].join('\n')
}
