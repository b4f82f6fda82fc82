/**
 * Writes values as JSON that JSON itself can't write, or would change: Date, Map, Set, BigInt, bytes, errors, undefined, NaN, and objects
 * that refer to themselves.
 *
 * The text is a table of all parts of the value, beginning with the value itself. Objects name their members by their places in the table,
 * so an object may contain itself. Texts and numbers stand for themselves, `{"key": place}` is an object, and `[place, …]` an array.
 * Everything else begins with a word, such as `["Date", …]`.
 */

import { EventEmitter } from 'node:events'
import { types } from 'node:util'
import { isError } from '../../util/time/native-timers.js'

/** The value is no data, but for example a function, a socket, or a response that was not read. */
export class NotSerializableError extends Error {}

/**
 * @param hasJson `JSON.stringify` accepts the value. Then all objects that it serializes count as data
 * @throws NoDataError the value is or contains something that is no data
 */
export function encodeValue(value: unknown, hasJson: boolean): string {
  if (!hasJsonForm(value)) throw new NotSerializableError(`it is a ${typeof value}`)
  const writer = new ValueEncoder(hasJson)
  writer.add(value)
  return JSON.stringify(writer.table)
}

export function decodeValue(text: string): unknown {
  return new ValueDecoder(JSON.parse(text) as unknown[]).decodeAt(0)
}

/** What others may know of an error. Only these fields, because errors of HTTP clients have the request in them, with its password. */
export function pickErrorFields(error: unknown): Record<string, unknown> {
  const { name, message, code, status, statusCode } = Object(error) as Record<string, unknown>
  const facts = { name, message: isError(error) ? message : String(error), code, status, statusCode }
  const isFact = (value: unknown) => typeof value === 'string' || typeof value === 'number'
  return Object.fromEntries(Object.entries(facts).flatMap(([key, value]) => (isFact(value) ? [[key, shortened(value)]] : [])))
}

const LONGEST_FACT = 1_000

function shortened(value: unknown): unknown {
  return typeof value === 'string' ? value.slice(0, LONGEST_FACT) : value
}

const ERRORS: Readonly<Record<string, ErrorConstructor>> = { EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError }

/** Makes an error with the same class, name and message. It has no stack trace, because it happened in another process. */
export function reviveError({ message, name, ...rest }: Record<string, unknown>): Error {
  const error = new (ERRORS[String(name)] ?? Error)(String(message ?? ''))
  if (name !== undefined && error.name !== name) Object.defineProperty(error, 'name', { value: name, configurable: true, writable: true })
  error.stack = `${error.name}: ${error.message}`
  return Object.assign(error, rest)
}

/** Whether JSON writes such a value. It leaves out the others. */
export function hasJsonForm(value: unknown): boolean {
  return typeof value !== 'function' && typeof value !== 'symbol'
}

function isPlain(value: object): boolean {
  const prototype = Object.getPrototypeOf(value)
  // In Jest and other realms, plain objects have another Object.prototype. It has no prototype itself.
  return prototype === null || Object.getPrototypeOf(prototype) === null || Array.isArray(value) || types.isMap(value) || types.isSet(value)
}

/**
 * Whether an object is no data: a socket, a stream or a server. If it is the whole value, also an object that shows none of its content,
 * such as a Promise or a Response.
 */
export function isResourceObject(value: object, isAll: boolean): boolean {
  if (isPlain(value) || typeof (value as { toJSON?: unknown }).toJSON === 'function') return false
  if (value instanceof EventEmitter) return true
  const isUsual = ['[object Object]', '[object Array]'].includes(Object.prototype.toString.call(value))
  return isAll && !isUsual && !types.isBoxedPrimitive(value) && Object.keys(value).length === 0
}

class ValueEncoder {
  readonly table: unknown[] = []
  private readonly places = new Map<unknown, number>()
  /** The objects that contain the present one, the outermost first. */
  private readonly around: object[] = []

  constructor(private readonly hasJson: boolean) {}

  add(value: unknown): number {
    // A Map does not tell 0 from -0.
    const key = Object.is(value, -0) ? this : value
    const known = this.places.get(key)
    if (known !== undefined) {
      if (typeof value === 'object' && value !== null) this.checkCircle(value)
      return known
    }
    const place = this.table.push(null) - 1
    this.places.set(key, place)
    this.table[place] = typeof value === 'object' && value !== null ? this.object(value) : this.simple(value)
    return place
  }

  private simple(value: unknown): unknown {
    if (value === undefined) return ['undefined']
    if (typeof value === 'bigint') return ['BigInt', String(value)]
    if (typeof value !== 'number' || (Number.isFinite(value) && !Object.is(value, -0))) return value
    return ['Number', Object.is(value, -0) ? '-0' : String(value)]
  }

  private object(value: object): unknown {
    this.around.push(value)
    try {
      return this.special(value) ?? this.members(value)
    } finally {
      this.around.pop()
    }
  }

  private special(value: object): unknown {
    if (types.isDate(value)) return ['Date', value.getTime()]
    if (types.isMap(value)) return ['Map', ...Array.from(value).flatMap((pair) => pair.map((one) => this.member(one)))]
    if (types.isSet(value)) return ['Set', ...Array.from(value, (one) => this.member(one))]
    if (ArrayBuffer.isView(value)) {
      const kind = Buffer.isBuffer(value) ? 'Buffer' : Object.prototype.toString.call(value).slice(8, -1)
      return ['bytes', kind, Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString('base64')]
    }
    if (types.isAnyArrayBuffer(value)) return ['bytes', 'ArrayBuffer', Buffer.from(value).toString('base64')]
    if (isError(value)) return ['Error', pickErrorFields(value)]
    if (isResourceObject(value, this.around.length === 1) && !this.isInJson())
      throw new NotSerializableError(`it has a ${value.constructor?.name} in it`)
    return undefined
  }

  /** Whether the current object is also in the value's JSON, which omits the contents of a Map or a Set. */
  private isInJson(): boolean {
    return this.hasJson && !this.around.some((one) => types.isMap(one) || types.isSet(one))
  }

  private members(given: object): unknown {
    const { toJSON } = given as { toJSON?: unknown }
    const value: unknown = typeof toJSON === 'function' ? toJSON.call(given, '') : types.isBoxedPrimitive(given) ? given.valueOf() : given
    if (typeof value !== 'object' || value === null) return this.simple(hasJsonForm(value) ? value : null)
    if (Array.isArray(value)) return Array.from(value, (one) => this.member(one))
    const entries = Object.entries(value).filter(([, one]) => hasJsonForm(one))
    return Object.fromEntries(entries.map(([key, one]) => [key, this.add(one)]))
  }

  /** A member of an array, a Map or a Set. JSON writes null for one that it would leave out of an object. */
  private member(value: unknown): number {
    return this.add(hasJsonForm(value) ? value : null)
  }

  /** Plain data may contain itself. An object of a class that does so is a connection, a client or the like. */
  private checkCircle(value: object): void {
    const from = this.around.indexOf(value)
    if (from === -1) return
    const other = this.around.slice(from).find((one) => !isPlain(one))
    if (other !== undefined) throw new NotSerializableError(`it has a ${other.constructor?.name} in it that refers to itself`)
  }
}

const BYTES: Readonly<Record<string, new (buffer: ArrayBuffer) => unknown>> = {
  ...{ Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array, Float32Array, Float64Array },
  ...{ BigInt64Array, BigUint64Array, DataView },
}

class ValueDecoder {
  private readonly made: unknown[] = []

  constructor(private readonly table: readonly unknown[]) {}

  decodeAt(place: number): unknown {
    if (place in this.made) return this.made[place]
    const entry = this.table[place]
    if (Array.isArray(entry)) return typeof entry[0] === 'string' ? this.special(place, entry) : this.fill(this.keep(place, []), entry)
    if (typeof entry !== 'object' || entry === null) return this.keep(place, entry)
    const object = this.keep(place, {})
    for (const [key, at] of Object.entries(entry)) {
      // By assignment, `__proto__` would not become a member.
      Object.defineProperty(object, key, { value: this.decodeAt(at), configurable: true, enumerable: true, writable: true })
    }
    return object
  }

  private special(place: number, [kind, ...rest]: readonly unknown[]): unknown {
    const [first, second] = rest
    if (kind === 'Map') {
      const map = this.keep(place, new Map())
      for (let i = 0; i < rest.length; i += 2) map.set(this.decodeAt(rest[i] as number), this.decodeAt(rest[i + 1] as number))
      return map
    }
    if (kind === 'Set') {
      const set = this.keep(place, new Set())
      for (const one of rest) set.add(this.decodeAt(one as number))
      return set
    }
    // biome-ignore lint/style/noRestrictedGlobals: it is the caller's, who may ask whether it is a Date
    if (kind === 'Date') return this.keep(place, new Date((first as number | null) ?? Number.NaN))
    if (kind === 'BigInt') return this.keep(place, BigInt(first as string))
    if (kind === 'Number') return this.keep(place, Number(first))
    if (kind === 'Error') return this.keep(place, reviveError(first as Record<string, unknown>))
    return this.keep(place, kind === 'bytes' ? bytesFrom(first as string, second as string) : undefined)
  }

  private fill(array: unknown[], places: readonly number[]): unknown[] {
    for (const place of places) array.push(this.decodeAt(place))
    return array
  }

  /** Must be called before the members are read, because they may refer to this value. */
  private keep<T>(place: number, value: T): T {
    this.made[place] = value
    return value
  }
}

function bytesFrom(kind: string, text: string): unknown {
  const bytes = Buffer.from(text, 'base64')
  if (kind === 'Buffer') return bytes
  // Copied, because small Buffers share their memory with others.
  const { buffer } = new Uint8Array(bytes)
  const Kind = BYTES[kind]
  return Kind === undefined ? buffer : new Kind(buffer)
}
