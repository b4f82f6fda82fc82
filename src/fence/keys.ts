/**
 * Names of fences. The fence of a key is in a key of its own, whose name begins with the first. On a Cluster, both must be in the same
 * slot, whatever the name is:
 *
 * ```text {shop}:stock   {shop}:stock:halocksmith-fence            both are in the slot of the hash tag stock
 * stock:halocksmith-fence:PQVWPR            the letters bring it into the slot of `stock`
 * ```
 *
 * A tag `{stock}` would be simpler, but fails if the name, or the client's key prefix, has a brace in it.
 */

import { slotOf } from '../store/redis/clients/index.js'

const MARK = ':halocksmith-fence'
const SLOTS = 16_384
/** Six letters with 3 bits each make 2^18 combinations, so that there is one for each slot. */
const LETTERS = 6
const BITS_EACH = 3
const FIRST_LETTER = 'P'.charCodeAt(0)

/** @param key with the client's key prefix, as on the server */
export function getFenceKey(key: string): string {
  if (hasTag(key)) return key + MARK
  const plain = `${key}${MARK}:${lettersOf(0)}`
  return plain.slice(0, -LETTERS) + lettersOf(move(slotOf(plain) ^ slotOf(key)))
}

/** Whether the key has a hash tag: text between the first opening brace and the next closing one, which alone decides the slot. */
function hasTag(key: string): boolean {
  const open = key.indexOf('{')
  return open !== -1 && key.indexOf('}', open) > open + 1
}

/** Writes a number in letters, with 3 bits in each. */
function lettersOf(number: number, first = FIRST_LETTER): string {
  const digits = Array.from({ length: LETTERS }, (_, i) => (number >> (i * BITS_EACH)) & 7)
  return String.fromCharCode(...digits.map((digit) => first + digit))
}

let moves: Uint32Array | undefined

/**
 * The number whose letters change the slot of a name by `change` (XOR). Slots are CRCs, which are linear: changing certain bits at the end
 * of a name changes its slot in the same way, whatever the name is, and the changes of several bits add up by XOR.
 */
function move(change: number): number {
  moves ??= findMoves()
  return moves[change] as number
}

function findMoves(): Uint32Array {
  const found = new Uint32Array(SLOTS)
  const changes = new Uint16Array(1 << (LETTERS * BITS_EACH))
  for (let number = 1; number < changes.length; number++) {
    const rest = number & (number - 1)
    const bit = number ^ rest
    const change = rest === 0 ? slotOf(lettersOf(bit, 0)) : (changes[rest] as number) ^ (changes[bit] as number)
    changes[number] = change
    found[change] = number
  }
  found[0] = 0
  return found
}
