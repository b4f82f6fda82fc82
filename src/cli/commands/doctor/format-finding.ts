/** Formats a finding of `doctor` for people. */

import { escapeControls } from '../../../util/quote.js'
import { hidePasswords } from '../../output/passwords.js'
import { createStyler, getDisplayWidth, type TextStyle, wrapWords } from '../../output/table.js'
import type { TerminalInfo } from '../../output/terminal.js'
import { type Finding, IS_OBSERVATION } from './finding.js'

type Label = readonly [text: string, style: TextStyle]

const INDENT = ' '.repeat(9)
const LABELS: Record<Finding['level'], Label> = {
  note: ['ok', 'green'],
  warning: ['warning', 'yellow'],
  problem: ['problem', 'red'],
}
/** Advice ends with its command, after a colon. */
const BEFORE_COMMAND = /(?<=\brun(?: as root)?:) |(?<=:) (?=halocksmith [a-z]+ -)/i

export function formatFinding(finding: Finding, terminal: TerminalInfo): string {
  const [label, style] = getLabel(finding)
  const texts = [finding.what, finding.risk, finding.remedy].filter((text) => text !== undefined)
  // A password that has a space could no longer be found after wrapping.
  const lines = texts.flatMap((text) => wrapText(hidePasswords(text), terminal.columns - INDENT.length))
  return `${createStyler(terminal)(style, label.padEnd(7))}  ${lines.join(`\n${INDENT}`)}`
}

function getLabel(finding: Finding): Label {
  if (finding[IS_OBSERVATION]) return ['note', 'bold']
  if (finding.unchecked) return ['skipped', 'dim']
  return LABELS[finding.level]
}

/** Wraps the first line of a text. Any further lines are those of an SQL statement. */
function wrapText(text: string, columns: number): string[] {
  const [first = '', ...statement] = text.trimEnd().split('\n').map(escapeControls)
  return [...wrapLine(first, columns), ...statement]
}

/** A command gets a line of its own, which only the terminal wraps. If it were copied with a line break, a part of it would run. */
function wrapLine(line: string, columns: number): string[] {
  if (getDisplayWidth(line) <= columns) return [line]

  const proseEnd = line.search(BEFORE_COMMAND)
  if (proseEnd === -1) return wrapWords(line, columns)
  return [...wrapWords(line.slice(0, proseEnd), columns), line.slice(proseEnd + 1)]
}
