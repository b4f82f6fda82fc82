import { expect, test } from 'vitest'
import { decodeValue, encodeValue, isPlainJson } from '../../../../src/locksmith/once/value-codec.js'

/** The serialization of `once()` results that JSON rejects or alters. */

const roundTrip = (value: unknown) => decodeValue(encodeValue(value, true).toString())

test.each([0, -0, 1.5, Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY])('preserves the number %o in a Map', (value) => {
  expect(roundTrip(new Map([['n', value]]))).toStrictEqual(new Map([['n', value]]))
})

test('reads and writes the stored form of an ArrayBuffer', () => {
  const { buffer } = Uint8Array.of(1, 2, 3)
  const stored = '[["bytes","ArrayBuffer","AQID"]]'
  expect(encodeValue(buffer, true).toString()).toBe(stored)
  expect(decodeValue(stored)).toStrictEqual(buffer)
})

test.each([Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError])('preserves the error class %o', (type) => {
  expect(roundTrip(new type('failed'))).toMatchObject({ constructor: type, name: type.name, message: 'failed' })
})

test('gives an error without a name the default name', () => {
  const error = Object.assign(new Error('failed'), { name: undefined })
  const { name, stack } = roundTrip(error) as Error
  expect([name, stack]).toEqual(['Error', 'Error: failed'])
})

test.each([BigInt64Array, BigUint64Array, DataView, Float64Array])('preserves the view %o', (View) => {
  const view = Reflect.construct(View, [BigInt64Array.of(-5n).buffer])
  expect(roundTrip(view)).toStrictEqual(view)
})

test('JSON alone does not represent a value whose toJSON() may hide other types', () => {
  expect(isPlainJson({ rows: [{ id: 1, name: 'a', parent: null }] })).toBe(true)
  expect(isPlainJson({ rows: [{ toJSON: () => new Map([[1, 2]]) }] })).toBe(false)
})
