/**
 * Serializes values that JSON rejects or alters: Date, Map, Set, BigInt, binary data, errors, undefined, NaN and circular references.
 *
 * The output is a JSON array of all parts of the value, starting with the root. Containers refer to their elements by index, which allows
 * cycles. Strings and numbers represent themselves, `{"key": index}` is an object, and `[index, …]` is an array. Every other type starts
 * with a tag, such as `["Date", …]`. Simpler values need only their JSON and {@link collectTypeAnnotations}.
 */

import { EventEmitter } from 'node:events'
import { types } from 'node:util'
import { isError } from '../../util/time/native-timers.js'
import { BytesEntry, writeTable } from './value-table.js'

/** No version reads an encoding that is larger than this before compression. */
export const MAX_ENCODED_BYTES = 64 * 1_048_576

/** Encoding more values would block the renewals of the caller's lock, and they hardly fit into a stored result. */
const MAX_VALUES = 2_000_000

/** The value is too large, or it is not data: it is a function, a socket or an unread response, for example. */
export class NotSerializableError extends Error {}

/**
 * @param hasJson whether `JSON.stringify` accepts the value. If so, a nested EventEmitter that it serializes counts as data
 * @returns UTF-8 text, which is incomplete if it is longer than {@link MAX_ENCODED_BYTES}
 * @throws NotSerializableError if the value or a part of it is not data
 */
export function encodeValue(value: unknown, hasJson: boolean): Buffer {
  if (!hasJsonForm(value)) throw new NotSerializableError(`it is a ${typeof value}`)
  const encoder = new ValueEncoder(hasJson)
  encoder.add(value)
  return writeTable(encoder.table, MAX_ENCODED_BYTES)
}

export function decodeValue(text: string): unknown {
  return new ValueDecoder(JSON.parse(text) as unknown[]).decodeAt(0)
}

/** Returns the error fields that other callers may see. HTTP client errors also contain the request, including its credentials. */
export function pickErrorFields(error: unknown): Record<string, unknown> {
  const { name, message, code, status, statusCode } = Object(error) as Record<string, unknown>
  const fields = { name, message: isError(error) ? message : String(error), code, status, statusCode }
  const isScalar = (value: unknown) => typeof value === 'string' || typeof value === 'number'
  return Object.fromEntries(Object.entries(fields).flatMap(([key, value]) => (isScalar(value) ? [[key, truncateField(value)]] : [])))
}

const MAX_ERROR_FIELD_LENGTH = 1_000

function truncateField(value: unknown): unknown {
  return typeof value === 'string' ? value.slice(0, MAX_ERROR_FIELD_LENGTH) : value
}

const ERROR_CLASSES: Readonly<Record<string, ErrorConstructor>> = {
  EvalError,
  RangeError,
  ReferenceError,
  SyntaxError,
  TypeError,
  URIError,
}

/** Recreates an error with the same class, name and message. It has no stack trace, because it was thrown in another process. */
export function reviveError({ message, name, ...rest }: Record<string, unknown>): Error {
  const error = new (ERROR_CLASSES[String(name)] ?? Error)(String(message ?? ''))
  if (name !== undefined && error.name !== name) Object.defineProperty(error, 'name', { value: name, configurable: true, writable: true })
  error.stack = `${error.name}: ${error.message}`
  return Object.assign(error, rest)
}

/** Whether `JSON.stringify` writes such a value instead of omitting it. */
function hasJsonForm(value: unknown): boolean {
  return typeof value !== 'function' && typeof value !== 'symbol'
}

function isPlain(value: object): boolean {
  const prototype = Object.getPrototypeOf(value)
  // In Jest and other realms, plain objects have a different Object.prototype, recognizable by having no prototype itself.
  return prototype === null || Object.getPrototypeOf(prototype) === null || Array.isArray(value) || types.isMap(value) || types.isSet(value)
}

/**
 * Whether a copy of an object's properties would lack its contents. That holds for a stream, a response and a promise, and for an instance
 * with only private state. The caller has excluded the built-in types that are encoded.
 *
 * @param allowsEmitter whether an EventEmitter counts as data, as a job or a model among the rows of a result does
 */
function isOpaque(value: object, allowsEmitter: boolean): boolean {
  if (isPlain(value) || types.isBoxedPrimitive(value)) return false
  const { toJSON, pipe, on, arrayBuffer } = value as Record<string, unknown>
  if (typeof toJSON === 'function') return false

  const isStream = typeof pipe === 'function' && typeof on === 'function'
  if (isStream || typeof arrayBuffer === 'function') return true
  if (value instanceof EventEmitter) return !allowsEmitter
  return Object.keys(value).length === 0 && inheritsMembers(value)
}

/** Whether an object's classes define methods or getters. Without them, an instance has no way to show private state. */
function inheritsMembers(value: object): boolean {
  const prototype = Object.getPrototypeOf(value)
  if (Object.getPrototypeOf(prototype) === null) return false
  return Reflect.ownKeys(prototype).some((key) => key !== 'constructor') || inheritsMembers(prototype)
}

function createOpaqueError(value: object): NotSerializableError {
  return new NotSerializableError(`it has a ${value.constructor?.name || 'hidden state'} in it`)
}

class ValueEncoder {
  readonly table: unknown[] = []
  private readonly indexes = new Map<unknown, number>()
  /** The objects that contain the current one, outermost first. */
  private readonly ancestors: object[] = []
  private valueCount = 0

  constructor(private readonly hasJson: boolean) {}

  add(value: unknown): number {
    // A Map does not distinguish 0 from -0, so the encoder itself is the key of -0.
    const key = Object.is(value, -0) ? this : value
    const existingIndex = this.indexes.get(key)
    if (existingIndex !== undefined) {
      if (typeof value === 'object' && value !== null) this.checkCycle(value)
      return existingIndex
    }
    // A new value takes an entry besides its index.
    this.countValues(1)
    const index = this.table.push(null) - 1
    this.indexes.set(key, index)
    this.table[index] = typeof value === 'object' && value !== null ? this.encodeObject(value) : this.encodePrimitive(value)
    return index
  }

  private encodePrimitive(value: unknown): unknown {
    if (value === undefined) return ['undefined']
    if (typeof value === 'bigint') return ['BigInt', String(value)]
    if (typeof value !== 'number') return value
    if (Object.is(value, -0)) return ['Number', '-0']
    return Number.isFinite(value) ? value : ['Number', String(value)]
  }

  private encodeObject(value: object): unknown {
    this.ancestors.push(value)
    try {
      return this.encodeBuiltin(value) ?? this.encodeProperties(value)
    } finally {
      this.ancestors.pop()
    }
  }

  private encodeBuiltin(value: object): unknown {
    const data = this.encodeBuiltinData(value)
    if (data !== undefined) return data
    if (isError(value)) return ['Error', pickErrorFields(value)]
    const isNestedInJson = this.ancestors.length > 1 && this.isInJson()
    if (isOpaque(value, isNestedInJson)) throw createOpaqueError(value)
    return undefined
  }

  private encodeBuiltinData(value: object): unknown {
    if (types.isDate(value)) return ['Date', value.getTime()]
    if (types.isMap(value) || types.isSet(value)) this.countValues(types.isMap(value) ? 2 * value.size : value.size)
    if (types.isMap(value)) return ['Map', ...Array.from(value).flatMap((pair) => pair.map((element) => this.addElement(element)))]
    if (types.isSet(value)) return ['Set', ...Array.from(value, (element) => this.addElement(element))]
    if (ArrayBuffer.isView(value)) {
      const kind = Buffer.isBuffer(value) ? 'Buffer' : Object.prototype.toString.call(value).slice(8, -1)
      return new BytesEntry(kind, Buffer.from(value.buffer, value.byteOffset, value.byteLength))
    }
    return types.isAnyArrayBuffer(value) ? new BytesEntry('ArrayBuffer', Buffer.from(value)) : undefined
  }

  /** Whether the current object is also in the value's JSON, which omits the contents of a Map or a Set. */
  private isInJson(): boolean {
    return this.hasJson && !this.ancestors.some((element) => types.isMap(element) || types.isSet(element))
  }

  private encodeProperties(source: object): unknown {
    const { toJSON } = source as { toJSON?: unknown }
    let value: unknown = source
    if (typeof toJSON === 'function') {
      value = toJSON.call(source, '')
    } else if (types.isBoxedPrimitive(source)) {
      value = source.valueOf()
    }

    if (typeof value !== 'object' || value === null) return this.encodePrimitive(hasJsonForm(value) ? value : null)
    if (Array.isArray(value)) {
      this.countValues(value.length)
      return Array.from(value, (element) => this.addElement(element))
    }
    const data = value === source ? undefined : this.encodeBuiltinData(value)
    if (data !== undefined) return data
    if (value !== source && isOpaque(value, true)) throw createOpaqueError(value)

    const entries = Object.entries(value).filter(([, element]) => hasJsonForm(element))
    this.countValues(entries.length)
    return Object.fromEntries(entries.map(([key, element]) => [key, this.add(element)]))
  }

  /** The message starts like that of any oversized result, by which readers recognize one. A value takes at least two bytes. */
  private countValues(count: number): void {
    this.valueCount += count
    if (this.valueCount <= MAX_VALUES) return
    throw new NotSerializableError(`it has ${2 * MAX_VALUES} bytes or more of data that JSON can't represent, in too many values`)
  }

  /** Adds an element of an array, Map or Set. As in JSON, a function or symbol becomes null. */
  private addElement(value: unknown): number {
    return this.add(hasJsonForm(value) ? value : null)
  }

  /** Plain data may be circular. A circular class instance is probably a connection, client or similar resource. */
  private checkCycle(value: object): void {
    const from = this.ancestors.indexOf(value)
    if (from === -1) return
    const instance = this.ancestors.slice(from).find((element) => !isPlain(element))
    if (instance !== undefined) throw new NotSerializableError(`it has a ${instance.constructor?.name} in it that refers to itself`)
  }
}

const VIEW_CLASSES: Readonly<Record<string, new (buffer: ArrayBuffer) => unknown>> = {
  ...{ Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array, Float32Array, Float64Array },
  ...{ BigInt64Array, BigUint64Array, DataView },
}

class ValueDecoder {
  private readonly decoded: unknown[] = []

  constructor(private readonly table: readonly unknown[]) {}

  decodeAt(index: number): unknown {
    if (index in this.decoded) return this.decoded[index]
    const entry = this.table[index]
    if (Array.isArray(entry)) {
      return typeof entry[0] === 'string' ? this.decodeTagged(index, entry) : this.fill(this.register(index, []), entry)
    }
    if (typeof entry !== 'object' || entry === null) return this.register(index, entry)
    const object = this.register(index, {})
    for (const [key, childIndex] of Object.entries(entry)) {
      // Assigning to `__proto__` would not create a property.
      Object.defineProperty(object, key, { value: this.decodeAt(childIndex), configurable: true, enumerable: true, writable: true })
    }
    return object
  }

  private decodeTagged(index: number, [kind, ...rest]: readonly unknown[]): unknown {
    const [first, second] = rest
    if (kind === 'Map') {
      const map = this.register(index, new Map())
      for (let i = 0; i < rest.length; i += 2) map.set(this.decodeAt(rest[i] as number), this.decodeAt(rest[i + 1] as number))
      return map
    }
    if (kind === 'Set') {
      const set = this.register(index, new Set())
      for (const element of rest) set.add(this.decodeAt(element as number))
      return set
    }
    // biome-ignore lint/style/noRestrictedGlobals: the caller may test the result with `instanceof Date`
    if (kind === 'Date') return this.register(index, new Date((first as number | null) ?? Number.NaN))
    if (kind === 'BigInt') return this.register(index, BigInt(first as string))
    if (kind === 'Number') return this.register(index, Number(first))
    if (kind === 'Error') return this.register(index, reviveError(first as Record<string, unknown>))
    return this.register(index, kind === 'bytes' ? decodeBytes(first as string, String(second)) : undefined)
  }

  private fill(array: unknown[], indexes: readonly number[]): unknown[] {
    for (const index of indexes) array.push(this.decodeAt(index))
    return array
  }

  /** Must be called before decoding the value's elements, which may refer back to it. */
  private register<T>(index: number, value: T): T {
    this.decoded[index] = value
    return value
  }
}

function decodeBytes(kind: string, text: string): unknown {
  const bytes = Buffer.from(text, 'base64')
  if (kind === 'Buffer') return bytes
  // Copied, because small Buffers share a memory pool.
  const { buffer } = new Uint8Array(bytes)
  const Kind = VIEW_CLASSES[kind]
  return Kind === undefined ? buffer : new Kind(buffer)
}

/** The type of a property, followed by its path. */
type TypeAnnotation = readonly [kind: string, ...path: (string | number)[]]

/**
 * Lists the properties whose type JSON loses: dates, undefined, special numbers and byte arrays. Large results such as database rows often
 * need only these annotations instead of the full table. Returns undefined if JSON loses more than that.
 */
export function collectTypeAnnotations(value: unknown): TypeAnnotation[] | undefined {
  const annotations: TypeAnnotation[] = []
  const path: (string | number)[] = []
  // Returns false if annotations cannot describe the node. `isJsonForm` marks a result of `toJSON()`, which JSON does not convert again.
  const visit = (node: unknown, isJsonForm = false): boolean => {
    const kind = getAnnotationKind(node)
    // These two are restored from the result of their own `toJSON()`, which JSON has not called here.
    if (isJsonForm && (kind === 'Date' || kind === 'Buffer')) return false
    if (kind !== undefined) {
      annotations.push([kind, ...path])
      return true
    }
    if (typeof node !== 'object' || node === null) return true

    const { toJSON } = node as { toJSON?: unknown }
    if (!isJsonForm && typeof toJSON === 'function' && !isError(node)) return visit(toJSON.call(node, ''), true)
    if (isLossyInJson(node, path.length > 0)) return false

    for (const key of Array.isArray(node) ? node.keys() : Object.keys(node)) {
      const child = (node as Record<string | number, unknown>)[key]
      if (!hasJsonForm(child)) continue
      path.push(key)
      if (!visit(child)) return false
      path.pop()
    }
    return true
  }
  return visit(value) ? annotations : undefined
}

/** Whether JSON alone represents a value. Unlike the encoders, this is not recursive. The value must have no cycle. */
export function isPlainJson(value: unknown): boolean {
  const pending = [value]
  while (pending.length > 0) {
    const node = pending.pop()
    if (getAnnotationKind(node) !== undefined) return false
    if (typeof node !== 'object' || node === null) continue

    const hasToJson = typeof (node as { toJSON?: unknown }).toJSON === 'function'
    if (hasToJson || isLossyInJson(node, true)) return false
    for (const child of Object.values(node)) pending.push(child)
  }
  return true
}

/** Restores the annotated properties in a parsed JSON value. */
export function applyTypeAnnotations(json: unknown, annotations: readonly TypeAnnotation[]): unknown {
  type Parent = Record<string | number, unknown>
  const box: Parent = { value: json }
  for (const [kind, ...path] of annotations) {
    const steps = ['value', ...path]
    const last = steps.pop() as string | number
    const parent = steps.reduce<Parent>((object, step) => getOwnProperty(object, step) as Parent, box)
    // Assigning to `__proto__` would not create a property.
    Object.defineProperty(parent, last, { value: reviveProperty(kind, parent[last]), configurable: true, enumerable: true, writable: true })
  }
  return box.value
}

/** In a damaged result, a path could otherwise lead to a prototype, which would then be modified. */
function getOwnProperty(object: Record<string | number, unknown>, key: string | number): unknown {
  return Object.hasOwn(object, key) ? object[key] : undefined
}

function getAnnotationKind(value: unknown): string | undefined {
  if (value === undefined) return 'undefined'
  if (Object.is(value, -0)) return '-0'
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : String(value)
  if (typeof value !== 'object' || value === null) return undefined
  if (types.isDate(value)) return 'Date'
  if (Buffer.isBuffer(value)) return 'Buffer'
  return types.isUint8Array(value) ? 'Uint8Array' : undefined
}

/** Whether JSON loses the contents of this value. */
function isLossyInJson(value: object, isNested: boolean): boolean {
  const isBinary = ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value)
  return types.isMap(value) || types.isSet(value) || isBinary || isError(value) || isOpaque(value, isNested)
}

function reviveProperty(kind: string, json: unknown): unknown {
  switch (kind) {
    case 'undefined':
      return undefined
    case 'Date':
      // biome-ignore lint/style/noRestrictedGlobals: the caller may test the result with `instanceof Date`
      return new Date((json as string | null) ?? Number.NaN)
    case 'Buffer':
      return reviveBuffer(json as { data?: unknown })
    case 'Uint8Array':
      return Uint8Array.from(Object.values(json as Record<string, number>))
    default:
      return Number(kind)
  }
}

function reviveBuffer(json: { data?: unknown }): Buffer {
  // For a Buffer that a `toJSON()` has returned, 3.5.2 and earlier stored an object with a property for each byte.
  const hasByteProperties = typeof json === 'object' && Object.values(json).every(Number.isInteger)
  const data = hasByteProperties && json.data === undefined ? Object.values(json) : json.data
  // For an object with a `length`, `Buffer.from()` would allocate and fill that many bytes.
  if (typeof data === 'object' && !Array.isArray(data)) throw new TypeError('The data of a Buffer is not an array')
  return Buffer.from(data as number[])
}
