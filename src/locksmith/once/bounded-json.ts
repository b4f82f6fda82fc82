/**
 * `JSON.stringify()` for a value that may be far too large. It blocks the renewals of the caller's lock, so its time and memory must be bounded.
 *
 * A value with a BigInt or a cycle has another encoding, which may fit although its JSON would not. The walk therefore continues beyond the
 * limit, without text and binary data, until the number of values alone exceeds it.
 */

import { types } from 'node:util'

/** Replaces text or binary data beyond the limit. */
const PLACEHOLDER = 0
const SLICE_LENGTH = 65_536
/** With its comma or bracket. */
const MIN_VALUE_BYTES = 2
/** A key cannot be replaced, so it counts as one more value for each this many characters. */
const KEY_LENGTH_PER_VALUE = 32
/** An object with more keys is too large for any result, and would take seconds to search for Buffers. */
const MAX_KEY_COUNT = 500_000
/** For a Buffer up to this size, `toJSON()` costs less than avoiding it. */
const MAX_SMALL_BUFFER_BYTES = 64

/** The JSON, which is undefined for a function or a symbol. */
export type BoundedJson = { readonly json: string | undefined } | 'too large'

class TooManyValuesError extends Error {}

/** @throws the same errors as `JSON.stringify()`, unless it stops before their cause */
export function stringifyBounded(value: unknown, maxBytes: number): BoundedJson {
  const replacer = new BoundedReplacer(maxBytes)
  let json: string | undefined
  try {
    json = JSON.stringify(replacer.wrapBuffer(value), function (this: unknown, key, part: unknown) {
      return replacer.replace(part, Array.isArray(this) ? undefined : key)
    })
  } catch (error) {
    if (error instanceof TooManyValuesError) return 'too large'
    // A deeply nested value may overflow the stack only because of the replacer.
    const mayBeStackOverflow = Object(error).name === 'RangeError'
    if (!mayBeStackOverflow) throw error
    if (replacer.isOverLimit || isLargerThan(value, maxBytes)) return 'too large'
    json = JSON.stringify(value)
  }
  return replacer.isOverLimit || Buffer.byteLength(json ?? '') > maxBytes ? 'too large' : { json }
}

/** Yields the JSON of a string in short pieces. */
export function* stringifyInSlices(text: string): Generator<string> {
  yield '"'
  for (let start = 0; start < text.length; ) {
    let end = start + SLICE_LENGTH
    const splitsSurrogatePair = (text.codePointAt(end - 1) ?? 0) > 0xffff
    if (splitsSurrogatePair) end += 1
    yield JSON.stringify(text.slice(start, end)).slice(1, -1)
    start = end
  }
  yield '"'
}

class BoundedReplacer {
  /** A lower bound for the size of the JSON so far. */
  private minBytes = 0
  private valueCount = 0
  /** Each container has one copy, so that `JSON.stringify()` still detects a cycle. */
  private readonly copies = new WeakMap<object, object>()

  constructor(private readonly maxBytes: number) {}

  get isOverLimit(): boolean {
    return this.minBytes > this.maxBytes
  }

  /** @param key undefined for an element of an array, which has been counted with the array */
  replace(part: unknown, key: string | undefined): unknown {
    const isOmittedByJson = part === undefined || typeof part === 'function' || typeof part === 'symbol'
    if (isOmittedByJson) return part
    if (key) {
      this.minBytes += key.length
      this.countValues(1 + Math.floor(key.length / KEY_LENGTH_PER_VALUE))
    }

    if (typeof part === 'string' || types.isStringObject(part)) return this.addData(part.length) ? part : PLACEHOLDER
    if (typeof part !== 'object' || part === null || types.isBoxedPrimitive(part)) return part
    // JSON rejects a BigInt64Array, so its first element is kept.
    if (types.isTypedArray(part)) return this.addData(part.length * '"0":0'.length) ? part : [part[0]]
    if (Array.isArray(part)) this.countValues(part.length)
    return this.wrapBuffersIn(part)
  }

  /** `JSON.stringify()` calls a Buffer's `toJSON()` before the replacer, and that method copies all bytes into an array. */
  wrapBuffer(part: unknown): unknown {
    if (!isLargeBuffer(part) || !hasStandardJson(part)) return part
    const toJSON = (): unknown => {
      if (!this.addData(part.length * MIN_VALUE_BYTES)) return PLACEHOLDER
      // The bytes are data, although they arrive as the values of an array.
      this.valueCount -= part.length
      return part.toJSON()
    }
    return { toJSON }
  }

  /** Returns whether the JSON may still be within the limit. */
  private addData(minBytes: number): boolean {
    this.minBytes += minBytes
    return !this.isOverLimit
  }

  private countValues(count: number): void {
    this.valueCount += count
    if (this.valueCount * MIN_VALUE_BYTES > this.maxBytes) throw new TooManyValuesError()
  }

  /** Returns a shallow copy if the container may have a large Buffer, because the caller's value must not be modified. */
  private wrapBuffersIn(container: object): object {
    const existing = this.copies.get(container)
    if (existing !== undefined) return existing

    const keys = Array.isArray(container) ? [] : Object.keys(container)
    if (keys.length > MAX_KEY_COUNT) throw new TooManyValuesError()
    if (!mayHaveBuffer(container, keys)) return container

    const copy = Array.isArray(container)
      ? Array.from(container, (child) => this.wrapBuffer(child))
      : Object.fromEntries(Object.entries(container).map(([key, child]) => [key, this.wrapBuffer(child)]))
    this.copies.set(container, copy)
    return copy
  }
}

/** Calls no getter of an object, because a second call may return something else. */
function mayHaveBuffer(container: object, keys: readonly string[]): boolean {
  if (Array.isArray(container)) return container.some(isLargeBuffer)
  return keys.some((key) => {
    const property = Object.getOwnPropertyDescriptor(container, key)
    return property?.get !== undefined || isLargeBuffer(property?.value)
  })
}

/** Some applications replace `Buffer.prototype.toJSON`, usually to write base64. */
function hasStandardJson(buffer: Buffer): boolean {
  return Array.isArray(buffer.toJSON.call(Buffer.alloc(0))?.data)
}

function isLargeBuffer(value: unknown): value is Buffer {
  return Buffer.isBuffer(value) && value.length > MAX_SMALL_BUFFER_BYTES
}

/** Estimates the size without recursion, and stops at the limit. */
function isLargerThan(value: unknown, maxBytes: number): boolean {
  const pending = [value]
  let minBytes = 0
  while (pending.length > 0 && minBytes <= maxBytes) {
    const part = pending.pop()
    if (typeof part === 'string' || types.isTypedArray(part)) {
      minBytes += part.length
    } else if (typeof part === 'object' && part !== null && !('toJSON' in part)) {
      const children = Array.isArray(part) ? part : Object.values(part)
      minBytes += children.length
      if (minBytes > maxBytes) break
      for (const child of children) pending.push(child)
    }
  }
  return minBytes > maxBytes
}
