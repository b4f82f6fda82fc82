import { EventEmitter } from 'node:events'
import { Readable } from 'node:stream'
import { isMainThread } from 'node:worker_threads'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { createLocksmith } from '../../../../src/index.js'
import { decodeResult, decodeRunStamp, encodeResult, encodeRunStamp } from '../../../../src/locksmith/once/result-codec.js'
import { MemoryStore } from '../../../../src/memory.js'
import { getRejection } from '../../../support/locksmiths.js'
import { anyString, expectNoPollution, fuzzParams, SECRET } from '../../../support/util/fuzz.js'

/** Builds a stored result with arbitrary type information. */
function withTypes(json: unknown, types: unknown): string {
  const digits = Array.from(Buffer.from(JSON.stringify(types)), (byte) => byte.toString(4).padStart(4, '0')).join('')
  return `r${JSON.stringify(json)}${digits.replace(/\d/g, (digit) => ' \t\n\r'.charAt(Number(digit)))}`
}

const anyResult = fc.anything({ maxDepth: 2, withBigInt: true, withDate: true, withMap: true, withSet: true, withTypedArray: true })

test('a result keeps its types', () => {
  const property = fc.property(anyResult, (value) => {
    expect(decodeResult(encodeResult(value).encoded)).toEqual({ value })
  })
  fc.assert(property, fuzzParams(200))
})

test('decoding a damaged result neither throws nor modifies a prototype', () => {
  const edited = fc.tuple(anyResult, fc.nat(200), fc.nat(8), anyString).map(([value, start, length, inserted]) => {
    const { encoded } = encodeResult(value)
    return encoded.slice(0, start) + inserted + encoded.slice(start + length)
  })
  const word = fc.constantFrom<unknown>('Date', 'Buffer', 'bytes', 'Map', 'BigInt', 'Error', '__proto__', 'constructor', 0, 1, null)
  const entries = fc.array(fc.array(word, { maxLength: 4 }), { maxLength: 3 })
  const mistyped = fc.tuple(fc.jsonValue(), fc.oneof(entries, fc.record({ leaves: entries }))).map((parts) => withTypes(...parts))
  const property = fc.property(fc.oneof(edited, mistyped), (encoded) => {
    expect(Object.keys(decodeResult(encoded)).join()).toMatch(/^(value|error|reason|isTooLong|isDamaged)$/)
  })
  fc.assert(property, fuzzParams(500))
  expectNoPollution()
})

test.each([
  ['a path through a prototype', withTypes({}, { leaves: [['NaN', '__proto__', 'polluted']] })],
  ['a length instead of bytes', withTypes({ data: { length: 1_000 } }, { leaves: [['Buffer']] })],
  ['a Buffer without its data', withTypes({ type: 'Buffer' }, { leaves: [['Buffer']] })],
  ['a string instead of a Buffer', withTypes('abc', { leaves: [['Buffer']] })],
])('type information with %s counts as damaged', (_, encoded) => {
  expect(decodeResult(encoded)).toEqual({ isDamaged: true })
})

test('an error from an older version keeps an indented last line', () => {
  // On a line of its own, this indentation would encode the bracket that starts the error's fields.
  const message = 'Syntax error in:\n \t \t\t \t\tSELECT *'
  expect(decodeResult(`e${message}`)).toMatchObject({ error: { message } })
})

test('once() names a damaged result without quoting it, and forget() removes it', async () => {
  class DamagingStore extends MemoryStore {
    override release(...[name, id, options]: Parameters<MemoryStore['release']>) {
      return super.release(name, id, options?.outcome && { outcome: { ...options.outcome, text: `r${SECRET}` } })
    }
  }
  const store = new DamagingStore()
  await using locksmith = createLocksmith({ store })
  const call = () => locksmith.once('token', { keepMs: 60_000 }, () => 'new')
  await call()

  const error = await getRejection(call())
  expect(error).toMatchObject({
    code: 'LOCK_ONCE_FAILED',
    message: 'Another caller ran once("token"), but its stored result is damaged. Remove it with forget()',
  })
  expect(error.cause).toBeUndefined()

  await locksmith.forget('token')
  expect(await call()).toBe('new')
  await store.close()
})

test.each([
  ['a Buffer', Buffer.from([1, 2])],
  ['an empty Buffer', Buffer.alloc(0)],
  ['a Date', new Date(5)],
  ['a Uint8Array', Uint8Array.of(1, 2)],
  ['a Float64Array', Float64Array.of(0.5)],
  ['a Map', new Map([['a', 1]])],
  ['a Set', new Set([1])],
])('an object whose toJSON() returns %s is replaced by it', (_, data) => {
  const wrapper = { toJSON: () => data }
  const roundTrip = (value: unknown) => decodeResult(encodeResult(value).encoded)
  expect(roundTrip(wrapper)).toStrictEqual({ value: data })
  expect(roundTrip({ wrapper })).toStrictEqual({ value: { wrapper: data } })
  expect(roundTrip({ wrapper, id: 1n })).toStrictEqual({ value: { wrapper: data, id: 1n } })
})

test('reads the Buffer from a toJSON() as 3.5.2 has stored it', () => {
  const stored = withTypes({ id: { 0: 1, 1: 2 } }, { leaves: [['Buffer', 'id']] })
  expect(decodeResult(stored)).toStrictEqual({ value: { id: Buffer.from([1, 2]) } })
})

class Secret {
  readonly #value = 1
  get value(): number {
    return this.#value
  }
}

test.each<[string, object]>([
  ['Response', new Response('text')],
  ['Response', Object.assign(new Response('text'), { size: 0 })],
  ['Headers', new Headers({ a: '1' })],
  ['Blob', new Blob(['text'])],
  ['ReadableStream', new ReadableStream()],
  ['Readable', Readable.from(['text'])],
  ['Promise', Promise.resolve(1)],
  ['RegExp', /a/],
  ['WeakSet', new WeakSet()],
  ['Secret', new Secret()],
  ['Derived', new (class Derived extends Secret {})()],
])('a %s is not shared, wherever it is in the result', (name, part) => {
  for (const value of [part, { part }, [{ part }], { part, id: 1n }, new Map([[1, part]]), { toJSON: () => part }]) {
    expect(decodeResult(encodeResult(value).encoded)).toEqual({ reason: `it has a ${name} in it` })
  }
})

test('an EventEmitter is not shared as the result, or in a Map', () => {
  for (const value of [new EventEmitter(), { jobs: new Map([[1, new EventEmitter()]]) }]) {
    expect(decodeResult(encodeResult(value).encoded)).toEqual({ reason: 'it has a EventEmitter in it' })
  }
})

test('an instance without any state is shared', () => {
  expect(encodeResult(new (class Empty {})())).toEqual({ encoded: 'r{}' })
})

// The mutation tests run in worker threads, whose stack is four times as large.
test.runIf(isMainThread)('a value that is too deep for its types is shared only if JSON loses nothing', () => {
  const nest = (leaf: unknown) => Array.from({ length: 2_500 }).reduce((child) => ({ child }), leaf)
  expect(decodeResult(encodeResult(nest(1)).encoded)).toHaveProperty('value')
  expect(decodeResult(encodeResult(nest(new Map([[1, 2]]))).encoded)).toEqual({ reason: 'it is nested too deeply' })
})

test('a result with too many values counts as too large, so that other callers run the callback themselves', () => {
  const { encoded } = encodeResult(new Map([['rows', new Array(2_000_001)]]))
  expect(decodeResult(encoded)).toEqual({ isTooLong: true })
})

test('the stamp of a scheduled run keeps its times in whole milliseconds, differs between runs, and reads as no result', () => {
  const stamp = { everyMs: 60_000, lifetimeMs: 54_000.5 }
  const encoded = encodeRunStamp(stamp, 7)
  expect(decodeRunStamp(encoded)).toEqual({ everyMs: 60_000, lifetimeMs: 54_000 })
  expect(encodeRunStamp(stamp, 8)).not.toBe(encoded)
  expect(decodeResult(encoded)).toStrictEqual({ value: undefined })
})

test('says why it refuses an object with hidden state and no constructor', () => {
  const methods = Object.assign(Object.create(Object.create(null)), { read() {} })
  expect(decodeResult(encodeResult(Object.create(methods)).encoded)).toEqual({ reason: 'it has a hidden state in it' })
})
