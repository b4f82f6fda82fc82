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

import { isError } from '../../util/time/native-timers.js'
import { applyTypeAnnotations, collectTypeAnnotations } from './type-annotations.js'
import { decodeValue, encodeValue, isResourceObject, NotSerializableError, pickErrorFields, reviveError } from './value-codec.js'
import { decodeWhitespace, encodeAsWhitespace, INLINE_WHITESPACE, JSON_WHITESPACE } from './whitespace-encoding.js'

/** Longer results are not sent, because a server does nothing else while it handles one. */
const LONGEST_BYTES = 1_048_576
/** The blanks have a limit of their own. It leaves room for the types of any JSON of {@link LONGEST_BYTES}, at four blanks for a byte. */
const LONGEST_TYPED_BYTES = 8 * LONGEST_BYTES
const ONLY_JSON = 'so they get only what JSON.stringify() makes of it'
/** Behind JSON: the result has more in it, which is too long to send. */
const INCOMPLETE = ' '
/** How the reason begins if a result is too long, also from older versions. */
const TOO_LONG = /^it has \d+ bytes/

/** What other callers learn of a run. */
export type DecodedResult =
  | { readonly value: unknown }
  | { readonly error: Error }
  /** It succeeded, but its result is no data. */
  | { readonly reason: string }
  /** It succeeded, but its result was too long to send. */
  | { readonly isTooLong: true }

export interface EncodedResult {
  readonly encoded: string
  /** Why others don't have the result, or not all of it. */
  readonly incompleteReason?: string
}

export function encodeError(error: unknown): string {
  const { message, ...facts } = pickErrorFields(error)
  return `e${message}\n${encodeAsWhitespace(JSON.stringify([facts]), INLINE_WHITESPACE)}`
}

export function encodeResult(value: unknown): EncodedResult {
  if (value === undefined) return { encoded: 'u' }
  const [json, reason = ''] = jsonOf(value)
  return json === undefined ? writeWithoutJson(value, reason) : writeWithJson(value, json)
}

function writeWithJson(value: unknown, json: string): EncodedResult {
  const bytes = Buffer.byteLength(json)
  if (bytes > LONGEST_BYTES) return problem(`it has ${bytes} bytes as JSON, and may have ${LONGEST_BYTES}`)
  let more: string | undefined
  try {
    const leaves = collectTypeAnnotations(value)
    if (leaves === undefined) more = encodeValue(value, true)
    else if (leaves.length > 0) more = JSON.stringify({ leaves })
  } catch (error) {
    // Other errors mean that the value is nested too deeply for this, but not for JSON.
    return { encoded: `r${json}`, ...(error instanceof NotSerializableError && { incompleteReason: `${error.message}, ${ONLY_JSON}` }) }
  }
  const rest = more === undefined ? '' : encodeAsWhitespace(more, JSON_WHITESPACE)
  if (rest.length > LONGEST_TYPED_BYTES) return { encoded: `r${json}${INCOMPLETE}`, incompleteReason: typedTooLong(rest.length) }
  const isNoData = typeof value === 'object' && value !== null && more?.startsWith('[') !== true && isResourceObject(value, true)
  return { encoded: `r${json}${rest}`, ...(isNoData && { incompleteReason: `it is a ${value.constructor?.name}, ${ONLY_JSON}` }) }
}

/** @param reason why `JSON.stringify` rejects the value */
function writeWithoutJson(value: unknown, reason: string): EncodedResult {
  let table: string
  try {
    table = encodeValue(value, false)
  } catch (error) {
    return problem(error instanceof NotSerializableError ? error.message : reason)
  }
  const rest = encodeAsWhitespace(table, INLINE_WHITESPACE)
  return rest.length > LONGEST_TYPED_BYTES ? problem(typedTooLong(rest.length)) : { encoded: `x${reason}\n${rest}` }
}

export function decodeResult(outcome: string): DecodedResult {
  const rest = outcome.slice(1)
  switch (outcome[0]) {
    case 'r':
      return readJson(rest)
    case 'u':
      return { value: undefined }
    case 'x': {
      const [reason, more] = readWords(rest)
      if (more !== undefined) return { value: decodeValue(more) }
      return TOO_LONG.test(reason) ? { isTooLong: true } : { reason }
    }
    default: {
      const [message, more] = readWords(rest)
      return { error: reviveError({ ...(more !== undefined && JSON.parse(more)[0]), message }) }
    }
  }
}

function readJson(text: string): DecodedResult {
  // JSON itself has no blanks at its end.
  const json = text.trimEnd()
  const blanks = text.slice(json.length)
  if (blanks === '') return { value: JSON.parse(json) }
  const more = blanks === INCOMPLETE ? undefined : decodeWhitespace(blanks, JSON_WHITESPACE)
  if (more === undefined) return { isTooLong: true }
  return { value: more.startsWith('{') ? applyTypeAnnotations(JSON.parse(json), JSON.parse(more).leaves) : decodeValue(more) }
}

/** Reads words, and the text in the blanks of their last line. Words from older versions have no such text. */
function readWords(text: string): [words: string, more?: string] {
  const end = text.lastIndexOf('\n')
  const blanks = text.slice(end + 1)
  const more = end === -1 || /[^ \t]/.test(blanks) ? undefined : decodeWhitespace(blanks, INLINE_WHITESPACE)
  return more?.startsWith('[') ? [text.slice(0, end), more] : [text]
}

function jsonOf(value: unknown): [json: string | undefined, reason?: string] {
  try {
    return [JSON.stringify(value)]
  } catch (error) {
    return [undefined, `it can't be written as JSON: ${isError(error) ? error.message : String(error)}`]
  }
}

function problem(reason: string): EncodedResult {
  return { encoded: `x${reason}`, incompleteReason: reason }
}

function typedTooLong(bytes: number): string {
  return `it has ${bytes} bytes of data that JSON can't represent, and may have ${LONGEST_TYPED_BYTES}`
}
