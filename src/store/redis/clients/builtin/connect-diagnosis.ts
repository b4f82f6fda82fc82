/** Explains why the built-in client cannot connect to the configured address. The underlying errors say little and vary by attempt. */

import { ClientError } from '../client.js'

const NO_TLS_ADVICE = 'If the server does not use TLS, use redis:// instead of rediss://'
const TLS_ADVICE = 'If the server requires TLS, use rediss:// instead of redis://. Otherwise, check that the address is a Redis server'
/** A TCP proxy accepts a connection and closes it if it has no server. So does a server if only one side uses TLS. */
const CLOSED = 'the server closed the connection immediately. If the address is a proxy, check that Redis is running behind it'

/** Patterns of underlying errors, and their most likely cause with and without TLS. The first match is used. */
const CAUSES: readonly (readonly [text: RegExp, withTls: string, without: string])[] = [
  [
    /connection timed out after|not connected yet/,
    `no response. ${NO_TLS_ADVICE}`,
    'no response. Check that the address is a Redis server and that no firewall blocks the connection',
  ],
  [
    /closed unexpectedly|disconnected before secure|ECONNRESET|EPIPE|wrong version number|packet length/,
    `${CLOSED}. ${NO_TLS_ADVICE}`,
    `${CLOSED}. ${TLS_ADVICE}`,
  ],
  [
    /not valid RESP|sent an unexpected reply/,
    'the server does not speak the Redis protocol. Check that the address is a Redis server',
    `the server does not speak the Redis protocol. ${TLS_ADVICE}`,
  ],
]

/** Advice to append to errors whose own message is clear enough. */
const REMEDIES: readonly (readonly [text: RegExp, remedy: string])[] = [
  [/ECONNREFUSED/, 'Check that Redis is running'],
  [/self-signed|unable to (?:get|verify)/, 'Pass the CA certificate that signed the server certificate as redis: { socket: { ca } }'],
]

/** @param error why the last attempt failed, or that no attempt has finished yet */
export function diagnoseConnectError(error: ClientError, label: string, usesTls: boolean): ClientError {
  if (error.code !== 'CONNECTION') return error
  const cause = CAUSES.find(([pattern]) => pattern.test(error.message))
  if (cause !== undefined) return new ClientError(error.code, `${label}: ${cause[usesTls ? 1 : 2]}`)
  const remedy = REMEDIES.find(([pattern]) => pattern.test(error.message))
  return remedy === undefined ? error : new ClientError(error.code, `${error.message}. ${remedy[1]}`)
}
