/** TLS hostnames for the built-in client: the SNI name that is sent to a server, and the names that its certificate may match. */

import { isIP } from 'node:net'
import type { PeerCertificate } from 'node:tls'
import type { NodeRedisOptions, NodeRedisSocketOptions } from '../node-redis/library.js'

/** Sets the SNI name, which Node.js omits by default. Proxies use it to route the connection. */
export function withServerName(options: NodeRedisOptions): NodeRedisOptions {
  const { socket } = options
  const { host, servername } = (socket ?? {}) as { host?: string; servername?: string }
  if (!socket?.tls || servername !== undefined || !host || isIP(host) !== 0) return options
  return { ...options, socket: { ...socket, servername: host } }
}

/**
 * Returns the options for a node that another node announced, based on the seeds' `socket` options. If it was announced by IP address, its
 * certificate may match a seed hostname instead. A configured `servername` or `checkServerIdentity` takes precedence.
 */
export function getDiscoveredSocketOptions(
  host: string,
  port: number,
  socket: NodeRedisSocketOptions,
  seedHosts: readonly string[],
): NodeRedisSocketOptions {
  const hostnames = seedHosts.filter((name) => isIP(name) === 0)
  const [servername] = hostnames
  const isConfigured = socket.servername !== undefined || socket.checkServerIdentity !== undefined
  if (!socket.tls || isConfigured || isIP(host) === 0 || servername === undefined) return { ...socket, host, port }
  const check = (_: string, certificate: PeerCertificate): Error | undefined => {
    // Loaded lazily, so that applications without TLS do not load node:tls.
    const { checkServerIdentity } = process.getBuiltinModule('node:tls')
    const errors = [...hostnames, host].map((name) => checkServerIdentity(name, certificate))
    return errors.includes(undefined) ? undefined : errors[0]
  }
  return { ...socket, host, port, servername, checkServerIdentity: check }
}
