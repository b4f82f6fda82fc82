/**
 * Explains why a server could not be reached, for people who have entered its address. The original errors say little, and differ from one
 * attempt to the next.
 */

import { ClientError } from '../client.js'

const NO_TLS = 'It may speak no TLS: the address is redis:// then, and not rediss://'

/** Original errors, and what they most likely mean, with TLS and without. The first that fits is used. */
const CAUSES: readonly (readonly [text: RegExp, withTls: string, without: string])[] = [
  [
    /no connection within|not connected yet/,
    `no answer. ${NO_TLS}`,
    'no answer. It may be no Redis, or something on the way drops the connection',
  ],
  [
    /closed unexpectedly|ECONNRESET|EPIPE|wrong version number|packet length/,
    `it ends the connection at once. ${NO_TLS}`,
    'it ends the connection at once. It may expect TLS (the address is rediss:// then), or be no Redis',
  ],
  [
    /not the protocol of Redis|what nobody asked/,
    'it does not answer as a Redis does. Another service may listen there',
    'it does not answer as a Redis does. It may expect TLS (the address is rediss:// then), or be another service',
  ],
]

/** What to do, for errors whose text is clear enough. */
const REMEDIES: readonly (readonly [text: RegExp, remedy: string])[] = [
  [/ECONNREFUSED/, 'No server listens there'],
  [/self-signed|unable to (?:get|verify)/, 'Give the authority that signed its certificate as redis: { socket: { ca } }'],
]

/** @param error why the last attempt has failed, or that there was none yet */
export function diagnoseConnectError(error: ClientError, describe: string, usesTls: boolean): ClientError {
  if (error.code !== 'CONNECTION') return error
  const cause = CAUSES.find(([text]) => text.test(error.message))
  if (cause !== undefined) return new ClientError(error.code, `${describe}: ${cause[usesTls ? 1 : 2]}`)
  const remedy = REMEDIES.find(([text]) => text.test(error.message))
  return remedy === undefined ? error : new ClientError(error.code, `${error.message}. ${remedy[1]}`)
}
