/** Turns the errors of all client libraries into a {@link ClientError}. They throw many classes, and some throw plain texts. */

import { isError } from '../../../../util/time/native-timers.js'
import { ClientError, replyError } from '../client.js'

/**
 * Makes a {@link ClientError} from a library's error. Takes over only the text, because ioredis and the old node_redis attach the command's
 * arguments to their errors.
 *
 * @param otherwise the code for errors that are no reply of the server. Default `CONNECTION`
 */
export function toClientError(error: unknown, otherwise: 'CONNECTION' | 'CLOSED' = 'CONNECTION'): ClientError {
  if (error instanceof ClientError) return error
  const text = textOf(error).replace(LOGIN_STEP, '')
  return isReply(error, text) ? replyError(text) : new ClientError(otherwise, text)
}

/** The old node_redis puts this before a server's refusal while it connects. */
const LOGIN_STEP = /^(?:Ready check failed|Auth error|Auth failed): /

/** A server's error reply begins with a word in capitals. Errors such as `connect ECONNREFUSED …` do not. */
const REPLY_TEXT = /^[A-Z][A-Z0-9_]+:? /

function isReply(error: unknown, text: string): boolean {
  const name = isError(error) ? error.name : ''
  // The old node_redis: "EVALSHA can't be processed. The connection is already closed."
  if (name === 'AbortError') return false
  return name === 'ReplyError' || REPLY_TEXT.test(text)
}

function textOf(error: unknown): string {
  if (!isError(error)) return String(error)
  if (error.message !== '') return error.message
  // If a host has several addresses, Node tries them all and throws an error without a text.
  if ('errors' in error) return (error as AggregateError).errors.map(textOf).join(', ')
  return 'code' in error ? String(error.code) : error.name
}

/** Whether the server refuses our login or our rights. Then trying again does not help. */
export function isAuthError(error: ClientError): boolean {
  return error.code === 'REPLY' && /^(?:NOAUTH|WRONGPASS|NOPERM)$/.test(error.replyCode)
}

/** Whether the server has refused the login of a connection. */
export function isLoginError(error: unknown): error is ClientError {
  return error instanceof ClientError && error.code === 'REPLY' && /^(?:NOAUTH|WRONGPASS)$/.test(error.replyCode)
}

/**
 * The error if the server refuses the connection for messages, but not the client itself. The client got another login after it was made,
 * and its library does not pass that on. Waiting claims then have to poll, as if the user had no right to subscribe.
 */
export function toSubscriberLoginError({ message }: ClientError): ClientError {
  const advice = 'A further connection logs in as the client was made: pass the present login to the library as options'
  return new ClientError('REPLY', `${message} ${advice}`, 'NOPERM')
}

/** How Redis, similar servers, proxies and hosted services refuse a command. */
const NO_COMMAND =
  /\bunknown (?:redis )?(?:sub)?command\b|\bunsupported command\b|\bcommand\b.*\b(?:disabled|not (?:allowed|available|enabled|implemented|permitted|support(?:ed)?))\b/i

/** Whether a command can't be used, because the user has no right to it or the server does not have it. */
export function isCommandDenied({ code, replyCode, message }: ClientError): boolean {
  return code === 'REPLY' && (replyCode === 'NOPERM' || (replyCode === 'ERR' && NO_COMMAND.test(message)))
}

/** Whether the connection was lost, or there was none. Then the next one may bring an answer. */
export function isConnectionError(error: unknown): boolean {
  return error instanceof ClientError && error.code === 'CONNECTION'
}

/** Codes of errors that a server sends if it is no primary any more, or not yet. */
const OF_ROLE = new Set(['READONLY', 'MASTERDOWN', 'NOREPLICAS', 'LOADING'])

/** Whether an error shows that the server is no primary. @param replyCode the first word of the error */
export function isNotPrimaryCode(replyCode: string): boolean {
  return OF_ROLE.has(replyCode)
}
