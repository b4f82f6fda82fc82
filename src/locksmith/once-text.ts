/**
 * The text in which the store keeps the outcome of `once` for others. The first letter says what follows:
 *
 * - `r` the result as JSON, `u` undefined;
 * - `x` the reason why the result can't be written as JSON;
 * - `e` the message of the error.
 *
 * Blanks at the end have the rest (`once-blanks.ts`): what JSON has changed in the result (`once-leaves.ts`), or the whole result
 * (`once-values.ts`), or the error's name, code and status. Older versions ignore them.
 */

import { isError } from '../util/node.js'
import { fromBlanks, IN_JSON, IN_WORDS, toBlanks } from './once-blanks.js'
import { leavesOf, withLeaves } from './once-leaves.js'
import { errorFrom, factsOf, NoDataError, readValue, writeValue } from './once-values.js'

/** Longer results are not sent, because a server does nothing else while it handles one. */
const LONGEST_BYTES = 1_048_576
/** Behind JSON: the result has more in it, which is too long to send. */
const INCOMPLETE = ' '
/** How the reason begins if a result is too long, also from older versions. */
const TOO_LONG = /^it has \d+ bytes/

/** What other callers learn of a run. */
export type Told =
  | { readonly value: unknown }
  | { readonly error: Error }
  /** It succeeded, but its result is no data. */
  | { readonly reason: string }
  /** It succeeded, but its result was too long to send. */
  | { readonly isTooLong: true }

export interface ResultText {
  readonly text: string
  /** Why others don't have the result. */
  readonly problem?: string
}

export function writeError(error: unknown): string {
  const { message, ...facts } = factsOf(error)
  return `e${message}\n${toBlanks(JSON.stringify([facts]), IN_WORDS)}`
}

export function writeResult(value: unknown): ResultText {
  if (value === undefined) return { text: 'u' }
  const [json, reason = ''] = jsonOf(value)
  let more: string | undefined
  try {
    const leaves = json === undefined ? undefined : leavesOf(value)
    if (leaves === undefined) more = writeValue(value)
    else if (leaves.length > 0) more = JSON.stringify({ leaves })
  } catch (error) {
    if (error instanceof NoDataError) return problem(error.message)
    // The value may be nested too deeply for this, but not for JSON.
  }
  if (json === undefined && more === undefined) return problem(reason)
  const bytes = Buffer.byteLength(json ?? '')
  if (bytes > LONGEST_BYTES) return problem(tooLong(bytes))
  if (more === undefined) return { text: `r${json}` }
  const rest = toBlanks(more, json === undefined ? IN_WORDS : IN_JSON)
  const fits = bytes + rest.length <= LONGEST_BYTES
  if (json === undefined) return fits ? { text: `x${reason}\n${rest}` } : problem(tooLong(Buffer.byteLength(more)))
  return fits ? { text: `r${json}${rest}` } : { text: `r${json}${INCOMPLETE}`, problem: tooLong(bytes + rest.length) }
}

export function readOutcome(outcome: string): Told {
  const rest = outcome.slice(1)
  switch (outcome[0]) {
    case 'r':
      return readJson(rest)
    case 'u':
      return { value: undefined }
    case 'x': {
      const [reason, more] = readWords(rest)
      if (more !== undefined) return { value: readValue(more) }
      return TOO_LONG.test(reason) ? { isTooLong: true } : { reason }
    }
    default: {
      const [message, more] = readWords(rest)
      return { error: errorFrom({ ...(more !== undefined && JSON.parse(more)[0]), message }) }
    }
  }
}

function readJson(text: string): Told {
  // JSON itself has no blanks at its end.
  const json = text.trimEnd()
  const blanks = text.slice(json.length)
  if (blanks === '') return { value: JSON.parse(json) }
  const more = blanks === INCOMPLETE ? undefined : fromBlanks(blanks, IN_JSON)
  if (more === undefined) return { isTooLong: true }
  return { value: more.startsWith('{') ? withLeaves(JSON.parse(json), JSON.parse(more).leaves) : readValue(more) }
}

/** Reads words, and the text in the blanks of their last line. Words from older versions have no such text. */
function readWords(text: string): [words: string, more?: string] {
  const end = text.lastIndexOf('\n')
  const blanks = text.slice(end + 1)
  const more = end === -1 || /[^ \t]/.test(blanks) ? undefined : fromBlanks(blanks, IN_WORDS)
  return more?.startsWith('[') ? [text.slice(0, end), more] : [text]
}

function jsonOf(value: unknown): [json: string | undefined, reason?: string] {
  try {
    return [JSON.stringify(value)]
  } catch (error) {
    return [undefined, `it can't be written as JSON: ${isError(error) ? error.message : String(error)}`]
  }
}

function problem(reason: string): ResultText {
  return { text: `x${reason}`, problem: reason }
}

function tooLong(bytes: number): string {
  return `it has ${bytes} bytes as JSON, and may have ${LONGEST_BYTES}`
}
