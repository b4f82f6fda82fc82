// @ts-check
/** What a lock around a whole command costs in a shell: `halocksmith run` beside `flock`, which is no program of Node. */
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { contenders } from '../contenders/index.mjs'
import { comparePrograms } from '../harness/programs.mjs'

export const name = 'file-command'
export const title = 'One machine: a command under a lock'

const CLI = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))
const FLOCK = 'flock'
const FROM_THREAD = `new (require('node:worker_threads').Worker)("require('node:child_process').spawn('true')", { eval: true, stdout: true, stderr: true })`
/** Beyond the start of Node itself, by the id of the program. */
const LIMITS_MS = { 'halocksmith-file': 40, 'halocksmith-redis': 50 }
const EFFORT = { full: { rounds: 31 }, quick: { rounds: 7 }, tiny: { rounds: 1 } }

/** @param {import('./index.mjs').Bench} bench */
export async function run({ server, effort }) {
  const { rounds } = EFFORT[effort]
  const { present, notes } = await contenders(['halocksmith-file'])
  /** @type {import('../harness/programs.mjs').Program[]} */
  const programs = [
    { id: 'node', title: "`node -e ''`", args: ['-e', ''] },
    ...present.map(({ id }) => under(id, 'file:…', `file:${join(server.folder, 'locks')}`)),
    under('halocksmith-redis', 'redis://…', server.url),
    // What `run` needs without any lock: see src/cli/command-thread.ts.
    { id: 'thread', title: 'Node starts `true` from a thread', args: ['-e', FROM_THREAD] },
    { id: 'true', title: '`true`', file: 'true', args: [] },
  ]
  if (spawnSync(FLOCK, ['--version'], { timeout: 5_000 }).error === undefined) {
    programs.push({ id: 'flock', title: '`flock … true`', file: FLOCK, args: [join(server.folder, 'flock'), 'true'] })
  } else notes.push('Left out: flock (not installed).')
  const measured = await comparePrograms(programs, rounds)
  return {
    tables: [
      {
        title: `From the start of the command until its end; ${rounds} each, in turns.`,
        columns: ['', 'ms more than bare Node'],
        rows: measured.map(({ title: who, aboveBareMs }) => [who, aboveBareMs]),
      },
    ],
    figures: Object.entries(LIMITS_MS).flatMap(([id, limit]) =>
      measured
        .filter((one) => one.id === id)
        .map(({ title: what, aboveBareMs }) => ({ what: `${what}, above bare Node`, measured: aboveBareMs, limit, unit: 'ms' })),
    ),
    notes,
    numbers: { rounds, programs: measured },
  }
}

/**
 * @param {string} id
 * @param {string} shown
 * @param {string} url
 */
function under(id, shown, url) {
  return { id, title: `\`halocksmith run --url ${shown} app -- true\``, args: [CLI, 'run', '--url', url, 'app', '--', 'true'] }
}

/** Nothing is measured in workers. */
export async function makeWorker() {
  return {}
}
