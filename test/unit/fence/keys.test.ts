import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { getFenceKey } from '../../../src/fence/keys.js'
import { slotOf } from '../../../src/store/redis/clients/index.js'
import { fuzzParams } from '../../support/util/fuzz.js'

/** Arbitrary keys, including keys that consist of the characters of Redis Cluster hash tags. */
const anyKey = fc.oneof(
  fc.string({ unit: 'binary' }),
  fc.string({ unit: fc.constantFrom('{', '}', 'a', 'ä', ':', '\0') }),
  fc.string({ unit: 'grapheme', maxLength: 200 }),
)

test('a fence key is in the same hash slot as its data key', () => {
  fc.assert(
    fc.property(anyKey, (key) => {
      expect(slotOf(getFenceKey(key))).toBe(slotOf(key))
    }),
    fuzzParams(2_000),
  )
})

test('fence keys are unique and differ from their data keys', () => {
  fc.assert(
    fc.property(anyKey, anyKey, (a, b) => {
      expect(getFenceKey(a) === getFenceKey(b)).toBe(a === b)
      expect(getFenceKey(a)).not.toBe(a)
    }),
    fuzzParams(1_000),
  )
})

test('a fence key starts with its data key, so that key prefixes still match', () => {
  fc.assert(
    fc.property(anyKey, (key) => {
      expect(getFenceKey(key).startsWith(key)).toBe(true)
    }),
    fuzzParams(500),
  )
})

describe('fence keys are stable across versions', () => {
  test.each([
    ['{shop}:stock', '{shop}:stock:halocksmith-fence'],
    ['stock', 'stock:halocksmith-fence:QVQVUW'],
    ['', ':halocksmith-fence:PWPVWW'],
    ['{}{a}', '{}{a}:halocksmith-fence:UWPVUW'],
    ['{open', '{open:halocksmith-fence:RVTSSW'],
  ])('%j', (key, name) => {
    expect(getFenceKey(key)).toBe(name)
  })
})
