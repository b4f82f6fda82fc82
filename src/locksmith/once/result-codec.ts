/**
 * Encodes the result of `once()` for the store. The first character is a tag: `r` is followed by the result as JSON, `u` means undefined,
 * `x` is followed by the reason why the result has no JSON form, and `e` by an error message. A {@link RunStamp} may follow `u`.
 *
 * Trailing whitespace, which a stored result may lack, encodes the rest: type annotations for the JSON, the full value (value-codec.ts), or
 * the error's name, code and status. The format cannot change: 3.5.3 reads an unknown tag as an error, and `forget(name, seen)`
 * compares encoded results across versions. The wording of the reasons after `x` is therefore part of the format.
 */

import { deflateSync, inflateSync, type ZlibOptions } from 'node:zlib'
import { isError } from '../../util/time/native-timers.js'
import { type BoundedJson, stringifyBounded } from './bounded-json.js'
import {
  applyTypeAnnotations,
  collectTypeAnnotations,
  decodeValue,
  encodeValue,
  isPlainJson,
  MAX_ENCODED_BYTES,
  NotSerializableError,
  pickErrorFields,
  reviveError,
} from './value-codec.js'

/** Larger results are not stored, because handling one blocks the server. */
const MAX_JSON_BYTES = 1_048_576
/** The limit of the whitespace. It fits the type information of any JSON within {@link MAX_JSON_BYTES}, at four characters per byte. */
const MAX_WHITESPACE_BYTES = 8 * MAX_JSON_BYTES
/** Follows the JSON if the type information was too large to store. */
const INCOMPLETE = ' '
/** Matches the stored reason of an oversized result. 3.5.3 matches the same words. */
const TOO_LONG = /^it has \d+ bytes/

/** All whitespace characters that JSON allows. Each encodes two bits. */
const JSON_WHITESPACE = ' \t\n\r'
/** Whitespace without line breaks, for messages that may be logged. Each character encodes one bit. */
const INLINE_WHITESPACE = ' \t'

/** Shorter strings are not compressed, so that every machine encodes them identically: deflate output varies with the CPU. */
const MIN_COMPRESSED_BYTES = 1_024
/** The first byte of zlib data. Uncompressed input must not start with it. */
const ZLIB_HEADER = 0x78

/** Records a successful run whose result the store has rejected. */
export const REJECTED_RESULT = 'xthe store rejected it'

export type DecodedResult =
  | { readonly value: unknown }
  | { readonly error: Error }
  /** The callback succeeded, but its result is not serializable. */
  | { readonly reason: string }
  /** The callback succeeded, but its result was too large to store. */
  | { readonly isTooLong: true }
  /** The stored text cannot be decoded. */
  | { readonly isDamaged: true }

export interface EncodedResult {
  readonly encoded: string
  /** Why other callers do not receive the result. */
  readonly incompleteReason?: string
}

/** Describes the run of a scheduled job that has returned nothing. A value has no stamp, because `forget(name, seen)` compares its encoding. */
export interface RunStamp {
  readonly everyMs: number
  /** The time from the start of the run until its result expires. With the store's remaining time, it gives the age of the run. */
  readonly lifetimeMs: number
}

/** @param fencingToken makes the text unique, so that forgetting it cannot remove the result of a later run */
export function encodeRunStamp({ everyMs, lifetimeMs }: RunStamp, fencingToken: number): string {
  return `u${everyMs} ${Math.floor(lifetimeMs)} ${fencingToken}`
}

export function decodeRunStamp(encoded: string): RunStamp | undefined {
  const match = /^u(\d+) (\d+) /.exec(encoded)
  return match === null ? undefined : { everyMs: Number(match[1]), lifetimeMs: Number(match[2]) }
}

export function encodeError(error: unknown): string {
  const { message, ...fields } = pickErrorFields(error)
  const data = compress(Buffer.from(JSON.stringify([fields])))
  return `e${message}\n${encodeAsWhitespace(data, INLINE_WHITESPACE)}`
}

export function encodeResult(value: unknown): EncodedResult {
  if (value === undefined) return { encoded: 'u' }
  let written: BoundedJson
  try {
    written = stringifyBounded(value, MAX_JSON_BYTES)
  } catch (error) {
    return encodeWithoutJson(value, `it can't be written as JSON: ${isError(error) ? error.message : String(error)}`)
  }
  if (written === 'too large') return encodeFailure(`it has ${MAX_JSON_BYTES + 1} bytes or more as JSON, and may have ${MAX_JSON_BYTES}`)
  return written.json === undefined ? encodeWithoutJson(value, '') : encodeWithJson(value, written.json)
}

function encodeWithJson(value: unknown, json: string): EncodedResult {
  let extra: Buffer
  try {
    const leaves = collectTypeAnnotations(value)
    extra = leaves === undefined ? encodeValue(value, true) : encodeAnnotations(leaves)
  } catch (error) {
    if (error instanceof NotSerializableError) return encodeFailure(error.message)
    // Any other error means that the value is nested too deeply for this encoder, though not for JSON.
    return isPlainJson(value) ? { encoded: `r${json}` } : encodeFailure('it is nested too deeply')
  }

  const data = compressWithin(extra, MAX_WHITESPACE_BYTES / getCharsPerByte(JSON_WHITESPACE))
  if (data === undefined) {
    const incompleteReason = `it has ${extra.length} bytes or more of data that JSON can't represent, which is too large to store`
    return { encoded: `r${json}${INCOMPLETE}`, incompleteReason }
  }

  return { encoded: `r${json}${encodeAsWhitespace(data, JSON_WHITESPACE)}` }
}

function encodeAnnotations(leaves: readonly unknown[]): Buffer {
  return Buffer.from(leaves.length === 0 ? '' : JSON.stringify({ leaves }))
}

/** @param reason why `JSON.stringify` rejects the value */
function encodeWithoutJson(value: unknown, reason: string): EncodedResult {
  let table: Buffer
  try {
    table = encodeValue(value, false)
  } catch (error) {
    return encodeFailure(error instanceof NotSerializableError ? error.message : reason)
  }
  if (table.length > MAX_ENCODED_BYTES) return encodeFailure(describeOversizedTypes(table.length))

  // Here the exact size is stored, so compression cannot stop at the limit.
  const data = compress(table)
  const whitespaceBytes = data.length * getCharsPerByte(INLINE_WHITESPACE)
  if (whitespaceBytes > MAX_WHITESPACE_BYTES) return encodeFailure(describeOversizedTypes(whitespaceBytes))
  return { encoded: `x${reason}\n${encodeAsWhitespace(data, INLINE_WHITESPACE)}` }
}

/** Never throws. */
export function decodeResult(encoded: string): DecodedResult {
  try {
    return decodeByTag(encoded)
  } catch {
    // The error is dropped, because a SyntaxError quotes the result, which may be an access token.
    return { isDamaged: true }
  }
}

function decodeByTag(encoded: string): DecodedResult {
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

  const hasAnnotations = extra.startsWith('{')
  return { value: hasAnnotations ? applyTypeAnnotations(JSON.parse(json), JSON.parse(extra).leaves) : decodeValue(extra) }
}

/** Splits a message from the data encoded in the whitespace of its last line. A message that 3.0.0 has stored may have no such data. */
function decodeMessage(text: string): [message: string, extra?: string] {
  const end = text.lastIndexOf('\n')
  const whitespace = text.slice(end + 1)
  const mayHaveData = end !== -1 && !/[^ \t]/.test(whitespace)
  const extra = mayHaveData ? decodeWhitespace(whitespace, INLINE_WHITESPACE) : undefined
  return extra?.startsWith('[') ? [text.slice(0, end), extra] : [text]
}

function encodeFailure(reason: string): EncodedResult {
  return { encoded: `x${reason}`, incompleteReason: reason }
}

function describeOversizedTypes(bytes: number): string {
  return `it has ${bytes} bytes of data that JSON can't represent, and may have ${MAX_WHITESPACE_BYTES}`
}

/** `plain` must be empty, or start with a bracket or a brace. */
function compress(plain: Buffer, options: ZlibOptions = {}): Buffer {
  return plain.length < MIN_COMPRESSED_BYTES ? plain : deflateSync(plain, options)
}

/** Stops and returns undefined as soon as the data is known to be too large. */
function compressWithin(plain: Buffer, maxBytes: number): Buffer | undefined {
  if (plain.length > MAX_ENCODED_BYTES) return undefined
  try {
    const data = compress(plain, { maxOutputLength: maxBytes })
    // Other runtimes may ignore the option.
    return data.length > maxBytes ? undefined : data
  } catch {
    return undefined
  }
}

function getCharsPerByte(alphabet: string): number {
  return 8 / Math.log2(alphabet.length)
}

/** Encodes data as whitespace, which JSON parsers and human readers skip. */
function encodeAsWhitespace(bytes: Buffer, alphabet: string): string {
  if (bytes.length === 0) return ''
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
  const charsPerByte = getCharsPerByte(alphabet)
  if (whitespace === '' || whitespace.length % charsPerByte !== 0) return undefined
  const bytes = Buffer.alloc(whitespace.length / charsPerByte)
  for (let i = 0; i < whitespace.length; i++) {
    const byteIndex = Math.floor(i / charsPerByte)
    bytes[byteIndex] = ((bytes[byteIndex] as number) << bits) | alphabet.indexOf(whitespace[i] as string)
  }
  if (bytes[0] !== ZLIB_HEADER) return bytes.toString()
  try {
    return inflateSync(bytes, { maxOutputLength: MAX_ENCODED_BYTES }).toString()
  } catch {
    return undefined
  }
}
