import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { createServer as createTlsServer } from 'node:tls'
import { describe, expect, test } from 'vitest'
import { createTransportOptions, NodeRedisTransport } from '../../../../../../src/store/redis/clients/node-redis/transport.js'
import { tlsFile } from '../../../../../support/servers/tls.js'
import { until } from '../../../../../support/util/until.js'

const require = createRequire(import.meta.url)

/** Starts a server that accepts connections and never replies. */
async function startSilentServer(): Promise<{ server: Server; sockets: Socket[]; port: number }> {
  const sockets: Socket[] = []
  const server = createServer((socket) => sockets.push(socket.on('error', () => {}).resume()))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  return { server, sockets, port: (server.address() as AddressInfo).port }
}

describe.each(['redis-4', 'redis-5', 'redis-6'])('destroying a %s transport', (module) => {
  test.each(['while connecting', 'while awaiting a reply'])('%s leaves no open socket', async (when) => {
    const { server, sockets, port } = await startSilentServer()
    const client = require(module).createClient(createTransportOptions({ host: '127.0.0.1', port }, 1_000))
    const transport = new NodeRedisTransport(client, { onMessage: () => {}, onConnectionLost: () => {}, onChannelMoved: () => {} })
    transport.connect().catch(() => {})
    if (when === 'while awaiting a reply') await until(() => (sockets[0]?.bytesRead ?? 0) > 0)
    transport.destroy()
    await until(() => sockets.length === 1 && sockets[0]?.destroyed, { description: 'the server saw the connection open and close' })
    transport.destroy()
    expect(client.isOpen).toBe(false)
    server.close()
  })

  test.each(['before connecting', 'during the TLS handshake'])('%s leaves no open TLS socket', async (when) => {
    const { server, sockets, port } = await startSilentServer()
    const client = require(module).createClient(createTransportOptions({ host: '127.0.0.1', port, tls: true }, 1_000))
    const transport = new NodeRedisTransport(client, { onMessage: () => {}, onConnectionLost: () => {}, onChannelMoved: () => {} })
    if (when === 'during the TLS handshake') {
      transport.connect().catch(() => {})
      await until(() => (sockets[0]?.bytesRead ?? 0) > 0)
    }
    transport.destroy()
    server.unref()
    // If the transport was destroyed early enough, the server never saw the connection.
    await until(async () => (await countConnections(server)) === 0)
    expect(client.options.socket.socket.destroyed).toBe(true)
    server.close()
  })
})

test.each(['redis-4', 'redis-5', 'redis-6'])(
  'a %s transport falls back to the second address of its host before starting TLS',
  async (module) => {
    const read = (name: string): Buffer => readFileSync(tlsFile(name))
    let handshakes = 0
    const server = createTlsServer({ cert: read('server.pem'), key: read('server.key') }, (socket) => {
      handshakes += 1
      socket.on('error', () => {})
    })
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    const addresses = ['127.0.0.77', '127.0.0.1'].map((address) => ({ address, family: 4 }))
    const lookup = (_: string, __: object, done: (error: null, results: object[]) => void) => done(null, addresses)
    const port = (server.address() as AddressInfo).port
    const socket = {
      host: 'two.example',
      port,
      autoSelectFamily: true,
      lookup,
      tls: true,
      ca: read('authority.pem'),
      servername: 'localhost',
    }
    const client = require(module).createClient(createTransportOptions(socket, 5_000))
    const transport = new NodeRedisTransport(client, { onMessage: () => {}, onConnectionLost: () => {}, onChannelMoved: () => {} })
    transport.connect().catch(() => {})
    await until(() => handshakes === 1)
    transport.destroy()
    server.close()
  },
)

const countConnections = (server: Server): Promise<number> =>
  new Promise((resolve, reject) => server.getConnections((error, count) => (error ? reject(error) : resolve(count))))
