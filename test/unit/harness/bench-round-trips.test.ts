import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { startRoundTripProxy } from '../../../bench/harness/round-trip-proxy.mjs'

/** Starts a proxy for a server that replies whenever `batchSize` requests are pending. */
async function setUp(batchSize: number) {
  const pending: Socket[] = []
  const server = createServer((socket) => {
    socket.on('error', () => {})
    socket.on('data', () => {
      if (pending.push(socket) === batchSize) for (const waiting of pending.splice(0)) waiting.write('!')
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const proxy = await startRoundTripProxy((server.address() as AddressInfo).port, 0)
  const clients = [connect(proxy.port, '127.0.0.1'), connect(proxy.port, '127.0.0.1')]
  onTestFinished(async () => {
    for (const client of clients) client.destroy()
    await proxy.close()
    await once(server.close(), 'close')
  })
  return { proxy, clients }
}

function request(client: Socket) {
  client.write('?')
  return once(client, 'data')
}

test('adds up sequential requests across connections', async () => {
  const { proxy, clients } = await setUp(1)
  for (const client of [...clients, ...clients]) await request(client)
  expect(proxy.getCounts()).toEqual({ roundTrips: 4, connections: 2 })
})

test('counts concurrent requests once', async () => {
  const { proxy, clients } = await setUp(2)
  for (let round = 0; round < 3; round++) await Promise.all(clients.map(request))
  expect(proxy.getCounts()).toEqual({ roundTrips: 3, connections: 2 })
})
