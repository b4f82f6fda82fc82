/**
 * Derives the fence key, which stores the largest token that has been used on a data key. It starts with the data key, and on Redis Cluster
 * it must be in the same hash slot:
 *
 *     {shop}:stock   {shop}:stock:halocksmith-fence   the hash tag determines the slot of both
 *     stock          stock:halocksmith-fence:QVQVUW   the suffix moves the fence key into the slot of `stock`
 *
 * Using `{stock}` as a hash tag would be simpler, but fails if the key or the client's key prefix contains a brace.
 */

import { slotOf } from '../store/redis/clients/index.js'

const MARKER = ':halocksmith-fence'
const SLOT_COUNT = 16_384
/** Six letters of 3 bits each give 2^18 suffixes, enough to reach every slot. */
const SUFFIX_LENGTH = 6
const BITS_PER_LETTER = 3
const FIRST_LETTER = 'P'.charCodeAt(0)

/** @param key the data key as the server sees it, including the client's key prefix */
export function getFenceKey(key: string): string {
  if (hasHashTag(key)) return key + MARKER
  const unadjusted = `${key}${MARKER}:${encodeSuffix(0)}`
  const slotDelta = slotOf(unadjusted) ^ slotOf(key)
  return unadjusted.slice(0, -SUFFIX_LENGTH) + encodeSuffix(findSuffix(slotDelta))
}

/** Whether the key has a hash tag: a non-empty substring between the first `{` and the next `}`, which alone determines the slot. */
function hasHashTag(key: string): boolean {
  const open = key.indexOf('{')
  return open !== -1 && key.indexOf('}', open) > open + 1
}

function encodeSuffix(number: number, firstCharCode = FIRST_LETTER): string {
  const digits = Array.from({ length: SUFFIX_LENGTH }, (_, i) => (number >> (i * BITS_PER_LETTER)) & 7)
  return String.fromCharCode(...digits.map((digit) => firstCharCode + digit))
}

let suffixTable: Uint32Array | undefined

/**
 * Returns the number whose suffix changes the slot of a key by `delta` (XOR). A slot is a CRC, which is linear: flipping given bits at the
 * end of a key changes the slot in the same way for every key, and the effects of several bits combine by XOR.
 */
function findSuffix(delta: number): number {
  suffixTable ??= buildSuffixTable()
  return suffixTable[delta] as number
}

function buildSuffixTable(): Uint32Array {
  const table = new Uint32Array(SLOT_COUNT)
  const deltas = new Uint16Array(1 << (SUFFIX_LENGTH * BITS_PER_LETTER))
  for (let number = 1; number < deltas.length; number++) {
    // Splits off the lowest set bit. Only a single bit needs a CRC: any other delta combines those of two smaller numbers.
    const rest = number & (number - 1)
    const bit = number ^ rest
    const delta = rest === 0 ? slotOf(encodeSuffix(bit, 0)) : (deltas[rest] as number) ^ (deltas[bit] as number)
    deltas[number] = delta
    table[delta] = number
  }
  table[0] = 0
  return table
}
