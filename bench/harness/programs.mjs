// @ts-check
/** How long programs take from their start to their end, in turns. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { BENCH_FOLDER } from './packages.mjs'
import { interleave } from './rounds.mjs'
import { median } from './stats.mjs'

/** One that takes longer is ended, and the benchmark with it. */
const PATIENCE_MS = 60_000
/** Node reads extra certificates at each start, which takes longer than what is measured here. */
const ENV = { ...process.env, NODE_EXTRA_CA_CERTS: undefined }

/**
 * @typedef {object} Program
 * @property {string} id
 * @property {string} title
 * @property {string} [kind]
 * @property {string} [file] default: Node
 * @property {readonly string[]} args
 */

/**
 * @param {readonly Program[]} programs the first is what the others are compared with
 * @param {number} rounds
 */
export async function comparePrograms(programs, rounds) {
  // What is read for the first time comes from the disk.
  await interleave(1, programs, start)
  const tookMs = await interleave(rounds, programs, start)
  const bareMs = tookMs[0] ?? []
  return programs.map(({ id, title: who, kind }, i) => {
    const roundsMs = tookMs[i] ?? []
    const aboveBareMs = median(roundsMs.map((ms, round) => ms - /** @type {number} */ (bareMs[round])))
    return { id, title: who, kind, totalMs: median(roundsMs), aboveBareMs, rounds: roundsMs }
  })
}

/** @param {Program} program */
async function start({ file = process.execPath, args }) {
  const startedMs = performance.now()
  await promisify(execFile)(file, args, { cwd: BENCH_FOLDER, env: ENV, timeout: PATIENCE_MS })
  return performance.now() - startedMs
}
