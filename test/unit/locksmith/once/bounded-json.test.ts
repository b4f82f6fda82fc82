import fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { stringifyBounded, stringifyInSlices } from '../../../../src/locksmith/once/bounded-json.js'
import { anyString, fuzzParams } from '../../../support/util/fuzz.js'

const anyJsonValue = fc.anything({
  withBoxedValues: true,
  withDate: true,
  withMap: true,
  withNullPrototype: true,
  withTypedArray: true,
  key: fc.oneof(anyString, fc.constant('__proto__')),
  values: [fc.double(), fc.constant(undefined), anyString, fc.uint8Array({ size: 'medium' }).map((bytes) => Buffer.from(bytes))],
})

test('returns the same JSON as JSON.stringify(), unless that is too large', () => {
  const property = fc.property(anyJsonValue, fc.nat(400), (part, maxBytes) => {
    for (const value of [part, [part, part]]) {
      const json: string | undefined = JSON.stringify(value)
      const bytes = Buffer.byteLength(json ?? '')
      expect(stringifyBounded(value, maxBytes)).toEqual(bytes > maxBytes ? 'too large' : { json })
    }
  })
  fc.assert(property, fuzzParams(300))
})

const circular: Record<string, unknown> = { file: Buffer.alloc(100) }
circular.list = [circular]

test.each([
  ['a cycle', circular],
  ['a BigInt', { file: Buffer.alloc(100), id: 1n }],
  ['a BigInt64Array', new BigInt64Array(100)],
])('throws the error of JSON.stringify() for %s, within the limit and beyond it', (_, value) => {
  expect.assertions(2)
  try {
    JSON.stringify(value)
  } catch (error) {
    for (const maxBytes of [20, 10_000]) expect(() => stringifyBounded(value, maxBytes)).toThrow(error as Error)
  }
})

test("uses the application's Buffer.prototype.toJSON", () => {
  const spy = vi.spyOn(Buffer.prototype, 'toJSON').mockReturnValue('short')
  onTestFinished(() => spy.mockRestore())
  expect(stringifyBounded([Buffer.alloc(100)], 10)).toEqual({ json: '["short"]' })
})

test.each(['', 'a', '\ud800'])('keeps surrogate pairs together in a long string that starts with %j', (start) => {
  const text = start + '😀'.repeat(70_000)
  expect([...stringifyInSlices(text)].join('')).toBe(JSON.stringify(text))
})

test('keeps a surrogate pair together after U+FFFF, the last character that is not a pair', () => {
  const text = '\uffff😀'.repeat(30_000)
  expect([...stringifyInSlices(text)].join('')).toBe(JSON.stringify(text))
})

test.each([
  ['a string', 'a'.repeat(200_000)],
  ['a Buffer', Buffer.alloc(100_000)],
  ['a typed array', new Uint8Array(20_000)],
])('refuses %s beyond the limit without building its whole JSON', (_, part) => {
  const oversizedBytes = JSON.stringify({ part }).length
  const stringify = vi.spyOn(JSON, 'stringify')
  onTestFinished(() => stringify.mockRestore())
  expect(stringifyBounded({ part }, 100)).toBe('too large')
  expect(Math.max(...stringify.mock.results.map(({ value }) => value.length))).toBeLessThan(oversizedBytes / 2)
})

test('does not copy the elements of a typed array to the heap after the limit is exceeded', () => {
  const samples = new Uint8Array(20_000)
  const value = ['a'.repeat(200), { samples }]
  const listValues = vi.spyOn(Object, 'values')
  onTestFinished(() => listValues.mockRestore())
  expect(stringifyBounded(value, 100)).toBe('too large')
  expect(listValues.mock.calls.some(([object]) => object === samples)).toBe(false)
})

test('calls a getter once', () => {
  let count = 0
  const value = {
    get count() {
      return ++count
    },
  }
  expect(stringifyBounded(value, 100)).toEqual({ json: '{"count":1}' })
})

test('reports a value as too large if the stack overflows before the limit is reached', () => {
  const nested = Array.from({ length: 200_000 }).reduce((child) => [child], 1)
  expect(stringifyBounded(nested, 150_000)).toBe('too large')
})
