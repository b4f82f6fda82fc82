/** Corrects the certificate check of drivers that start TLS on an open socket without telling Node.js its host. */

import { isIP } from 'node:net'
import type { PeerCertificate } from 'node:tls'

/**
 * Makes Node.js compare the server's certificate with `name` if `host` is an IP address. Without a name from the driver, `tls.connect()` uses
 * the socket's `_host`, which is unset for an IP address, and then "localhost". mysql2 passes on no option that could replace this private
 * property.
 */
export function setTlsIdentity(socket: object | undefined, host = '', name = host): void {
  if (socket !== undefined && isIP(host) !== 0) Object.assign(socket, { _host: name })
}

/**
 * At a loopback address, a certificate may be for that address or for localhost, but a handshake can check only one of them.
 *
 * @returns the name with which another attempt would succeed, if `error` is that of a check with the other one
 */
export function findLoopbackIdentity(error: unknown, host = ''): string | undefined {
  const { cert, cause } = Object(error) as { cert?: PeerCertificate; cause?: { cert?: PeerCertificate } }
  const certificate = cert ?? cause?.cert
  if (!certificate || isIP(host) === 0 || !/^(127\.|::1$)/.test(host)) return undefined
  const { checkServerIdentity } = process.getBuiltinModule('node:tls')
  return [host, 'localhost'].find((name) => checkServerIdentity(name, certificate) === undefined)
}
