// @ts-check
import { median } from './stats.mjs'

/**
 * Measures several things in turn, again and again: whatever else the machine does meanwhile hits all of them alike. Each round begins
 * with another one, as the first may profit or suffer from its place.
 *
 * @template Thing, Measured
 * @param {number} rounds
 * @param {readonly Thing[]} things
 * @param {(thing: Thing, round: number) => Promise<Measured>} measure
 * @returns {Promise<Measured[][]>} for each thing its measurements, one a round
 */
export async function interleave(rounds, things, measure) {
  /** @type {Measured[][]} */
  const measured = things.map(() => [])
  for (let round = 0; round < rounds; round++) {
    for (let turn = 0; turn < things.length; turn++) {
      const index = (round + turn) % things.length
      const thing = /** @type {Thing} */ (things[index])
      measured[index]?.push(await measure(thing, round))
    }
  }
  return measured
}

/**
 * A table with one row for each contender. A cell is the median of the rounds. The last column compares the first contender with each, in
 * the first of `columns`; it is the median of the rounds' ratios.
 *
 * @template Round
 * @param {string} title
 * @param {readonly { title: string }[]} contenders
 * @param {readonly (readonly Round[])[]} measured the rounds of each contender
 * @param {Readonly<Record<string, (round: Round) => number>>} columns by heading
 * @returns {import('./table.mjs').Table}
 */
export function compare(title, contenders, measured, columns) {
  const values = measured.map((rounds) => Object.values(columns).map((pick) => rounds.map(pick)))
  const base = values[0]?.[0] ?? []
  const rows = values.map((cells, i) => {
    const ratios = base.map((value, round) => value / (cells[0]?.[round] ?? Number.NaN))
    return [contenders[i]?.title ?? '', ...cells.map(median), median(ratios)]
  })
  return { title, columns: ['', ...Object.keys(columns), `${Object.keys(columns)[0]}: ${contenders[0]?.title} ÷ this`], rows }
}
