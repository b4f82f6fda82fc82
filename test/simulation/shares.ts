/** Reports how much the invariants have checked, and compares that with the limits in README.md. */

import { readFileSync } from 'node:fs'
import type { Counts, Row } from './invariants/tally.js'

const countExcused = ({ excused }: Row): number => Object.values(excused).reduce((sum, count) => sum + count, 0)
const getExcusedPercent = (row: Row): number => (100 * countExcused(row)) / Math.max(1, row.checkedCount + countExcused(row))

/** Returns a table with a row for each invariant, followed by its exceptions and allowances. */
export function formatShares(counts: Counts): string {
  const format = (cells: readonly (string | number)[], text: string) => `${cells.map((cell) => `${cell}`.padStart(8)).join('')}  ${text}`
  const list = (heading: string, byName: Record<string, number>) => {
    const entries = Object.entries(byName).sort((a, b) => b[1] - a[1] || a[0].localeCompare(b[0]))
    return entries.length === 0 ? [] : [format(['', '', ''], `  ${heading}: ${entries.map((entry) => entry.join(' ')).join(', ')}`)]
  }
  const lines = Object.entries(counts).flatMap(([invariant, row]) => [
    format([row.checkedCount, countExcused(row), `${getExcusedPercent(row).toFixed(0)}%`], invariant),
    ...list('exceptions', row.excused),
    ...list('allowances', row.allowed),
  ])
  return [format(['checked', 'excused', 'share'], 'invariant'), ...lines].join('\n')
}

/** Returns a message for each invariant that has excused more than its limit, or has checked nothing. */
export function findExcessiveShares(counts: Counts): string[] {
  const readme = readFileSync(new URL('README.md', import.meta.url), 'utf8')
  const limits = new Map([...readme.matchAll(/^\| (.+) \| .*% \| (\d+)% \|$/gm)].map(([, name, percent]) => [name, Number(percent)]))
  return Object.entries(counts).flatMap(([invariant, row]) => {
    const [percent, maxPercent] = [getExcusedPercent(row), limits.get(invariant) ?? limits.get('All others') ?? 0]
    if (row.checkedCount === 0 && maxPercent < 100) return `"${invariant}" has checked no case`
    if (percent <= maxPercent) return []
    return `"${invariant}" has excused ${percent.toFixed(1)}% of its cases, but the limit in test/simulation/README.md is ${maxPercent}%`
  })
}
