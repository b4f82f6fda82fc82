/** Imitates the proxy of a serverless PostgreSQL host, which terminates TLS and finds the database by the TLS server name (SNI). */

import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { createSecureContext, TLSSocket } from 'node:tls'
import { HOST } from '../../../scripts/servers/postgres-server.mjs'
import { tlsFile } from './tls.js'

/**
 * @param resumeMs how long each connection waits for the database, as if that were suspended
 * @param requiresName forwards only connections whose server name is `localhost`
 */
export async function startPostgresGateway(
  targetPort: number,
  resumeMs = 0,
  requiresName = true,
): Promise<{ port: number; close(): Promise<void> }> {
  const secureContext = createSecureContext({ cert: readFileSync(tlsFile('named.pem')), key: readFileSync(tlsFile('named.key')) })
  const sockets: Socket[] = []
  const track = <T extends Socket>(socket: T): T => {
    sockets.push(socket)
    return socket.on('error', () => socket.destroy())
  }
  const forward = async (socket: Socket) => {
    // The first message is SSLRequest.
    await once(socket, 'data')
    socket.write('S')
    const client = track(new TLSSocket(socket, { isServer: true, secureContext }))
    await once(client, 'secure')
    if (requiresName && client.servername !== 'localhost') throw new Error('unknown server name')
    await delay(resumeMs, undefined, { ref: false })
    if (client.destroyed) return
    const server = track(connect({ port: targetPort, host: HOST, noDelay: true }))
    client.on('close', () => server.destroy())
    client.pipe(server).pipe(client)
  }
  const listener = createServer({ noDelay: true }, (socket) => forward(track(socket)).catch(() => socket.destroy()))
  await once(listener.listen(0, HOST), 'listening')
  const close = async () => {
    for (const socket of sockets) socket.destroy()
    await once(listener.close(), 'close')
  }
  return { port: (listener.address() as AddressInfo).port, close }
}
