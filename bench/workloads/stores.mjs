// @ts-check
/** Locks in a file, in PostgreSQL and in Redis, each beside what people use there today: all in one run, so that a reader can choose. */

import { compareCrews, makeWorker as makeCrowded } from '../harness/crew.mjs'
import { contendersOnPostgres } from '../harness/databases.mjs'
import { compareLoneCycles } from '../harness/lone-cycles.mjs'
import { makeWorker as makeLone } from '../harness/one-by-one.mjs'
import * as fileCommand from './file-command.mjs'

export const name = 'stores'
export const title = 'Three stores side by side'

const CONTENDERS = [
  ...['halocksmith-file', 'proper-lockfile'],
  ...['halocksmith-postgres', 'advisory-lock'],
  ...['halocksmith', 'redlock', 'redis-semaphore'],
]
/** Programs of `file-command`, as the table names them. */
const COMMANDS = new Map([
  ['halocksmith-file', '`halocksmith run`, whole command'],
  ['flock', '`flock`, whole command'],
])
/** Where each client keeps its locks. */
const STORES = { file: 'a file', pg: 'PostgreSQL', 'node-redis': 'Redis', ioredis: 'Redis' }
/** So few that each was met before: in PostgreSQL a new one takes a statement more. */
const NAMES = 50
const WORK_MS = 1
const EFFORT = {
  full: { rounds: 5, cycles: 200, roundMs: 1_000, warmUpMs: 500, crowd: { processes: 8, claims: 4 } },
  quick: { rounds: 3, cycles: 100, roundMs: 500, warmUpMs: 200, crowd: { processes: 8, claims: 4 } },
  tiny: { rounds: 1, cycles: 20, roundMs: 250, warmUpMs: 20, crowd: { processes: 2, claims: 2 } },
}

/** @param {import('./index.mjs').Bench} bench */
export async function run(bench) {
  const effort = EFFORT[bench.effort]
  // As it is installed: a commit waits for the disk.
  const { present, notes } = await contendersOnPostgres(bench, CONTENDERS, { waitsForDisk: true })
  const alone = await compareLoneCycles(bench, present, { ...effort, names: NAMES, isOnOneCore: false })
  const crowded = await compareCrews(bench, present, { ...effort, workMs: WORK_MS })
  const commands = await fileCommand.run(bench)
  const inPrograms = present.map((one, i) => [
    STORES[one.client],
    one.title,
    (alone.all[i]?.p50Us ?? Number.NaN) / 1_000,
    crowded[i]?.cyclesPerSecond ?? Number.NaN,
    crowded[i]?.longestWaitMs ?? Number.NaN,
  ])
  const inScripts = commands.numbers.programs.flatMap(({ id, totalMs }) => {
    const who = COMMANDS.get(id)
    return who === undefined ? [] : [[STORES.file, who, totalMs, Number.NaN, Number.NaN]]
  })
  const { processes, claims } = effort.crowd
  return {
    tables: [
      {
        title: `Alone: nobody else wants the lock. In a crowd: ${claims} claims in each of ${processes} processes want the same lock, and keep it for ${WORK_MS} ms.`,
        columns: ['locks in', '', 'alone: ms to acquire and release', 'in a crowd: locks a second', 'longest wait, ms'],
        rows: [...inPrograms, ...inScripts],
      },
    ],
    figures: [],
    notes: [...new Set([...notes, ...alone.notes, ...commands.notes])],
    numbers: { alone: alone.all, crowded },
  }
}

/** @param {{ id: string, url: string, names?: number }} setup only whoever is alone has names */
export function makeWorker(setup) {
  return setup.names === undefined ? makeCrowded(setup) : makeLone(setup)
}
