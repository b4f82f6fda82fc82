/** Validates the arguments. What works with proper-lockfile stays valid: durations are clamped, and unknown options are ignored. */

import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { attempt } from './liveness.js'
import { monotonicMs } from './steps.js'
import type { LockOptions, RetryOptions } from './types.js'

const MIN_STALE_MS = 2_000
export const MIN_UPDATE_MS = 1_000
const MAX_POLL_MS = 100
/** The longest path of any supported system, which is Windows. */
const MAX_PATH_LENGTH = 32_767
/** Every waiter reads the metadata on each attempt. */
const MAX_METADATA_LENGTH = 1_048_576

/** Returns the delay after a failed attempt, or undefined to give up. The first attempt has the index 0. */
type Backoff = (index: number, isLocked: boolean) => number | undefined

export interface Settings {
  readonly realpath: boolean
  readonly lockfilePath: string | undefined
  readonly fs: object | undefined
  readonly staleMs: number
  readonly updateMs: number
  readonly getDelayMs: Backoff
  readonly unref: boolean
  readonly onCompromised: ((error: Error) => unknown) | undefined
  readonly signal: AbortSignal | undefined
  readonly metadata: unknown
}

export function createError(code: string, message: string, properties?: object): Error {
  return Object.assign(new Error(message), { code }, properties)
}

function ensure(isValid: boolean, name: string, requirement: string): void {
  if (!isValid) throw Object.assign(new TypeError(`${name} must be ${requirement}`), { code: 'ERR_INVALID_ARG_VALUE' })
}

/** @param isLockSync `retries` is not available */
export function resolveOptions(file: unknown, input: LockOptions | undefined, isLockSync = false): Settings {
  // `files.map(lock)` passes an index.
  const options = (typeof input !== 'number' && input) || {}
  ensure(typeof options === 'object', 'options', 'an object')
  ensure(!('then' in options || 'aborted' in options), 'options', 'an object such as { signal }, not a promise or an AbortSignal')

  // proper-lockfile treats `realpath: undefined` as false, and both libraries must find the same lock.
  const { realpath, lockfilePath, fs, stale, update, retries, waitMs, onCompromised, signal, metadata } = { realpath: true, ...options }
  // `fs.realpath()` also accepts a URL or a Buffer, and rejects other objects.
  ensure(typeof file === 'string' || Boolean(file && realpath && typeof file === 'object'), 'file', 'a path')
  ensure(typeof file !== 'string' || file.length <= MAX_PATH_LENGTH, 'file', `a path of at most ${MAX_PATH_LENGTH} characters`)
  ensure(!realpath || typeof realpath !== 'string', 'realpath', 'a boolean')
  ensure(!fs || typeof fs === 'object', 'fs', 'an object like node:fs')
  ensure(!onCompromised || typeof onCompromised === 'function', 'onCompromised', 'a function')
  ensure(!signal || typeof signal.addEventListener === 'function', 'signal', 'an AbortSignal')

  // `stale` may be Infinity. The claim file stores it as JSON, which needs a finite number.
  const staleMs = Math.min(Math.max(toNumber('stale', (stale ?? 10_000) || 0), MIN_STALE_MS), Number.MAX_SAFE_INTEGER)
  return {
    realpath: Boolean(realpath),
    // The working directory may change while the lock is held.
    lockfilePath: lockfilePath ? resolve(toLockPath(lockfilePath)) : undefined,
    fs: fs || undefined,
    staleMs,
    updateMs: Math.max(Math.min(toNumber('update', (update ?? staleMs) || 0), staleMs / 2), MIN_UPDATE_MS),
    getDelayMs: waitMs === undefined ? toBackoff(retries || 0, isLockSync) : toPolling(toNumber('waitMs', waitMs)),
    unref: waitMs === undefined && Boolean((retries as RetryOptions | undefined)?.unref),
    onCompromised: onCompromised || undefined,
    signal: signal || undefined,
    metadata: copyMetadata(metadata),
  }
}

/** Returns a copy, because the caller may change the value before it is written. */
export function copyMetadata(metadata: unknown): unknown {
  if (metadata === undefined) return undefined
  const { result: json } = attempt(() => stringifyMetadata(metadata))
  ensure(
    json !== undefined && json.length <= MAX_METADATA_LENGTH,
    'metadata',
    `serializable as JSON of at most ${MAX_METADATA_LENGTH} characters`,
  )
  return JSON.parse(json as string)
}

/** Stops at the limit, because the JSON of a huge value could exhaust the heap. */
function stringifyMetadata(metadata: unknown): string | undefined {
  let minLength = 0
  const count = (length: number) => {
    minLength += length
    if (minLength > MAX_METADATA_LENGTH) throw new RangeError('too long')
  }
  // A Buffer is converted to an array before the replacer receives it.
  const countBinary = (part: unknown) => count(ArrayBuffer.isView(part) ? part.byteLength : 0)

  countBinary(metadata)
  return JSON.stringify(metadata, function (this: unknown, key, part: unknown) {
    if (part !== undefined && !Array.isArray(this)) count(key.length)
    if (typeof part === 'string' || Array.isArray(part)) count(part.length)
    if (typeof part === 'object' && part !== null) Object.values(part).forEach(countBinary)
    return part
  })
}

/** proper-lockfile passes the option to `node:fs`, which also accepts a Buffer or a URL. */
function toLockPath(value: unknown): string {
  const path = typeof value === 'string' || Buffer.isBuffer(value) ? `${value}` : attempt(() => fileURLToPath(value as URL)).result
  ensure(path !== undefined && path.length <= MAX_PATH_LENGTH, 'lockfilePath', 'a path')
  return path as string
}

/** Accepts the text of an environment variable, and `false` for 0. */
function toNumber(name: string, value: unknown): number {
  const number = value === false || (typeof value === 'string' && value.trim() !== '') ? Number(value) : value
  ensure(
    typeof number === 'number' && !Number.isNaN(number),
    name,
    /(retries|factor)$/.test(name) ? 'a number' : 'a number of milliseconds',
  )
  return number as number
}

function toPolling(waitMs: number): Backoff {
  const deadlineMs = monotonicMs() + waitMs
  return (index, isLocked) => {
    const remainingMs = deadlineMs - monotonicMs()
    // With jitter, so that no process always loses.
    const delayMs = Math.min(2 ** (index + 1), MAX_POLL_MS) * (1 - Math.random() / 2)
    return isLocked && remainingMs > 0 ? Math.ceil(Math.min(delayMs, remainingMs)) : undefined
  }
}

function toBackoff(retries: NonNullable<LockOptions['retries']>, isLockSync: boolean): Backoff {
  const options = typeof retries === 'object' ? (retries as RetryOptions) : { retries: toNumber('retries', retries) }
  const read = (name: keyof RetryOptions, fallback: number) => toNumber(`retries.${name}`, (options[name] ?? fallback) || 0)
  if (isLockSync) {
    if (read('retries', 0) > 0) throw createError('ESYNC', 'Cannot use retries with the sync api')
    return () => undefined
  }
  if (Array.isArray(retries)) {
    const delaysMs = retries.map((delayMs, index) => toNumber(`retries[${index}]`, delayMs))
    return (index) => delaysMs[index]
  }
  const [count, factor] = [read('retries', 'retries' in options ? 0 : 10), read('factor', 2)]
  const [minMs, maxMs] = [read('minTimeout', 1_000), read('maxTimeout', Number.POSITIVE_INFINITY)]
  ensure(minMs <= maxMs, 'retries.maxTimeout', `at least minTimeout (${minMs})`)
  const deadlineMs = monotonicMs() + (read('maxRetryTime', 0) || Number.POSITIVE_INFINITY)
  return (index) => {
    if ((index >= count && !options.forever) || monotonicMs() >= deadlineMs) return undefined
    const jitter = options.randomize ? 1 + Math.random() : 1
    return Math.min(Math.round(jitter * minMs * factor ** (index % Math.max(1, count))) || 0, maxMs)
  }
}
