/** Host names for TLS: the one that is sent to the server, and those that its certificate may be for. */

import { isIP } from 'node:net'
import type { PeerCertificate } from 'node:tls'
import type { NodeRedisOptions, NodeRedisSocketOptions } from '../node-redis/transport.js'

/** Adds the host name that is sent to the server, which Node leaves out. Proxies find the right server by it. */
export function withServerName(options: NodeRedisOptions): NodeRedisOptions {
  const { socket } = options
  const { host, servername } = (socket ?? {}) as { host?: string; servername?: string }
  if (!socket?.tls || servername !== undefined || !host || isIP(host) !== 0) return options
  return { ...options, socket: { ...socket, servername: host } }
}

/**
 * The socket options for a node that another node has named. If that is an IP address, its certificate may also be for one of the hosts in
 * the options.
 *
 * @param socket the options for the nodes that the caller has named. If they say something about certificates, that counts
 * @param named the hosts of these nodes
 */
export function getDiscoveredSocketOptions(
  host: string,
  port: number,
  socket: NodeRedisSocketOptions,
  named: readonly string[],
): NodeRedisSocketOptions {
  const names = named.filter((name) => isIP(name) === 0)
  const [servername] = names
  const isDecided = socket.servername !== undefined || socket.checkServerIdentity !== undefined
  if (!socket.tls || isDecided || isIP(host) === 0 || servername === undefined) return { ...socket, host, port }
  const check = (_: string, certificate: PeerCertificate): Error | undefined => {
    // Loaded only here, so that programs without TLS don't load it.
    const { checkServerIdentity } = process.getBuiltinModule('node:tls')
    const problems = [...names, host].map((name) => checkServerIdentity(name, certificate))
    return problems.includes(undefined) ? undefined : problems[0]
  }
  return { ...socket, host, port, servername, checkServerIdentity: check }
}
