// @ts-check
/** The language-independent representation of a mutant: one small change to one file, which a test should detect. */

import { createHash } from 'node:crypto'

/**
 * @typedef {object} Mutant
 * @property {string} id a hash of the change; stable when the code moves within its file
 * @property {string} file relative to the project
 * @property {number} line where the change begins
 * @property {string} operator the kind of change, using Stryker's mutator names
 * @property {string} before the affected lines
 * @property {string} after the affected lines after the change
 */

/** @typedef {'killed' | 'timeout' | 'survived'} Outcome */

/**
 * @typedef {object} Result
 * @property {Mutant} mutant
 * @property {Outcome} outcome
 * @property {string} [by] the first test that failed
 */

/**
 * @param {string} file
 * @param {string} source the contents of the file
 * @param {{ start: number, end: number, replacement: string, operator: string }} change offsets into `source`
 * @returns {Mutant}
 */
export function createMutant(file, source, { start, end, replacement, operator }) {
  const from = source.lastIndexOf('\n', start - 1) + 1
  const until = source.indexOf('\n', end) < 0 ? source.length : source.indexOf('\n', end)
  const before = source.slice(from, until)
  const after = source.slice(from, start) + replacement + source.slice(end, until)
  // The same lines may occur more than once in a file.
  const occurrence = source.slice(0, from).split(before.trim()).length - 1
  const id = createHash('sha256').update([file, occurrence, before.trim(), after.trim()].join('\0')).digest('hex').slice(0, 8)
  return { id, file, line: source.slice(0, start).split('\n').length, operator, before: before.trim(), after: after.trim() }
}

/**
 * @typedef {object} Selection
 * @property {number} share the fraction of all mutants to run
 * @property {readonly string[]} only restricts the run to these ids or path prefixes; empty for no restriction
 */

/** The smallest id in the sample. Change it to draw a new sample; tests have been written for this one and for the one that starts at 0. */
const SAMPLE_START = 0x8000_0000

/**
 * Whether a mutant is in the sample. Ids are hashes, and a range of them is sampled, so a larger sample includes a smaller one.
 *
 * @param {Mutant} mutant
 * @param {Selection} selection
 */
export function isSampled({ id, file }, { share, only }) {
  if (only.includes(id)) return true
  const matchesFilter = only.length === 0 || only.some((prefix) => file.startsWith(prefix))
  return matchesFilter && (Number.parseInt(id, 16) - SAMPLE_START) >>> 0 < share * 2 ** 32
}
