/** Text formatting for terminals: escaping of untrusted strings, colors and tables. */

import { escapeControls } from '../../util/quote.js'

/** Escapes a multiline string, such as an SQL statement. Indents continuation lines, so that they do not look like separate messages. */
export function escapeMultiline(text: string, indent = '  '): string {
  return text.trimEnd().split('\n').map(escapeControls).join(`\n${indent}`)
}

/** Returns JSON that is safe to print: `JSON.stringify` leaves some control characters unescaped. Omits Infinity, which JSON lacks. */
export function toSafeJson(value: unknown): string {
  const json = JSON.stringify(value, (_, property) => (property === Number.POSITIVE_INFINITY ? undefined : property), 2)
  return json.split('\n').map(escapeControls).join('\n')
}

export type TextStyle = 'bold' | 'dim' | 'red' | 'green' | 'yellow'
const ANSI_CODES: Record<TextStyle, readonly [number, number]> = {
  bold: [1, 22],
  dim: [2, 22],
  red: [31, 39],
  green: [32, 39],
  yellow: [33, 39],
}

/** Returns a function that adds ANSI styles. It adds none if the stream is not a terminal, or if `NO_COLOR` is set. */
export function createStyler(stream: { isTTY?: boolean }): (style: TextStyle, text: string) => string {
  const useColor = stream.isTTY === true && !process.env.NO_COLOR && process.env.TERM !== 'dumb'
  return (style, text) => (useColor ? `\u001b[${ANSI_CODES[style][0]}m${text}\u001b[${ANSI_CODES[style][1]}m` : text)
}

/** Returns the width of a string in terminal columns. East Asian characters and emoji take two. */
export function getDisplayWidth(text: string): number {
  let width = 0
  for (const character of text) {
    if (ZERO_WIDTH_CHARACTERS.test(character)) continue
    width += WIDE_CHARACTERS.test(character) ? 2 : 1
  }
  return width
}
const ZERO_WIDTH_CHARACTERS = /\p{M}|\u200d|\ufe0f/u
const WIDE_CHARACTERS =
  /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6]|\p{Extended_Pictographic}/u

/** Truncates a string to a width in terminal columns. */
export function truncate(text: string, columns: number): string {
  if (getDisplayWidth(text) <= columns) return text
  let prefix = ''
  for (const character of text) {
    if (getDisplayWidth(prefix + character) > columns - 1) break
    prefix += character
  }
  return `${prefix}…`
}

/** Limits padding when the line width is unlimited, so that one long cell shifts only its own row. */
const MAX_PADDED_WIDTH = 60

const MIN_COLUMN_WIDTH = 8

/** What a table keeps in a narrow terminal. Columns are identified by their titles. */
export interface TableLayout {
  readonly minWidths?: Readonly<Record<string, number>>
  /** The columns to omit, in this order, until the others have their minimum widths. */
  readonly optional?: readonly string[]
}

/** Returns the lines of a table. If it is wider than `columns`, the widest columns are truncated. */
export function formatTable(
  rows: readonly (readonly string[])[],
  columns = Number.POSITIVE_INFINITY,
  { minWidths = {}, optional = [] }: TableLayout = {},
): string[] {
  const [titles = []] = rows
  const widths: number[] = []
  // No `Math.max(...)` here: there may be more rows than the limit on function arguments.
  for (const row of rows) for (const [i, cell] of row.entries()) widths[i] = Math.max(widths[i] ?? 0, getDisplayWidth(cell))
  const available = columns - 2 * (widths.length - 1)
  const floors = widths.map((width, i) => Math.min(width, minWidths[titles[i] ?? ''] ?? MIN_COLUMN_WIDTH))
  if (total(floors) > available && optional.length > 0) {
    const narrower = rows.map((row) => row.filter((_, i) => titles[i] !== optional[0]))
    return formatTable(narrower, columns, { minWidths, optional: optional.slice(1) })
  }
  shrink(widths, available, floors)
  shrink(widths, available)
  const formatCell = (cell: string, width: number): string =>
    columns === Number.POSITIVE_INFINITY ? pad(cell, Math.min(width, MAX_PADDED_WIDTH)) : pad(truncate(cell, width), width)
  const lines = rows.map((row) => widths.map((width, i) => formatCell(row[i] ?? '', width)).join('  '))
  return lines.map((line) => truncate(line.trimEnd(), columns))
}

/** Narrows the widest columns until their total is `available`, or each has reached its floor. */
function shrink(widths: number[], available: number, floors: readonly number[] = []): void {
  while (total(widths) > available) {
    const candidates = widths.map((width, i) => (width > (floors[i] ?? MIN_COLUMN_WIDTH) ? width : 0))
    const widest = Math.max(...candidates)
    if (widest === 0) return
    widths[candidates.indexOf(widest)] = widest - 1
  }
}

const total = (numbers: readonly number[]): number => numbers.reduce((sum, value) => sum + value, 0)
const pad = (text: string, width: number): string => text + ' '.repeat(Math.max(0, width - getDisplayWidth(text)))
