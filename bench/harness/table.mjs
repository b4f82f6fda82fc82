// @ts-check
/** Formats results as Markdown. */

/**
 * @typedef {object} Table
 * @property {string} [title] printed above the table
 * @property {readonly string[]} columns
 * @property {readonly (readonly (string | number)[])[]} rows numbers are printed with about three significant digits
 */

/** @param {Table} table */
export function formatTable({ title, columns, rows }) {
  const cells = rows.map((row) => row.map((cell) => (typeof cell === 'number' ? formatNumber(cell) : cell)))
  const widths = columns.map((column, i) => Math.max(3, column.length, ...cells.map((row) => (row[i] ?? '').length)))
  // Numeric columns are right-aligned.
  const isRightAligned = columns.map((_, i) => rows.every((row) => typeof row[i] === 'number'))
  const pad = (/** @type {string} */ text, /** @type {number} */ i) => {
    const width = /** @type {number} */ (widths[i])
    return isRightAligned[i] ? text.padStart(width) : text.padEnd(width)
  }
  const formatRow = (/** @type {readonly string[]} */ row) => `| ${row.map(pad).join(' | ')} |`
  const separator = `|${widths.map((width, i) => (isRightAligned[i] ? `${'-'.repeat(width + 1)}:` : '-'.repeat(width + 2))).join('|')}|`
  return [...(title === undefined ? [] : [title, '']), formatRow(columns), separator, ...cells.map(formatRow)].join('\n')
}

/** The placeholder for a missing number. */
const NO_VALUE = '-'

/**
 * Formats a number with about three significant digits.
 *
 * @param {number} value
 */
function formatNumber(value) {
  if (!Number.isFinite(value)) return NO_VALUE
  if (Number.isInteger(value)) return value.toLocaleString('en')
  const digits = Math.min(3, Math.max(0, 2 - Math.floor(Math.log10(Math.abs(value)))))
  return value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits })
}
