/** The library's error classes. Each error has a stable `code` and, if it concerns a lock, the lock's name in `key`. */

import { types } from 'node:util'
import { redactParameters } from './util/redact.js'

/** All error codes. The manual documents each of them. */
export const ERROR_CODES = [
  'LOCK_TIMEOUT',
  'LOCK_UNAVAILABLE',
  'LOCK_LOST',
  'LOCK_CONFLICT',
  'LOCK_CLOSED',
  'LOCK_OPTION',
  'LOCK_ONCE_FAILED',
  'LOCK_DEADLOCK',
] as const
/** Identifies the kind of a {@link LockError}. Codes are stable across releases. */
export type LockErrorCode = (typeof ERROR_CODES)[number]

const BRAND = Symbol.for('halocksmith.error')

/** Optional properties for the constructor of a {@link LockError}. */
export interface LockErrorDetails {
  /** The name of the lock that the error concerns. */
  key?: string | undefined
  /** The underlying error. */
  cause?: unknown
}

/** Optional properties for the constructor of a {@link LockTimeoutError}. */
export interface LockTimeoutErrorDetails extends LockErrorDetails {
  /** The lock's holders, as returned by `query()`. @default [] */
  holders?: readonly object[] | undefined
}

/** The library's own calls can fill a stack trace of the default length, so its errors capture this many additional frames. */
const INTERNAL_FRAME_COUNT = 20

/** The base class of all halocksmith errors. */
export abstract class LockError extends Error {
  /** Identifies the kind of error. Codes are stable across releases; messages are not. */
  abstract readonly code: LockErrorCode
  /** The name of the lock that the error concerns, if any. Multiple names are joined with commas. */
  readonly key: string | undefined

  constructor(message: string, details: LockErrorDetails = {}) {
    const text = truncateKey(message, details.key)
    const options = 'cause' in details ? { cause: details.cause } : undefined
    const { stackTraceLimit } = Error
    // Unlike an assignment, Reflect.set() does not throw under --frozen-intrinsics.
    if (stackTraceLimit > 0) Reflect.set(Error, 'stackTraceLimit', stackTraceLimit + INTERNAL_FRAME_COUNT)
    super(text, options)
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)
    this.key = details.key
  }

  /** The brand that {@link isLockError} checks. All copies of the package share the symbol. */
  get [BRAND](): LockErrorCode {
    return this.code
  }
}

/** The lock was not acquired within `waitMs`. A later attempt may succeed. `holders` lists who held the lock. */
export class LockTimeoutError extends LockError {
  override readonly name = 'LockTimeoutError'
  readonly code = 'LOCK_TIMEOUT'

  constructor(message: string, { holders = [], ...details }: LockTimeoutErrorDetails = {}) {
    super(message, details)
    // Declared in locks/lock-info.ts, next to its type.
    Object.assign(this, { holders })
  }
}

/** The store rejected the request, or was unreachable for the whole wait. The state of the lock is unknown. */
export class LockUnavailableError extends LockError {
  override readonly name = 'LockUnavailableError'
  readonly code = 'LOCK_UNAVAILABLE'
}

/** A held lock was lost, or is about to be. This error is the abort reason of the lock's `signal`. */
export class LockLostError extends LockError {
  override readonly name = 'LockLostError'
  readonly code = 'LOCK_LOST'
}

/** The name is in use with an incompatible limit, or its key contains another application's data. Nothing was changed. */
export class LockConflictError extends LockError {
  override readonly name = 'LockConflictError'
  readonly code = 'LOCK_CONFLICT'
}

/** The locksmith is closed. Pending and new lock requests reject with this error. */
export class LockClosedError extends LockError {
  override readonly name = 'LockClosedError'
  readonly code = 'LOCK_CLOSED'
}

/**
 * Another caller of `once()` ran the callback, and either it failed or its result is not serializable. After a failure, `cause` is the
 * original error if that caller used the same locksmith, and otherwise has its name, message, code and status. This call did not run its
 * callback.
 */
export class LockOnceFailedError extends LockError {
  override readonly name = 'LockOnceFailedError'
  readonly code = 'LOCK_ONCE_FAILED'
}

/** Optional properties for the constructor of a {@link LockDeadlockError}. */
export interface LockDeadlockErrorDetails extends LockErrorDetails {
  /** The locks in the deadlock cycle, as returned by `query()`. @default [] */
  cycle?: readonly object[] | undefined
}

/**
 * The lock request was made while another lock was held and became part of a deadlock. It was rejected so that the other requests can
 * proceed. `cycle` lists the locks involved.
 */
export class LockDeadlockError extends LockError {
  override readonly name = 'LockDeadlockError'
  readonly code = 'LOCK_DEADLOCK'

  constructor(message: string, { cycle = [], ...details }: LockDeadlockErrorDetails = {}) {
    super(message, details)
    // Declared in locks/lock-info.ts, next to their type.
    Object.assign(this, { cycle })
  }
}

/** An argument or option is invalid, and no request was sent. The message includes the value unless it may contain a password. */
export class LockOptionError extends LockError {
  override readonly name = 'LockOptionError'
  readonly code = 'LOCK_OPTION'

  constructor(
    /** The name of the option or argument. */
    readonly option: string,
    value: unknown,
    reason: string,
    details?: LockErrorDetails,
  ) {
    super(`${truncate(option)} ${reason}; got ${formatValue(value)}`, details)
  }
}

/** The `AbortError` that a Node.js API throws if it was passed `lock.signal` and the lock was lost. The details are in `cause`. */
export interface LockLostAbortError extends Error {
  /** Distinguishes this error from the lock error itself. */
  readonly name: 'AbortError'
  /** Usually `ABORT_ERR`, or the numeric code of a `DOMException`. */
  readonly code?: string | number
  /** The lock name is in `cause.key`. */
  readonly key?: undefined
  /** The abort reason of `lock.signal`. */
  readonly cause: LockLostError
}

/** The errors that {@link isLockError} matches for each code. */
interface ErrorsByCode {
  LOCK_TIMEOUT: LockTimeoutError
  LOCK_UNAVAILABLE: LockUnavailableError
  // biome-ignore lint/suspicious/noExplicitAny: a match can be passed on as a LockError, although an AbortError has another code
  LOCK_LOST: LockLostError | (Omit<LockLostAbortError, 'code'> & Pick<LockError, typeof BRAND | 'key'> & { readonly code: any })
  LOCK_CONFLICT: LockConflictError
  LOCK_CLOSED: LockClosedError
  LOCK_OPTION: LockOptionError
  LOCK_ONCE_FAILED: LockOnceFailedError
  LOCK_DEADLOCK: LockDeadlockError
}

/**
 * Returns whether `value` is a halocksmith error. Unlike `instanceof`, it also recognizes errors from another copy of the package.
 *
 * @param code matches only errors with this code, and narrows `value` to their class. `LOCK_LOST` also matches a {@link LockLostAbortError}
 * @example
 * if (isLockError(error, 'LOCK_TIMEOUT')) console.log(`${error.key} is held by process ${error.holders[0]?.pid}`)
 */
export function isLockError<Code extends LockErrorCode>(value: unknown, code: Code): value is ErrorsByCode[Code]
/** Returns whether `value` is a halocksmith error, also from another copy of the package. */
export function isLockError(value: unknown, code?: LockErrorCode): value is LockError
export function isLockError(value: unknown, code?: LockErrorCode): boolean {
  try {
    const isAbortError = code === 'LOCK_LOST' && (value as Error | undefined)?.name === 'AbortError'
    const error = isAbortError ? (value as Error).cause : value
    return typeof error === 'object' && error !== null && BRAND in error && (code === undefined || (error as LockError).code === code)
  } catch {
    // A proxy trap may throw, and the caller is already handling an error.
    return false
  }
}

/** Replaces the stack trace of an error that was created in a timer or an I/O callback with the current one, including awaiting functions. */
export function withCurrentStack<E extends Error>(error: E): E {
  Error.captureStackTrace(error, withCurrentStack)
  return error
}

/** Stands in for a value that may contain a password. */
export const REDACTED = Symbol('hidden')

/** The maximum number of characters of a user's string in a message. */
const MAX_STRING_LENGTH = 80

/** Longer keys are truncated in messages. Only the v2 API allows them. */
const MAX_KEY_LENGTH = 512

function truncateKey(message: string, key = ''): string {
  if (key.length <= MAX_KEY_LENGTH) return message
  return message.replaceAll(key, truncate(key)).replaceAll(JSON.stringify(key), JSON.stringify(truncate(key)))
}

function truncate(text: string): string {
  return text.length > MAX_STRING_LENGTH ? `${text.slice(0, MAX_STRING_LENGTH)}…` : text
}

/** Redacts the credentials of a URL and its query, which may also contain a password. A regular expression would be quadratic without `@`. */
function redactUrl(text: string): string {
  const from = text.indexOf('//')
  if (from === -1) return text
  const query = text.indexOf('?', from)
  const to = text.lastIndexOf('@')
  // Either the ? is part of a password, or the @ is part of the query.
  if (query !== -1 && query < to) return `${text.slice(0, from)}//***`
  const withoutQuery = query === -1 ? text : `${text.slice(0, query)}?***`
  return to < from ? withoutQuery : `${text.slice(0, from)}//***${withoutQuery.slice(to)}`
}

/** Formats a value briefly and unambiguously. Must not run user code such as `toString()`. @internal */
export function formatValue(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(truncate(redactParameters(redactUrl(value))))
  if (value === REDACTED) return '[redacted]'
  if (typeof value === 'bigint') return `${value}n`
  if (typeof value === 'function') return 'a function'
  // Any other operation on a proxy would run a trap, or throw if the proxy is revoked.
  if (types.isProxy(value)) return 'a proxy'
  if (Array.isArray(value)) return `an array of ${value.length}`
  if (typeof value === 'object' && value !== null) return 'an object'
  return String(value)
}
