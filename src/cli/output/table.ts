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

/** Breaks a text into lines at its spaces. A word that is wider than a line stays whole, so that it can be copied. */
export function wrapWords(text: string, columns: number): string[] {
  const [first = '', ...words] = text.split(' ')
  const lines: string[] = []
  let line = first
  for (const word of words) {
    if (getDisplayWidth(`${line} ${word}`) <= columns) {
      line += ` ${word}`
    } else {
      lines.push(line)
      line = word
    }
  }
  return [...lines, line]
}

/** Breaks a text into lines wherever they are full, as a terminal does. */
export function wrapCharacters(text: string, columns: number): string[] {
  const lines: string[] = []
  let line = ''
  for (const character of text) {
    const isFull = line !== '' && getDisplayWidth(line + character) > columns
    if (isFull) {
      lines.push(line)
      line = ''
    }
    line += character
  }
  return [...lines, line]
}

/** Limits padding when the line width is unlimited, so that one long cell shifts only its own row. */
const MAX_PADDED_WIDTH = 60
const GAP = '  '

/** How a table gives way in a narrow terminal. Columns are identified by their titles. */
export interface TableLayout {
  /** The columns that may be narrower than their cells, in the order in which they give way. */
  readonly flexible?: readonly string[]
  /** The columns that are shown only if there is room, the most useful first. */
  readonly optional?: readonly string[]
  /** An optional column whose cells are truncated to the remaining room. */
  readonly truncated?: string
}

interface Column {
  readonly index: number
  readonly title: string
  /** The widths of the title and of all cells. */
  readonly cellWidths: readonly number[]
  width: number
}

/**
 * Returns the lines of each row, of which the first has the titles. A value that is wider than its column stays whole, and the rest of
 * its row continues on the next line. If `columns` is unlimited, each row is one line.
 */
export function formatTable(
  rows: readonly (readonly string[])[],
  columns = Number.POSITIVE_INFINITY,
  layout: TableLayout = {},
): string[][] {
  const [titles = []] = rows
  const all = titles.map((title, index): Column => {
    const cellWidths = rows.map((row) => getDisplayWidth(row[index] ?? ''))
    return { index, title, cellWidths, width: getWidest(cellWidths) }
  })

  if (columns === Number.POSITIVE_INFINITY) {
    const formatCells = (row: readonly string[]) => all.map(({ index, width }) => pad(row[index] ?? '', Math.min(width, MAX_PADDED_WIDTH)))
    return rows.map((row) => [formatCells(row).join(GAP).trimEnd()])
  }

  const shown = fitColumns(all, columns, layout)
  return rows.map((row) => formatRow(row, shown, columns, layout))
}

/** Returns the columns to show, and narrows them until they fit. */
function fitColumns(all: readonly Column[], columns: number, { flexible = [], optional = [], truncated }: TableLayout): Column[] {
  const select = (titles: readonly string[]) => titles.flatMap((title) => all.filter((column) => column.title === title))
  const shown = all.filter(({ title }) => !optional.includes(title))
  narrowColumns(select(flexible), getTableWidth(shown) - columns)

  for (const column of select(optional)) {
    const room = columns - getTableWidth(shown) - GAP.length
    if (column.title === truncated) column.width = Math.max(column.title.length, Math.min(column.width, room))
    if (column.width <= room) shown.push(column)
  }
  return shown.sort((a, b) => a.index - b.index)
}

/** Takes `excess` from the widths of the columns, but leaves each at least the width of its title. */
function narrowColumns(flexible: readonly Column[], excess: number): void {
  const room = sum(flexible.map(({ width }) => width)) - excess
  const narrowTo = (column: Column, limit: number) => {
    column.width = Math.max(column.title.length, getWidest(column.cellWidths.filter((width) => width <= limit)))
  }
  const getOthers = (column: Column) => flexible.filter((other) => other !== column)

  // A value that does not even fit beside the titles of the other columns needs a line of its own anyway, and must not narrow them.
  for (const column of flexible) narrowTo(column, room - sum(getOthers(column).map(({ title }) => title.length)))
  for (const column of flexible) narrowTo(column, room - sum(getOthers(column).map(({ width }) => width)))
}

function formatRow(row: readonly string[], shown: readonly Column[], columns: number, { truncated }: TableLayout): string[] {
  const lines: string[] = []
  let line = ''
  let offset = 0
  for (const { index, title, width } of shown) {
    const value = row[index] ?? ''
    const cell = title === truncated ? truncate(value, width) : value
    if (getDisplayWidth(cell) <= width) {
      line = pad(line, offset) + cell
    } else {
      lines.push(...formatWideCell(pad(line, offset), cell, columns))
      line = ''
    }
    offset += width + GAP.length
  }
  return [...lines, line].map((text) => text.trimEnd()).filter((text, i) => i === 0 || text !== '')
}

/** Returns the lines of a value that is wider than its column. @param start the cells before it, padded to its column */
function formatWideCell(start: string, cell: string, columns: number): string[] {
  // The first column identifies the row. Its value is left for the terminal to wrap, so that it can be copied with its spaces.
  if (start === '') return [cell]

  const offset = getDisplayWidth(start)
  const parts = wrapWords(cell, columns - offset)
  const fitsInPlace = parts.every((part) => offset + getDisplayWidth(part) <= columns)
  if (fitsInPlace) return parts.map((part, i) => pad(i === 0 ? start : '', offset) + part)
  return [start, ...wrapWords(cell, columns - GAP.length).map((part) => GAP + part)]
}

/** No `Math.max(...)` here: there may be more rows than the limit on function arguments. */
const getWidest = (widths: readonly number[]): number => widths.reduce((widest, width) => Math.max(widest, width), 0)
const getTableWidth = (shown: readonly Column[]): number => sum(shown.map(({ width }) => width)) + GAP.length * (shown.length - 1)
const sum = (numbers: readonly number[]): number => numbers.reduce((total, value) => total + value, 0)
const pad = (text: string, width: number): string => text + ' '.repeat(Math.max(0, width - getDisplayWidth(text)))
