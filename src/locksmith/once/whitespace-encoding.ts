/** Encodes a string as whitespace. JSON parsers and readers skip it, so a stored result can carry data that older versions ignore. */

import { deflateSync, inflateSync } from 'node:zlib'

/** All whitespace characters that JSON allows. Each encodes two bits. */
export const JSON_WHITESPACE = ' \t\n\r'
/** Whitespace without line breaks, for messages that may be logged. Each character encodes one bit. */
export const INLINE_WHITESPACE = ' \t'

/** Shorter strings are not compressed, so that every machine encodes them identically: deflate output varies with the CPU. */
const MIN_COMPRESSED_BYTES = 1_024
/** The first byte of zlib data. Uncompressed input must not start with it. */
const ZLIB_HEADER = 0x78
/** Larger than any string that this library encodes. */
const MAX_INFLATED_BYTES = 64 * 1_048_576

/** @param text must start with a bracket or a brace */
export function encodeAsWhitespace(text: string, alphabet: string): string {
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
export function decodeWhitespace(whitespace: string, alphabet: string): string | undefined {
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
