/**
 * Encodes the result of `once()` for the store. The first character is a tag: `r` is followed by the result as JSON, `u` means undefined,
 * `x` is followed by the reason why the result has no JSON form, and `e` by an error message.
 *
 * Trailing whitespace, which build 2 of 3.0.0 ignores, encodes the rest: type annotations for the JSON, the full value (value-codec.ts), or
 * the error's name, code and status. The format cannot change: 3.2.0 and earlier read an unknown tag as an error, and `forget(name, seen)`
 * compares encoded results across versions. The wording of the reasons after `x` is therefore part of the format.
 */

import { deflateSync, inflateSync } from 'node:zlib'
import { isError } from '../../util/time/native-timers.js'
import {
  applyTypeAnnotations,
  collectTypeAnnotations,
  decodeValue,
  encodeValue,
  isResourceObject,
  NotSerializableError,
  pickErrorFields,
  reviveError,
} from './value-codec.js'

/** Larger results are not stored, because handling one blocks the server. */
const MAX_JSON_BYTES = 1_048_576
/** The limit of the whitespace. It fits the type information of any JSON within {@link MAX_JSON_BYTES}, at four characters per byte. */
const MAX_WHITESPACE_BYTES = 8 * MAX_JSON_BYTES
const ONLY_JSON = 'so they receive only its JSON form'
/** Follows the JSON if the type information was too large to store. */
const INCOMPLETE = ' '
/** Matches the stored reason of an oversized result. 3.2.0 and earlier write and match the same words. */
const TOO_LONG = /^it has \d+ bytes/

/** All whitespace characters that JSON allows. Each encodes two bits. */
const JSON_WHITESPACE = ' \t\n\r'
/** Whitespace without line breaks, for messages that may be logged. Each character encodes one bit. */
const INLINE_WHITESPACE = ' \t'

/** Shorter strings are not compressed, so that every machine encodes them identically: deflate output varies with the CPU. */
const MIN_COMPRESSED_BYTES = 1_024
/** The first byte of zlib data. Uncompressed input must not start with it. */
const ZLIB_HEADER = 0x78
/** Larger than any string that this library encodes. */
const MAX_INFLATED_BYTES = 64 * 1_048_576

/** Records a successful run whose result the store has rejected. */
export const REJECTED_RESULT = 'xthe store rejected it'

export type DecodedResult =
  | { readonly value: unknown }
  | { readonly error: Error }
  /** The callback succeeded, but its result is not serializable. */
  | { readonly reason: string }
  /** The callback succeeded, but its result was too large to store. */
  | { readonly isTooLong: true }

export interface EncodedResult {
  readonly encoded: string
  /** Why other callers receive no result, or an incomplete one. */
  readonly incompleteReason?: string
}

export function encodeError(error: unknown): string {
  const { message, ...fields } = pickErrorFields(error)
  return `e${message}\n${encodeAsWhitespace(JSON.stringify([fields]), INLINE_WHITESPACE)}`
}

export function encodeResult(value: unknown): EncodedResult {
  if (value === undefined) return { encoded: 'u' }
  const [json, reason = ''] = tryStringify(value)
  return json === undefined ? encodeWithoutJson(value, reason) : encodeWithJson(value, json)
}

function encodeWithJson(value: unknown, json: string): EncodedResult {
  const bytes = Buffer.byteLength(json)
  if (bytes > MAX_JSON_BYTES) return encodeFailure(`it has ${bytes} bytes as JSON, and may have ${MAX_JSON_BYTES}`)
  let extra: string | undefined
  try {
    const leaves = collectTypeAnnotations(value)
    if (leaves === undefined) extra = encodeValue(value, true)
    else if (leaves.length > 0) extra = JSON.stringify({ leaves })
  } catch (error) {
    // Any other error means that the value is nested too deeply for this encoder, though not for JSON.
    return { encoded: `r${json}`, ...(error instanceof NotSerializableError && { incompleteReason: `${error.message}, ${ONLY_JSON}` }) }
  }
  const whitespace = extra === undefined ? '' : encodeAsWhitespace(extra, JSON_WHITESPACE)
  if (whitespace.length > MAX_WHITESPACE_BYTES)
    return { encoded: `r${json}${INCOMPLETE}`, incompleteReason: describeOversizedTypes(whitespace.length) }
  const isResource = typeof value === 'object' && value !== null && extra?.startsWith('[') !== true && isResourceObject(value, true)
  return { encoded: `r${json}${whitespace}`, ...(isResource && { incompleteReason: `it is a ${value.constructor?.name}, ${ONLY_JSON}` }) }
}

/** @param reason why `JSON.stringify` rejects the value */
function encodeWithoutJson(value: unknown, reason: string): EncodedResult {
  let table: string
  try {
    table = encodeValue(value, false)
  } catch (error) {
    return encodeFailure(error instanceof NotSerializableError ? error.message : reason)
  }
  const whitespace = encodeAsWhitespace(table, INLINE_WHITESPACE)
  return whitespace.length > MAX_WHITESPACE_BYTES
    ? encodeFailure(describeOversizedTypes(whitespace.length))
    : { encoded: `x${reason}\n${whitespace}` }
}

export function decodeResult(encoded: string): DecodedResult {
  const payload = encoded.slice(1)
  switch (encoded[0]) {
    case 'r':
      return decodeJson(payload)
    case 'u':
      return { value: undefined }
    case 'x': {
      const [reason, extra] = decodeMessage(payload)
      if (extra !== undefined) return { value: decodeValue(extra) }
      return TOO_LONG.test(reason) ? { isTooLong: true } : { reason }
    }
    default: {
      const [message, extra] = decodeMessage(payload)
      return { error: reviveError({ ...(extra !== undefined && JSON.parse(extra)[0]), message }) }
    }
  }
}

function decodeJson(text: string): DecodedResult {
  // JSON.stringify() never emits trailing whitespace.
  const json = text.trimEnd()
  const whitespace = text.slice(json.length)
  if (whitespace === '') return { value: JSON.parse(json) }
  const extra = whitespace === INCOMPLETE ? undefined : decodeWhitespace(whitespace, JSON_WHITESPACE)
  if (extra === undefined) return { isTooLong: true }
  return { value: extra.startsWith('{') ? applyTypeAnnotations(JSON.parse(json), JSON.parse(extra).leaves) : decodeValue(extra) }
}

/** Splits a message from the data encoded in the whitespace of its last line. Messages from older versions have no such data. */
function decodeMessage(text: string): [message: string, extra?: string] {
  const end = text.lastIndexOf('\n')
  const whitespace = text.slice(end + 1)
  const extra = end === -1 || /[^ \t]/.test(whitespace) ? undefined : decodeWhitespace(whitespace, INLINE_WHITESPACE)
  return extra?.startsWith('[') ? [text.slice(0, end), extra] : [text]
}

function tryStringify(value: unknown): [json: string | undefined, reason?: string] {
  try {
    return [JSON.stringify(value)]
  } catch (error) {
    return [undefined, `it can't be written as JSON: ${isError(error) ? error.message : String(error)}`]
  }
}

function encodeFailure(reason: string): EncodedResult {
  return { encoded: `x${reason}`, incompleteReason: reason }
}

function describeOversizedTypes(bytes: number): string {
  return `it has ${bytes} bytes of data that JSON can't represent, and may have ${MAX_WHITESPACE_BYTES}`
}

/** Encodes data as whitespace, which JSON parsers and human readers skip. `text` must start with a bracket or a brace. */
function encodeAsWhitespace(text: string, alphabet: string): string {
  const plain = Buffer.from(text)
  const bytes = plain.length < MIN_COMPRESSED_BYTES ? plain : deflateSync(plain)
  const bits = Math.log2(alphabet.length)
  const codes = Array.from({ length: 256 }, (_, byte) => {
    let code = ''
    for (let shift = 8 - bits; shift >= 0; shift -= bits) code += alphabet[(byte >> shift) & (alphabet.length - 1)]
    return code
  })
  return Array.from(bytes, (byte) => codes[byte]).join('')
}

/** Returns undefined if the whitespace encodes nothing. */
function decodeWhitespace(whitespace: string, alphabet: string): string | undefined {
  const bits = Math.log2(alphabet.length)
  const charsPerByte = 8 / bits
  if (whitespace === '' || whitespace.length % charsPerByte !== 0) return undefined
  const bytes = Buffer.alloc(whitespace.length / charsPerByte)
  for (let i = 0; i < whitespace.length; i++) {
    const byteIndex = Math.floor(i / charsPerByte)
    bytes[byteIndex] = ((bytes[byteIndex] as number) << bits) | alphabet.indexOf(whitespace[i] as string)
  }
  if (bytes[0] !== ZLIB_HEADER) return bytes.toString()
  try {
    return inflateSync(bytes, { maxOutputLength: MAX_INFLATED_BYTES }).toString()
  } catch {
    return undefined
  }
}
