/**
 * All errors of the library. Each has a stable `code`, and the `key` (name) of its lock if there is one. {@link isLockError} also
 * recognizes errors of another copy of the package, by a shared symbol; `instanceof` does not.
 */

import { types } from 'node:util'

/** The codes of all errors; docs/api.md says what to do about each. */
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
/** Says which error it is. The codes never change. */
export type LockErrorCode = (typeof ERROR_CODES)[number]

const MARK = Symbol.for('halocksmith.error')

/** Details of an error. */
export interface LockErrorDetails {
  /** The lock's name. Default: the error is not about a lock. */
  key?: string | undefined
  /** The error that led to this one. Default: none. */
  cause?: unknown
}

/** Details of an error about a lock that others hold. */
export interface LockTimeoutErrorDetails extends LockErrorDetails {
  /** The holders, as in `query`. Default: they are not known. */
  holders?: readonly object[] | undefined
}

/** The base of all errors of this library. */
export abstract class LockError extends Error {
  /** Says which error it is. It never changes, while messages may. */
  abstract readonly code: LockErrorCode
  /** The lock's name, if the error is about a lock. Several names are joined with commas. */
  readonly key: string | undefined

  constructor(message: string, details: LockErrorDetails = {}) {
    super(withShortKey(message, details.key), 'cause' in details ? { cause: details.cause } : undefined)
    this.key = details.key
  }

  /** {@link isLockError} recognizes errors by this. */
  get [MARK](): LockErrorCode {
    return this.code
  }
}

/**
 * The lock was busy for all of `waitMs`. A later attempt may succeed. `holders` says who had it; `locks/lock-info.ts` declares it, because
 * that has its type.
 */
export class LockTimeoutError extends LockError {
  /** The class's name, as stack traces have it. */
  override readonly name = 'LockTimeoutError'
  /** Always `LOCK_TIMEOUT`. */
  readonly code = 'LOCK_TIMEOUT'

  constructor(message: string, { holders = [], ...details }: LockTimeoutErrorDetails = {}) {
    super(message, details)
    Object.assign(this, { holders })
  }
}

/** The server refused, or could not be reached within the wait. Whether the lock is free is not known. */
export class LockUnavailableError extends LockError {
  /** The class's name, as stack traces have it. */
  override readonly name = 'LockUnavailableError'
  /** Always `LOCK_UNAVAILABLE`. */
  readonly code = 'LOCK_UNAVAILABLE'
}

/** The lock is lost, or may be in a moment. It is the reason with which a held lock's `signal` aborts. */
export class LockLostError extends LockError {
  /** The class's name, as stack traces have it. */
  override readonly name = 'LockLostError'
  /** Always `LOCK_LOST`. */
  readonly code = 'LOCK_LOST'
}

/** The name is in use with a limit that can't be combined with this one, or its key has data of another program. Nothing was changed. */
export class LockConflictError extends LockError {
  /** The class's name, as stack traces have it. */
  override readonly name = 'LockConflictError'
  /** Always `LOCK_CONFLICT`. */
  readonly code = 'LOCK_CONFLICT'
}

/** The locksmith was closed. Waiting claims reject with this error, and so do new ones. */
export class LockClosedError extends LockError {
  /** The class's name, as stack traces have it. */
  override readonly name = 'LockClosedError'
  /** Always `LOCK_CLOSED`. */
  readonly code = 'LOCK_CLOSED'
}

/**
 * Another call of `once` ran the function for this one, and it failed: `cause` has the name, message, code and status of that error. Or it
 * succeeded, but its result could not be sent. This call ran nothing.
 */
export class LockOnceFailedError extends LockError {
  /** The class's name, as stack traces have it. */
  override readonly name = 'LockOnceFailedError'
  /** Always `LOCK_ONCE_FAILED`. */
  readonly code = 'LOCK_ONCE_FAILED'
}

/** Details of an error about claims that wait for each other. */
export interface LockDeadlockErrorDetails extends LockErrorDetails {
  /** The locks that they hold, as in `query`. */
  cycle?: readonly object[] | undefined
  /** @deprecated Use `cycle`. */
  circle?: readonly object[] | undefined
}

/**
 * The claim was made while another lock was held, and waited in a circle with other such claims. It was ended so that the others can go on.
 * `circle` has the locks that they hold; `locks/lock-info.ts` declares it.
 */
export class LockDeadlockError extends LockError {
  /** The class's name, as stack traces have it. */
  override readonly name = 'LockDeadlockError'
  /** Always `LOCK_DEADLOCK`. */
  readonly code = 'LOCK_DEADLOCK'

  constructor(message: string, { circle = [], cycle = circle, ...details }: LockDeadlockErrorDetails = {}) {
    super(message, details)
    Object.assign(this, { cycle, circle: cycle })
  }
}

/** An argument or option is wrong. The message has the bound, the reason, and the value unless that may contain a password. Nothing was sent. */
export class LockOptionError extends LockError {
  /** The class's name, as stack traces have it. */
  override readonly name = 'LockOptionError'
  /** Always `LOCK_OPTION`. */
  readonly code = 'LOCK_OPTION'

  constructor(
    /** The option's or argument's name. */
    readonly option: string,
    /** The value that was refused. */
    value: unknown,
    reason: string,
    details?: LockErrorDetails,
  ) {
    super(`${short(option)} ${reason}; got ${show(value)}`, details)
  }
}

/** Whether a value is an error of this library, or of another copy of it. @param code only an error with this code */
export function isLockError(value: unknown, code?: LockErrorCode): value is LockError {
  if (typeof value !== 'object' || value === null) return false
  try {
    return MARK in value && (code === undefined || (value as LockError).code === code)
  } catch {
    // A proxy may throw. The caller is handling an error, and must not get another one.
    return false
  }
}

/** Pass this in place of a value that may contain a password. */
export const REDACTED = Symbol('hidden')

/** How many characters of a caller's text a message shows. */
const MOST_SHOWN = 80

/** Keys up to this length are shown whole. Only those of the v2 API can be longer. */
const LONGEST_SHOWN_KEY = 512

function withShortKey(message: string, key = ''): string {
  if (key.length <= LONGEST_SHOWN_KEY) return message
  return message.replaceAll(key, short(key)).replaceAll(JSON.stringify(key), JSON.stringify(short(key)))
}

function short(text: string): string {
  return text.length > MOST_SHOWN ? `${text.slice(0, MOST_SHOWN)}…` : text
}

/** Removes user, password and query, which may have a password too, if the text is a URL. A regular expression would take quadratic time if there is no `@`. */
function withoutLogin(text: string): string {
  const from = text.indexOf('//')
  if (from === -1) return text
  const query = text.indexOf('?', from)
  const to = text.lastIndexOf('@')
  // Either the ? is part of a password, or the @ is part of the query.
  if (query !== -1 && query < to) return `${text.slice(0, from)}//***`
  const shown = query === -1 ? text : `${text.slice(0, query)}?***`
  return to < from ? shown : `${text.slice(0, from)}//***${shown.slice(to)}`
}

/** A value for a message, short and unambiguous. Must not run the caller's code, such as `toString()`. */
function show(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(short(withoutLogin(value)))
  if (value === REDACTED) return '[redacted]'
  if (typeof value === 'bigint') return `${value}n`
  if (typeof value === 'function') return 'a function'
  // Anything else asked of a proxy would run the caller's code, or throw if it was revoked.
  if (types.isProxy(value)) return 'a proxy'
  if (Array.isArray(value)) return `an array of ${value.length}`
  if (typeof value === 'object' && value !== null) return 'an object'
  return String(value)
}
