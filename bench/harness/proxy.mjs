// @ts-check
/** The listener and the connections of a TCP proxy on loopback. */
import { once } from 'node:events'
import { connect, createServer } from 'node:net'

/** @typedef {import('node:net').Socket} Socket */

/**
 * @param {number} port of a server on this machine
 * @param {(client: Socket, upstream: Socket) => void} forward called for each connection, to forward its data
 * @returns {Promise<{ port: number, close: () => Promise<void> }>} the proxy's port
 */
export async function startProxy(port, forward) {
  /** @type {Set<Socket>} */
  const clients = new Set()
  const listener = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ port, host: '127.0.0.1', noDelay: true })
    clients.add(client)
    client.on('error', () => {}).on('close', () => upstream.destroy())
    upstream.on('error', () => {}).on('close', () => client.destroy())
    forward(client, upstream)
  })
  await once(listener.listen(0, '127.0.0.1'), 'listening')
  return {
    port: /** @type {import('node:net').AddressInfo} */ (listener.address()).port,
    async close() {
      listener.close()
      for (const client of clients) client.destroy()
    },
  }
}
