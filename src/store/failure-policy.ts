/**
 * The one policy for the errors of database servers. A store lists those that are permanent, and any other error is an outage, because no
 * list of the temporary errors of servers and proxies is complete. During an outage, requests wait, the warning names the cause, releases
 * are retried, and a write counts as in doubt.
 */

import { isOutOfDescriptors } from '../util/process/optional-require.js'
import { redactParameters } from '../util/redact.js'
import { matchesCode, TLS_CODES, TRANSIENT_TLS_CODES, UNUSABLE_TLS_SETTINGS } from './network-codes.js'
import { StoreFailure } from './store.js'

export interface ErrorClass {
  /** Codes of the server, the driver or Node.js. A trailing `*` matches any suffix. */
  readonly codes: readonly (string | number)[]
  /** The request had no effect, and a retry cannot succeed: credentials, privileges, the table, the statement or the size of the data. */
  readonly isPermanent?: boolean
  /** The cause and the remedy. Absent if the error's own message says enough. */
  readonly text?: string
}

interface ErrorDetails {
  /** Names the server, without credentials. */
  readonly label: string
  readonly message: string
  readonly cause: unknown
  /** See {@link StoreFailure.replyCode}. */
  readonly replyCode: string
  /** Further sentences for the end of the message. */
  readonly remedy?: string | undefined
}

/** The TLS errors of every store. @param settings names the settings to check after a failed handshake */
export function createTlsErrorClasses(settings: string): (ErrorClass & { readonly codes: readonly string[] })[] {
  const handshake = { codes: TLS_CODES, isPermanent: true, text: `the TLS handshake failed. Check ${settings}` }
  return [{ codes: TRANSIENT_TLS_CODES }, UNUSABLE_TLS_SETTINGS, handshake]
}

/** Returns the first class that lists any of the codes. */
export function findErrorClass<Class extends ErrorClass>(classes: readonly Class[], ...found: string[]): Class | undefined {
  return classes.find(({ codes }) => found.some((code) => matchesCode(codes.map(String), code)))
}

/** @param errorClass undefined for an error that the store does not list */
export function createFailure(
  errorClass: Omit<ErrorClass, 'codes'> | undefined,
  { label, message, cause, replyCode, remedy }: ErrorDetails,
): StoreFailure {
  const reason = errorClass?.text === undefined ? message : `${errorClass.text} (${message})`
  // After a wrong separator, as in `/app;password=…`, a parameter of the URL is part of the database's name, which the server repeats.
  const text = redactParameters(`${label}: ${reason}${remedy ? `. ${remedy}` : ''}`)
  // An application's pool or hook can reject with any value.
  redactCause(cause, String(message))
  return new StoreFailure(errorClass?.isPermanent ? 'refused' : 'unreachable', text, cause, replyCode)
}

/** Changes the error itself, because a store may recognize it by its identity. */
function redactCause(cause: unknown, message: string): void {
  const redacted = redactParameters(message)
  if (redacted === message) return

  const error: Error = Object(cause)
  if (typeof error.stack === 'string') Reflect.set(error, 'stack', error.stack.split(message).join(redacted))
  Reflect.set(error, 'message', redacted)
}

/** Like a socket that cannot be opened for the same reason, this is an outage: it ends when the application closes some of its files. */
export function createDescriptorFailure(driver: string, cause: unknown): StoreFailure {
  return new StoreFailure('unreachable', `cannot load "${driver}": too many files are open. Raise the limit on open files`, cause)
}

/** Returns the failure for a driver that could not be loaded. @param missingText says how to install it */
export function createLoadFailure(driver: string, missingText: string, cause: unknown): StoreFailure {
  return isOutOfDescriptors(cause) ? createDescriptorFailure(driver, cause) : new StoreFailure('refused', missingText, cause)
}
