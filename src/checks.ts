/** Validators for arguments and options. Each throws a LockOptionError that states the requirement and the rejected value. */

import { types } from 'node:util'
import { LockOptionError, REDACTED } from './errors.js'

/** One year: the maximum lease duration and the maximum finite wait. */
export const MAX_DURATION_MS = 365 * 24 * 3_600_000

/** The largest number of permits that a store must support. */
export const MAX_PERMITS = 2 ** 31 - 1

/** The largest priority of an application's request. Only a rate limiter uses a higher one. */
export const MAX_PRIORITY = 1_000_000

/** The most names in one lock. Each takes a round trip, and has its own lease. */
export const MAX_NAME_COUNT = 20_000

/** Calls `read`, which inspects a user's value. An error from a getter or proxy trap becomes the `cause` of a LockOptionError. */
export function readOption<T>(option: string, value: unknown, read: () => T): T {
  try {
    return read()
  } catch (cause) {
    if (cause instanceof LockOptionError) throw cause
    throw new LockOptionError(option, value, 'could not be read because a getter or proxy threw. See error.cause', { cause })
  }
}

export function checkObject(option: string, value: unknown): asserts value is Record<string, unknown> {
  // Listing the keys of binary data would create a string for each byte.
  if (ArrayBuffer.isView(value)) throw new LockOptionError(option, value, 'must be an object, not binary data')
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return
  // A string may be a URL with a password.
  throw new LockOptionError(option, typeof value === 'string' ? REDACTED : value, 'must be an object')
}

/** Validates the options of a call. A signal or a promise has no options of its own, so it would pass for an empty object. */
export function checkCallOptionsObject(options: unknown): asserts options is Record<string, unknown> {
  checkObject('options', options)
  if (typeof options.aborted === 'boolean') throw new LockOptionError('options', options, 'is an AbortSignal. Pass { signal }')
  if (isPromise(options)) throw new LockOptionError('options', options, 'is a promise. Await it, or pass a function as the callback')
}

export function isPromise(value: unknown): boolean {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function'
}

/** Unlike the function of `node:util`, also recognizes a bound function, which has the prototype of its target. */
export function isGeneratorFunction(fn: unknown): boolean {
  const tag = (fn as { [Symbol.toStringTag]?: unknown })[Symbol.toStringTag]
  return tag === 'GeneratorFunction' || tag === 'AsyncGeneratorFunction'
}

const GENERATOR_REMEDY =
  'which would run only after the call has ended. Iterate it inside a callback, or call acquire() inside the generator'

/** @throws LockOptionError unless `fn` is a function that runs when it is called */
export function checkCallback(fn: unknown): void {
  if (typeof fn === 'function') {
    if (isGeneratorFunction(fn)) throw new LockOptionError('fn', fn, `must not be a generator, ${GENERATOR_REMEDY}`)
    return
  }
  const hint = readOption('fn', fn, () => isPromise(fn))
    ? ', not a promise: that work has already started without the lock. Pass () => work() instead of work()'
    : ''
  throw new LockOptionError('fn', fn, `must be a function${hint}`)
}

/** Returns the result of a callback. @throws LockOptionError if it is a generator, as that of `() => readPages()` can be */
export function checkCallbackResult<T>(result: T): T {
  const isGenerator = typeof result === 'object' && types.isGeneratorObject(result)
  if (isGenerator) throw new LockOptionError('fn', result, `must not return a generator, ${GENERATOR_REMEDY}`)
  return result
}

/**
 * @param subject what the options belong to, for the message
 * @param replacements maps option names of other APIs to the option to use instead
 */
export function rejectUnknownOptions(
  options: object,
  known: ReadonlySet<string>,
  subject: string,
  replacements: Readonly<Record<string, string | undefined>> = {},
): void {
  for (const key of Object.keys(options)) {
    if (known.has(key)) continue
    const value = (options as Record<string, unknown>)[key]
    // A key that is not an identifier may be a URL with a password, or part of one.
    if (!/^[\w$-]{0,40}$/.test(key)) throw new LockOptionError('options', REDACTED, `has a property that is not an option of ${subject}`)
    const hint = Object.hasOwn(replacements, key) ? `. Use ${replacements[key]}` : `. Valid options: ${[...known].sort().join(', ')}`
    // Unknown options are often client options, such as the password.
    throw new LockOptionError(key, typeof value === 'string' ? REDACTED : value, `is not an option of ${subject}${hint}`)
  }
}

export function checkInteger(option: string, value: unknown, min: number, max: number, alternative = ''): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) return value
  throw createRangeError(option, value, `an integer from ${min} to ${max}${alternative}`)
}

/**
 * Validates a duration, which may have been computed, and returns it in whole milliseconds. If `minMs` is 0, a negative duration is the
 * time until a deadline that has passed, and counts as 0.
 *
 * @param round `Math.ceil` for a time that must not be cut short, and `Math.floor` for one that must not be exceeded
 */
export function checkDuration(option: string, value: unknown, minMs: number, round: (ms: number) => number, alternative = ''): number {
  const roundedMs = Number.isFinite(value) ? Math.max(0, round(value as number)) : Number.NaN
  if (roundedMs >= minMs && roundedMs <= MAX_DURATION_MS) return roundedMs
  throw createRangeError(option, value, `a number of milliseconds from ${minMs} to ${MAX_DURATION_MS}${alternative}`)
}

function createRangeError(option: string, value: unknown, range: string): LockOptionError {
  // A numeric string usually comes from an environment variable.
  const isNumericString = typeof value === 'string' && /^\s*\d{1,15}\s*$/.test(value)
  const hint = isNumericString ? `, not a string. Use Number(${JSON.stringify(value)})` : ''
  return new LockOptionError(option, value, `must be ${range}${hint}`)
}

/** Does not use instanceof, because test environments have their own AbortSignal class. */
export function isSignal(value: unknown): value is AbortSignal {
  const signal = value as Partial<AbortSignal> | null
  return typeof signal === 'object' && typeof signal?.addEventListener === 'function' && typeof signal.aborted === 'boolean'
}

export function checkSignal(value: unknown): AbortSignal {
  if (!isSignal(value)) throw new LockOptionError('signal', value, 'must be an AbortSignal')
  return value
}

export function checkWaitMs(value: unknown): number {
  return value === Number.POSITIVE_INFINITY ? value : checkDuration('waitMs', value, 0, Math.ceil, ', or Infinity')
}

export function checkPriority(value: unknown): number {
  return checkInteger('priority', value, -MAX_PRIORITY, MAX_PRIORITY)
}

export function checkBoolean(option: string, value: unknown): boolean {
  if (typeof value !== 'boolean') throw new LockOptionError(option, value, 'must be true or false')
  return value
}

/** Rejects lone surrogates: UTF-8 encodes all of them as U+FFFD, so distinct strings would collide. */
export function checkWellFormed(option: string, value: string): void {
  // All supported Node.js versions have isWellFormed(), but the TypeScript target does not declare it.
  if (!/[\uD800-\uDFFF]/.test(value) || (value as unknown as { isWellFormed(): boolean }).isWellFormed()) return
  throw new LockOptionError(option, value, 'must be well-formed Unicode: a lone surrogate cannot be encoded as UTF-8')
}
