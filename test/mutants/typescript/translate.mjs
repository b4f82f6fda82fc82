// @ts-check
import { relative } from 'node:path'
import { createMutant } from '../mutant.mjs'

/** @typedef {{ line: number, column: number }} Position zero-based */

/**
 * The fields of a Stryker mutant that are used here.
 *
 * @typedef {object} StrykerMutant
 * @property {string} id
 * @property {string} fileName
 * @property {{ start: Position, end: Position }} location
 * @property {string} replacement
 * @property {string} mutatorName
 */

/**
 * Converts a Stryker mutant to a `Mutant`.
 *
 * @param {StrykerMutant} mutant
 * @param {string} source the contents of the mutant's file
 */
export function fromStrykerMutant({ fileName, location, replacement, mutatorName }, source) {
  const lines = source.split('\n')
  /** @param {Position} position */
  const toOffset = ({ line, column }) => lines.slice(0, line).reduce((sum, text) => sum + text.length + 1, column)
  const file = relative(process.cwd(), fileName).replaceAll('\\', '/')
  return createMutant(file, source, { start: toOffset(location.start), end: toOffset(location.end), replacement, operator: mutatorName })
}
