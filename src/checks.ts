/** Checks of arguments and options. Each throws a LockOptionError with the value, the bound and the reason. */

import { LockOptionError, REDACTED } from './errors.js'

/** A year: the longest lease, and the longest wait that is not Infinity. */
export const MAX_DURATION_MS = 365 * 24 * 3_600_000

/**
 * Returns what `read` makes of a caller's value. If a getter or proxy in the value throws, that becomes the `cause` of a LockOptionError.
 */
export function readOption<T>(option: string, value: unknown, read: () => T): T {
  try {
    return read()
  } catch (cause) {
    if (cause instanceof LockOptionError) throw cause
    throw new LockOptionError(option, value, 'could not be read because a getter or proxy threw. See error.cause', { cause })
  }
}

export function checkObject(option: string, value: unknown): asserts value is Record<string, unknown> {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return
  // A text may be an address with a password.
  throw new LockOptionError(option, typeof value === 'string' ? REDACTED : value, 'must be an object')
}

/**
 * Refuses options that are not in `known`.
 *
 * @param of whose options they are, for the message
 * @param meant what to write instead of options that people know from other interfaces
 */
export function rejectUnknownOptions(
  options: object,
  known: ReadonlySet<string>,
  of: string,
  meant: Readonly<Record<string, string | undefined>> = {},
): void {
  for (const key of Object.keys(options)) {
    if (known.has(key)) continue
    const value = (options as Record<string, unknown>)[key]
    // No option has such a name. It may be an address with a password, or a part of one.
    if (!/^[\w$-]{0,40}$/.test(key)) throw new LockOptionError('options', REDACTED, `has a property that is not an option of ${of}`)
    const instead = Object.hasOwn(meant, key) ? `. Use ${meant[key]}` : `. Valid options: ${[...known].sort().join(', ')}`
    // It is often an option of the client, such as its password.
    throw new LockOptionError(key, typeof value === 'string' ? REDACTED : value, `is not an option of ${of}${instead}`)
  }
}

export function checkInteger(option: string, value: unknown, least: number, most: number, orElse = ''): number {
  if (typeof value !== 'number' || !Number.isInteger(value) || value < least || value > most) {
    // Environment variables are texts.
    const isText = typeof value === 'string' && /^\s*\d{1,15}\s*$/.test(value)
    const instead = isText ? `, not a string. Use Number(${JSON.stringify(value)})` : ''
    throw new LockOptionError(option, value, `must be an integer from ${least} to ${most}${orElse}${instead}`)
  }
  return value
}

export function checkBoolean(option: string, value: unknown): boolean {
  if (typeof value !== 'boolean') throw new LockOptionError(option, value, 'must be true or false')
  return value
}

/** Refuses half surrogate pairs. In UTF-8, all texts that differ only in them would be the same. */
export function checkWellFormed(option: string, text: string): void {
  // Every Node that we support has isWellFormed(), but the language version that we compile for has not.
  if (!/[\uD800-\uDFFF]/.test(text) || (text as unknown as { isWellFormed(): boolean }).isWellFormed()) return
  throw new LockOptionError(option, text, 'must be well-formed Unicode: a lone surrogate cannot be encoded as UTF-8')
}
