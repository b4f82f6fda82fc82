/** Text in columns, and colours where a person looks. */

/**
 * Makes a text safe to print that others wrote, such as a name. Its control characters could move the cursor, or colour the rest of the
 * screen.
 */
export function escapeControls(text: string): string {
  return text.replace(HARMFUL, escaped)
}

/**
 * The same for texts that may have several lines, such as a statement to run. All lines but the first are indented, so that none looks like
 * a message of ours.
 */
export function escapeMultiline(text: string, indent = '  '): string {
  return text.trimEnd().split('\n').map(escapeControls).join(`\n${indent}`)
}

/**
 * Writes JSON that is safe to print, too: `JSON.stringify` leaves some harmful characters as they are. JSON has no Infinity, so a member
 * with that value is left out.
 */
export function toSafeJson(value: unknown): string {
  return JSON.stringify(value, (_, one) => (one === Number.POSITIVE_INFINITY ? undefined : one), 2).replace(HARMFUL, (character) =>
    character === '\n' ? character : escaped(character),
  )
}

/** Control characters, those that change the direction of writing, and invisible ones. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: those are what is looked for
const HARMFUL = /[\u0000-\u001f\u007f-\u009f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g
const escaped = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`

export type TextStyle = 'bold' | 'dim' | 'red' | 'green' | 'yellow'
const CODES: Record<TextStyle, readonly [number, number]> = {
  bold: [1, 22],
  dim: [2, 22],
  red: [31, 39],
  green: [32, 39],
  yellow: [33, 39],
}

/** Adds colours for a terminal. There are none without a terminal, or if `NO_COLOR` is set. */
export function createStyler(stream: { isTTY?: boolean }): (style: TextStyle, text: string) => string {
  const colours = stream.isTTY === true && !process.env.NO_COLOR && process.env.TERM !== 'dumb'
  return (style, text) => (colours ? `\u001b[${CODES[style][0]}m${text}\u001b[${CODES[style][1]}m` : text)
}

/** How many columns a text takes. East Asian letters and pictures take two. */
export function getDisplayWidth(text: string): number {
  let width = 0
  for (const character of text) width += /\p{M}|\u200d|\ufe0f/u.test(character) ? 0 : WIDE.test(character) ? 2 : 1
  return width
}
const WIDE = /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6]|\p{Extended_Pictographic}/u

/** Cuts a text to so many columns. */
export function truncate(text: string, columns: number): string {
  if (getDisplayWidth(text) <= columns) return text
  let cut = ''
  for (const character of text) {
    if (getDisplayWidth(cut + character) > columns - 1) break
    cut += character
  }
  return `${cut}…`
}

/** If lines may have any length, no column gets wider than this. So one long text moves only its own line. */
const WIDEST = 60

/** The lines of a table. If the terminal is too narrow, the widest columns are cut. */
export function formatTable(rows: readonly (readonly string[])[], columns = Number.POSITIVE_INFINITY): string[] {
  const widths: number[] = []
  // Row by row, because there may be more of them than a function takes arguments.
  for (const row of rows) for (const [i, cell] of row.entries()) widths[i] = Math.max(widths[i] ?? 0, getDisplayWidth(cell))
  const room = columns - 2 * (widths.length - 1)
  for (let sum = total(widths); sum > room && Math.max(...widths) > 8; sum = total(widths)) {
    const widest = Math.max(...widths)
    widths[widths.indexOf(widest)] = widest - 1
  }
  const padded = (cell: string, width: number): string =>
    columns === Number.POSITIVE_INFINITY ? pad(cell, Math.min(width, WIDEST)) : pad(truncate(cell, width), width)
  const lines = rows.map((row) => widths.map((width, i) => padded(row[i] ?? '', width)).join('  '))
  return lines.map((line) => truncate(line.trimEnd(), columns))
}

const total = (numbers: readonly number[]): number => numbers.reduce((sum, one) => sum + one, 0)
const pad = (text: string, width: number): string => text + ' '.repeat(Math.max(0, width - getDisplayWidth(text)))
