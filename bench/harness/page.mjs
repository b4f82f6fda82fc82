// @ts-check
/**
 * Renews the tables of a page from the numbers that `--json` writes. The page itself says what stands where:
 *
 *     <!-- bench figures: latency, network -->   what was measured, without the goals
 *     <!-- bench tables: lead -->                the tables as they were printed; `quorum/1` is the first of several
 *     <!-- bench machine -->                     when, where and with what; `machine: file` is that of a group
 *     <!-- bench method: stores -->              the same in short, without libraries
 *
 * Each goes on until the next `<!-- end -->`. The numbers of a group alone renew what is of that group.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { drawChart } from './chart.mjs'
import { machineLine } from './machine.mjs'
import { markdown, NONE, shown } from './table.mjs'

/** @typedef {import('./chart.mjs').Report} Report */

const BLOCK = /(<!-- bench (\w+)(?:: (.+?))? -->\n)[\s\S]*?(<!-- end -->)/g

/** One for those who choose, and one with all that was measured. */
const PAGES = ['performance.md', 'internals/measurements.md']

/**
 * @param {string} folder has the pages, and gets `comparison.svg` beside them
 * @param {Report} report
 */
export function writeDocs(folder, report) {
  for (const page of PAGES.map((name) => join(folder, name))) writeFileSync(page, renewPage(readFileSync(page, 'utf8'), report))
  if (report.group === undefined) writeFileSync(join(folder, 'comparison.svg'), drawChart(report))
}

/**
 * @param {string} page
 * @param {Report} report
 * @throws Error when it has no numbers for a block: all of a page are of one run, but for those of a group
 */
export function renewPage(page, report) {
  return page.replace(BLOCK, (block, begin, kind, of = '', end) => {
    const write = WRITERS[kind]
    if (!write) throw new Error(`nobody knows what this is: ${begin}`)
    const names = of.split(', ')
    if (report.group !== undefined && !names.every((/** @type {string} */ name) => isOfGroup(name, report))) return block
    return `${begin}\n${write(report, names)}\n\n${end}`
  })
}

/**
 * @param {string} name
 * @param {Report} report
 */
function isOfGroup(name, { group, workloads }) {
  return name === group || Object.hasOwn(workloads, name.split('/')[0] ?? '')
}

/** @type {Record<string, (report: Report, of: readonly string[]) => string>} */
const WRITERS = {
  machine: ({ measuredAt, machine }) => `Measured ${measuredAt.slice(0, 10)}: ${machineLine(machine)}.`,
  method: ({ measuredAt, machine: { cores, cpu, node } }) =>
    `Measured ${measuredAt.slice(0, 10)}, in turns, with Node ${node} and all servers on the same ${cores} cores (${cpu}).`,
  figures(report, of) {
    const figures = of.flatMap((workload) => measuredIn(report, workload).figures.map((/** @type {any} */ one) => ({ ...one, workload })))
    const rows = figures.map(({ workload, what, measured, unit }, i) => {
      return [figures[i - 1]?.workload === workload ? '' : `\`${workload}\``, what, `${shown(measured ?? Number.NaN)} ${unit}`.trim()]
    })
    return markdown({ columns: ['workload', 'measured', 'result'], rows })
  },
  tables(report, of) {
    const tables = of.flatMap((name) => {
      const [workload = '', number] = name.split('/')
      const all = measuredIn(report, workload).tables
      return number === undefined ? all : [all[Number(number) - 1]]
    })
    // What is no number is null in JSON.
    const shownOf = (/** @type {any} */ table) => ({
      ...table,
      rows: table.rows.map((/** @type {any[]} */ row) => row.map((cell) => cell ?? NONE)),
    })
    return tables.map((table) => markdown(shownOf(table))).join('\n\n')
  },
}

/**
 * @param {Report} report
 * @param {string} workload
 */
function measuredIn({ workloads }, workload) {
  const measured = workloads[workload]
  if (!measured) throw new Error(`the page wants ${workload}, which was not measured`)
  return measured
}
