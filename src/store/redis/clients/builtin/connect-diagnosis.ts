/**
 * Explains why the built-in client cannot connect to the address that the user configured. The underlying errors say little, and differ
 * from one attempt to the next.
 */

import { ClientError } from '../client.js'

const NO_TLS_ADVICE = 'It may speak no TLS: the address is redis:// then, and not rediss://'

/** Patterns of underlying errors, and their most likely cause with and without TLS. The first match is used. */
const CAUSES: readonly (readonly [text: RegExp, withTls: string, without: string])[] = [
  [
    /no connection within|not connected yet/,
    `no answer. ${NO_TLS_ADVICE}`,
    'no answer. It may be no Redis, or something on the way drops the connection',
  ],
  [
    /closed unexpectedly|ECONNRESET|EPIPE|wrong version number|packet length/,
    `it ends the connection at once. ${NO_TLS_ADVICE}`,
    'it ends the connection at once. It may expect TLS (the address is rediss:// then), or be no Redis',
  ],
  [
    /not the protocol of Redis|what nobody asked/,
    'it does not answer as a Redis does. Another service may listen there',
    'it does not answer as a Redis does. It may expect TLS (the address is rediss:// then), or be another service',
  ],
]

/** Advice to append to errors whose own message is clear enough. */
const REMEDIES: readonly (readonly [text: RegExp, remedy: string])[] = [
  [/ECONNREFUSED/, 'No server listens there'],
  [/self-signed|unable to (?:get|verify)/, 'Give the authority that signed its certificate as redis: { socket: { ca } }'],
]

/** @param error why the last attempt failed, or that no attempt has finished yet */
export function diagnoseConnectError(error: ClientError, label: string, usesTls: boolean): ClientError {
  if (error.code !== 'CONNECTION') return error
  const cause = CAUSES.find(([pattern]) => pattern.test(error.message))
  if (cause !== undefined) return new ClientError(error.code, `${label}: ${cause[usesTls ? 1 : 2]}`)
  const remedy = REMEDIES.find(([pattern]) => pattern.test(error.message))
  return remedy === undefined ? error : new ClientError(error.code, `${error.message}. ${remedy[1]}`)
}
