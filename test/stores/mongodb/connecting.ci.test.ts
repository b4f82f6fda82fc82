import { createSocket } from 'node:dgram'
import dns from 'node:dns'
import { once } from 'node:events'
import { MongoClient } from 'mongodb'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { initiateReplicaSet } from '../../../scripts/servers/mongodb-server.mjs'
import { getStoreLabel } from '../../../src/labels.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { MongodbServer, useRecordServer } from '../../support/servers/record-servers.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'

vi.setConfig({ testTimeout: 180_000 })

const target = useRecordServer<MongodbServer>('mongodb-standalone')
const create = useLocksmiths(target)

function connect(url: string): MongoClient {
  const client = new MongoClient(url)
  onTestFinished(() => client.close())
  return client
}

describe.each(['url', 'client'])('by %s', (option) => {
  const open = (url: string) => create(option === 'url' ? { url } : { client: connect(url) })

  test('names a wrong replicaSet', async () => {
    const error = await getRejection(open(`mongodb://127.0.0.1:${target.server.port}/app?replicaSet=typo`).tryAcquire('k'))
    expect(error.message).toContain('no server is a member of the replica set "typo"')
  })

  test('says that a new replica set must be initiated, and then locks', async () => {
    const server = await MongodbServer.startNew('mongodb-standalone', ['--replSet=rs', '--oplogSize=64'])
    onTestFinished(() => server.dispose())
    const locksmiths = [server.url(), `mongodb://127.0.0.1:${server.port}/app`].map(open)
    for (const locksmith of locksmiths) expect((await getRejection(locksmith.tryAcquire('k'))).message).toContain('rs.initiate()')
    await initiateReplicaSet([server])
    for (const locksmith of locksmiths) await locksmith.using('k', () => {})
  })
})

test.each([true, false])('never reopens a client that the application has closed (connected before: %s)', async (wasConnected) => {
  const proxy = await TcpProxy.start(target.server.port)
  if (!wasConnected) proxy.refuse()
  const client = connect(`${target.server.url({ port: proxy.port })}&serverSelectionTimeoutMS=1000`)
  await client.connect().catch(() => {})
  await proxy.accept()
  const reconnect = vi.spyOn(client, 'connect')
  await client.close()
  expect(await getRejection(create({ client }).tryAcquire('k'))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(reconnect).not.toHaveBeenCalled()
})

test("asks the application's name servers for SRV records", async () => {
  const socket = createSocket('udp4').bind(0, '127.0.0.1')
  await once(socket, 'listening')
  const questions: string[] = []
  socket.on('message', (query, { port, address }) => {
    questions.push(query.toString('latin1'))
    // The flags of a response that says that the name does not exist.
    query.writeUInt16BE(0x8183, 2)
    socket.send(query, port, address)
  })
  const servers = dns.getServers()
  onTestFinished(() => {
    dns.setServers(servers)
    socket.close()
  })
  dns.setServers([`127.0.0.1:${socket.address().port}`])
  await getRejection(create({ url: 'mongodb+srv://locks.example.test/app' }).tryAcquire('k'))
  expect(questions.join()).toContain('_mongodb')
})

test.each([
  ['/shop?w=1', 'shop'],
  ['/?w=1&dbName=shop', 'shop'],
  ['', 'test'],
])('the label names the database of a URL that ends in %j', (end, database) => {
  const url = `mongodb://127.0.0.1:${target.server.port}${end}`
  expect(connect(url).db().databaseName).toBe(database)
  expect(getStoreLabel(create({ url }))).toContain(`database ${database}`)
})
