/**
 * Writes a text as blanks. JSON parsers and people pass over blanks, so a result or an error can have more in it without disturbing older
 * versions of this library.
 */

import { deflateSync, inflateSync } from 'node:zlib'

/** All blanks that JSON allows. Each stands for two bits. */
export const JSON_WHITESPACE = ' \t\n\r'
/** Blanks without line breaks, for texts that end up in a log. Each stands for one bit. */
export const INLINE_WHITESPACE = ' \t'

/** Shorter texts are not compressed, so that they are the same on every machine: compressors differ with the processor. */
const COMPRESSED_FROM_BYTES = 1_024
/** The first byte of compressed data. No other text may begin with it. */
const COMPRESSED = 0x78
/** No text of ours is longer. */
const LONGEST_BYTES = 64 * 1_048_576

/** @param text must begin with a bracket or a brace */
export function encodeAsWhitespace(text: string, alphabet: string): string {
  const plain = Buffer.from(text)
  const bytes = plain.length < COMPRESSED_FROM_BYTES ? plain : deflateSync(plain)
  const bits = Math.log2(alphabet.length)
  const codes = Array.from({ length: 256 }, (_, byte) => {
    let code = ''
    for (let shift = 8 - bits; shift >= 0; shift -= bits) code += alphabet[(byte >> shift) & (alphabet.length - 1)]
    return code
  })
  return Array.from(bytes, (byte) => codes[byte]).join('')
}

/** Reads a text from blanks. Undefined: these are just blanks. */
export function decodeWhitespace(blanks: string, alphabet: string): string | undefined {
  const bits = Math.log2(alphabet.length)
  const each = 8 / bits
  if (blanks === '' || blanks.length % each !== 0) return undefined
  const bytes = Buffer.alloc(blanks.length / each)
  for (let i = 0; i < blanks.length; i++) {
    const at = Math.floor(i / each)
    bytes[at] = ((bytes[at] as number) << bits) | alphabet.indexOf(blanks[i] as string)
  }
  if (bytes[0] !== COMPRESSED) return bytes.toString()
  try {
    return inflateSync(bytes, { maxOutputLength: LONGEST_BYTES }).toString()
  } catch {
    return undefined
  }
}
