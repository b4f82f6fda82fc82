/** Corrects the certificate check of drivers that start TLS on an open socket without telling Node.js its host. */

import { isIP } from 'node:net'

/**
 * Makes Node.js compare the server's certificate with `host`. Without a name from the driver, `tls.connect()` uses the socket's `_host`,
 * which is unset for an IP address, and then "localhost". mysql2 passes on no option that could replace this private property.
 */
export function setTlsIdentity(socket: object | undefined, host = ''): void {
  if (socket !== undefined && isIP(host) !== 0) Object.assign(socket, { _host: host })
}
