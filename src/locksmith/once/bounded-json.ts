/**
 * `JSON.stringify()` for a value that may be far too large. Writing binary data as JSON takes up to 100 times its size in memory, so text and
 * binary data beyond the limit are only measured. The size is exact, because it is stored, and `forget(name, seen)` compares it across versions.
 */

import { types } from 'node:util'

/** Replaces a part that is only measured. */
const PLACEHOLDER = 0
const PLACEHOLDER_BYTES = 1
const SLICE_LENGTH = 65_536
/** A part with at most this many values, characters and elements is cheap to write, even if the whole is too large. */
const MAX_SMALL_PART_SIZE = 10_000
/** For a Buffer up to this size, `toJSON()` costs less than avoiding it. */
const MAX_SMALL_BUFFER_BYTES = 64

/** The JSON, which is undefined for a function or a symbol, or else the size that the JSON would have. */
export type BoundedJson = { readonly json: string | undefined } | { readonly oversizedBytes: number }

/** @throws the same errors as `JSON.stringify()` */
export function stringifyBounded(value: unknown, maxBytes: number): BoundedJson {
  const replacer = new MeasuringReplacer(maxBytes)
  let json: string | undefined
  try {
    json = JSON.stringify(replacer.wrapBuffer(value), function (this: unknown, key, part: unknown) {
      return replacer.replace(part, Array.isArray(this) ? 0 : key.length)
    })
  } catch (error) {
    // A deeply nested value may overflow the stack only because of the replacer.
    const mayBeStackOverflow = Object(error).name === 'RangeError'
    if (!mayBeStackOverflow || replacer.isOverLimit) throw error
    json = JSON.stringify(value)
  }
  const bytes = Buffer.byteLength(json ?? '') + replacer.omittedBytes
  return bytes > maxBytes ? { oversizedBytes: bytes } : { json }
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

class MeasuringReplacer {
  /** How much longer the real JSON is than the one with placeholders. */
  omittedBytes = 0
  /** Until a part has been omitted, a lower bound for the size of the JSON so far. */
  private minBytes = 0
  /** Each container has one copy, so that `JSON.stringify()` still detects a cycle. */
  private readonly copies = new WeakMap<object, object>()
  private readonly wideObjects = new WeakSet<object>()

  constructor(private readonly maxBytes: number) {}

  get isOverLimit(): boolean {
    return this.minBytes > this.maxBytes
  }

  replace(part: unknown, keyLength: number): unknown {
    const isOmittedByJson = part === undefined || typeof part === 'function' || typeof part === 'symbol'
    if (isOmittedByJson) return part
    this.minBytes += keyLength + 1

    if (typeof part === 'string') {
      this.minBytes += part.length
      return this.isOverLimit ? this.omit(measureString(part)) : part
    }
    if (typeof part !== 'object' || part === null) return part
    if (types.isTypedArray(part)) return this.fits(part.length * '"0":0'.length) ? part : this.omit(measureTypedArray(part))
    if (types.isBoxedPrimitive(part)) return part

    // A replacer is several times slower than plain `JSON.stringify()`. With many rows, it would block renewals for seconds.
    if (this.isOverLimit && isSmall(part, this.wideObjects)) return this.omit(Buffer.byteLength(JSON.stringify(part)))
    return this.wrapBuffersIn(part)
  }

  /** `JSON.stringify()` calls a Buffer's `toJSON()` before the replacer, and that method copies all bytes into an array. */
  wrapBuffer(part: unknown): unknown {
    if (!isLargeBuffer(part) || !hasStandardJson(part)) return part
    return { toJSON: (): unknown => (this.fits(part.length * '0,'.length) ? part.toJSON() : this.omit(measureBuffer(part))) }
  }

  /** Whether binary data of at least this size may be within the limit. If so, its elements are counted when they are written. */
  private fits(minBytes: number): boolean {
    return this.minBytes + minBytes <= this.maxBytes
  }

  /** Returns a shallow copy if the container may have a large Buffer, because the caller's value must not be modified. */
  private wrapBuffersIn(container: object): object {
    const existing = this.copies.get(container)
    if (existing !== undefined) return existing

    if (!mayHaveBuffer(container)) return container

    const copy = Array.isArray(container)
      ? Array.from(container, (child) => this.wrapBuffer(child))
      : Object.fromEntries(Object.entries(container).map(([key, child]) => [key, this.wrapBuffer(child)]))
    this.copies.set(container, copy)
    return copy
  }

  private omit(bytes: number): number {
    this.minBytes += bytes
    this.omittedBytes += bytes - PLACEHOLDER_BYTES
    return PLACEHOLDER
  }
}

/** Calls no getter of an object, because a second call may return something else. */
function mayHaveBuffer(container: object): boolean {
  if (Array.isArray(container)) return container.some(isLargeBuffer)
  return Object.keys(container).some((key) => {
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

const hasToJson = (value: object): boolean => typeof (value as { toJSON?: unknown }).toJSON === 'function'

/**
 * Whether a container is known to be cheap to write. One with a cycle exceeds any size, and `toJSON()` may return anything. It calls
 * getters, so it is only for a value that will not be stored.
 *
 * @param wideObjects collects the objects with too many members, which would otherwise be listed again for each of their ancestors
 */
function isSmall(container: object, wideObjects: WeakSet<object>): boolean {
  // The container is itself the result of a `toJSON()`, so JSON would not call its method.
  if (hasToJson(container)) return false

  const pending: unknown[] = [container]
  let size = 0
  const enter = (part: object): void => {
    const children = Array.isArray(part) ? part : Object.values(part)
    if (children.length > MAX_SMALL_PART_SIZE) wideObjects.add(part)
    size += children.length
    if (size <= MAX_SMALL_PART_SIZE) pending.push(...children)
  }

  while (pending.length > 0 && size <= MAX_SMALL_PART_SIZE) {
    const part = pending.pop()
    if (typeof part === 'string') size += part.length
    if (typeof part !== 'object' || part === null) continue

    if (types.isTypedArray(part) || types.isStringObject(part)) {
      size += part.length
    } else if (!types.isDate(part)) {
      if (hasToJson(part) || wideObjects.has(part)) return false
      enter(part)
    }
  }
  return size <= MAX_SMALL_PART_SIZE
}

function measureString(text: string): number {
  if (text.length <= SLICE_LENGTH) return Buffer.byteLength(JSON.stringify(text))

  let bytes = 0
  for (const slice of stringifyInSlices(text)) bytes += Buffer.byteLength(slice)
  return bytes
}

function measureBuffer(buffer: Buffer): number {
  return '{"type":"Buffer","data":[]}'.length + measureElements(buffer)
}

/** JSON writes a typed array as an object: `{"0":7,"1":8}`. */
function measureTypedArray(array: NodeJS.TypedArray): number {
  let keyBytes = array.length * '"0":'.length
  // From each power of ten on, the keys have one more digit.
  for (let power = 10; power < array.length; power *= 10) keyBytes += array.length - power
  return '{}'.length + keyBytes + measureElements(array)
}

/** The size of the numbers, and of the commas between them. */
function measureElements(array: NodeJS.TypedArray): number {
  const { length } = array
  let bytes = Math.max(0, length - 1)
  for (let index = 0; index < length; index++) bytes += measureNumber(array[index] as number | bigint)
  return bytes
}

function measureNumber(value: number | bigint): number {
  if (typeof value === 'bigint') return JSON.stringify(value).length
  if (!Number.isFinite(value)) return 'null'.length
  if (!Number.isSafeInteger(value)) return String(value).length

  // Counting the digits of an integer is much faster than converting it to a string.
  let bytes = value < 0 ? '-0'.length : '0'.length
  for (let power = 10; power <= Math.abs(value); power *= 10) bytes++
  return bytes
}
