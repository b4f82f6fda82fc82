// @ts-check
import { median } from './stats.mjs'

/**
 * Measures the subjects round-robin, so that background load affects all of them equally. Each round starts with a different subject,
 * because going first may bias the result.
 *
 * @template Subject, Result
 * @param {number} rounds
 * @param {readonly Subject[]} subjects
 * @param {(subject: Subject, round: number) => Promise<Result>} measure
 * @returns {Promise<Result[][]>} indexed by subject and round
 */
export async function interleave(rounds, subjects, measure) {
  /** @type {Result[][]} */
  const results = subjects.map(() => [])
  for (let round = 0; round < rounds; round++) {
    for (let offset = 0; offset < subjects.length; offset++) {
      const index = (round + offset) % subjects.length
      const subject = /** @type {Subject} */ (subjects[index])
      results[index]?.push(await measure(subject, round))
    }
  }
  return results
}

/**
 * Builds a table with one row per contender. Each cell is the median over the rounds. The last column divides the first contender's value in
 * the first of `columns` by this row's value, as the median of the per-round ratios.
 *
 * @template Round
 * @param {string} title
 * @param {readonly { title: string }[]} contenders
 * @param {readonly (readonly Round[])[]} results the rounds of each contender
 * @param {Readonly<Record<string, (round: Round) => number>>} columns by heading
 * @returns {import('./table.mjs').Table}
 */
export function compare(title, contenders, results, columns) {
  const values = results.map((rounds) => Object.values(columns).map((pick) => rounds.map(pick)))
  const base = values[0]?.[0] ?? []
  const rows = values.map((cells, i) => {
    const ratios = base.map((value, round) => value / (cells[0]?.[round] ?? Number.NaN))
    return [contenders[i]?.title ?? '', ...cells.map(median), median(ratios)]
  })
  return { title, columns: ['', ...Object.keys(columns), `${Object.keys(columns)[0]}: ${contenders[0]?.title} ÷ this row`], rows }
}
