/** The application's client says where to connect, and the store's own client carries the lock requests. */

import { createSocket } from 'node:dgram'
import dns from 'node:dns'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { type AddressInfo, connect, createServer, type LookupFunction } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { BSON, MongoClient, type MongoClientOptions } from 'mongodb'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { waitForPrimary } from '../../../scripts/servers/mongodb-server.mjs'
import { runNode } from '../../package/run.js'
import { useLockDir } from '../../support/file/temp-dir.js'
import { getGuideExample } from '../../support/guides.js'
import { installPinned } from '../../support/install.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { forward, MongodbProxy, toMessage } from '../../support/servers/mongodb-proxy.js'
import { expectPermanentError } from '../../support/servers/postgres-locks.js'
import { PASSWORD } from '../../support/servers/postgres-server.js'
import { MongodbServer, SETUP_TIMEOUT_MS, useRecordServer } from '../../support/servers/record-servers.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { tlsFile } from '../../support/servers/tls.js'
import { BATCH_MS, expectHeldDuringBatch } from '../../support/store/full-pool.js'
import { eventually, until } from '../../support/util/until.js'
import { expectToAcquire } from '../setup-examples.js'

vi.setConfig({ testTimeout: 180_000 })

const HOST = '127.0.0.1'
const LONG = { ttlMs: 600_000 }

const target = useRecordServer<MongodbServer>('mongodb-standalone')
const create = useLocksmiths(target)
let driversDir: string
const load = (library: string) => createRequire(import.meta.url)(join(driversDir, library))
beforeAll(async () => {
  driversDir = await installPinned(fileURLToPath(new URL('drivers', import.meta.url)))
}, SETUP_TIMEOUT_MS)

function closeAfterTest<Client extends { close(): Promise<unknown> }>(client: Client): Client {
  onTestFinished(async () => void (await client.close()))
  return client
}

/** Returns what the application passes as `client`, and its `MongoClient`. Only Mongoose has connected. */
async function open(library: string, url: string, options: MongoClientOptions = {}) {
  if (library === 'mongoose') {
    const connection = closeAfterTest(await load(library).createConnection(url, options).asPromise())
    return { client: connection, mongoClient: connection.getClient() as MongoClient }
  }
  const client: MongoClient = closeAfterTest(new (load(library).MongoClient)(url, options))
  return { client, mongoClient: client }
}

/** Asserts that 3.5.3 and the current version, on the same client, exclude each other. */
async function expectSameLocks(client: object, name: string): Promise<void> {
  await using older = requireRelease(V3_5_3, '.').createLocksmith({ client })
  await using newer = create({ client })
  await newer.using(name, async () => expect(await older.tryAcquire(name)).toBeNull())
  await older.using(name, async () => expect(await newer.tryAcquire(name)).toBeNull())
}

/** Starts a SOCKS5 proxy that connects every request to this port, and resolves to its own port. */
async function startSocksProxy(port: number): Promise<number> {
  const server = createServer((client) => {
    client.once('data', () => {
      client.write(Buffer.from([5, 0]))
      client.once('data', () => {
        client.write(Buffer.from([5, 0, 0, 1, 0, 0, 0, 0, 0, 0]))
        pipeline(client, connect(port, HOST), client, () => {})
      })
    })
  })
  await once(server.listen(0, HOST), 'listening')
  onTestFinished(() => void server.close())
  return (server.address() as AddressInfo).port
}

/** Answers this process's SRV queries with a host and a port, and its other queries with a TXT record. */
async function startNameServer(host: string, port: number, text: string): Promise<void> {
  const SRV = 33
  const toLabel = (label: string) => [label.length, ...Buffer.from(label)]
  const socket = createSocket('udp4').bind(0, HOST)
  socket.on('message', (query, sender) => {
    const nameEnd = query.indexOf(0, 12) + 1
    const type = query.readUInt16BE(nameEnd)
    const data = type === SRV ? [0, 0, 0, 0, port >> 8, port & 255, ...host.split('.').flatMap(toLabel), 0] : toLabel(text)
    const header = [...query.subarray(0, 2), 0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0]
    const answer = [0xc0, 12, 0, type, 0, 1, 0, 0, 0, 0, 0, data.length, ...data]
    socket.send(Buffer.from([...header, ...query.subarray(12, nameEnd + 4), ...answer]), sender.port, sender.address)
  })
  await once(socket, 'listening')
  const servers = dns.getServers()
  onTestFinished(() => {
    dns.setServers(servers)
    socket.close()
  })
  dns.setServers([`${HOST}:${socket.address().port}`])
}

const pem = `${useLockDir()}.pem`
let secured: MongodbServer
beforeAll(async () => {
  writeFileSync(pem, ['server.pem', 'server.key'].map((name) => readFileSync(tlsFile(name))).join(''))
  const tls = ['--tlsMode=allowTLS', `--tlsCertificateKeyFile=${pem}`, `--tlsCAFile=${tlsFile('authority.pem')}`]
  secured = await MongodbServer.startNew('mongodb-standalone', ['--auth', ...tls])
  await secured.command({ createUser: 'root', pwd: PASSWORD, roles: ['root'] })
  await using root = new MongoClient(secured.url(), { auth: { username: 'root', password: PASSWORD }, authSource: 'admin' })
  const roles = [{ role: 'readWrite', db: 'shop' }]
  await root.db('users').command({ createUser: 'app', pwd: PASSWORD, roles })
  await root.db('$external').command({ createUser: 'CN=halocksmith tests client', roles })
  return () => secured.dispose()
}, SETUP_TIMEOUT_MS)

describe.each(['mongodb-5', 'mongodb-6', 'mongodb-7.7', 'mongodb-8', 'mongoose'])('%s', (library) => {
  describe('locks where 3.5.3 does', () => {
    const auth = { username: 'app', password: PASSWORD }

    test('with the credentials and the database as options', async () => {
      const options = { auth, authSource: 'users', dbName: 'shop' }
      const { client, mongoClient } = await open(library, `mongodb://${HOST}:${secured.port}`, options)
      await expectSameLocks(client, 'password')
      await expectSameLocks(mongoClient.db('shop'), 'db')
      // The user has no privileges there.
      await expectPermanentError(() => create({ client: mongoClient.db('other') }).acquire('k'), /readWrite role/)
    })

    test('with TLS, and a certificate as the login', async () => {
      const [ca, cert, key] = ['authority.pem', 'client.pem', 'client.key'].map((name) => readFileSync(tlsFile(name)))
      const options = { tls: true, ca, cert, key, authMechanism: 'MONGODB-X509' } as MongoClientOptions
      await expectSameLocks((await open(library, secured.url({ database: 'shop' }), options)).client, 'certificate')
    })

    test('with SRV and TXT records, and a lookup function', async () => {
      await startNameServer('db.locks.example.test', secured.port, 'authSource=users')
      const lookup: LookupFunction = (_, options, callback) => dns.lookup(HOST, options, callback)
      const { client } = await open(library, 'mongodb+srv://locks.example.test/shop?tls=false', { auth, lookup })
      await expectSameLocks(client, 'srv')
    })

    test('behind a SOCKS5 proxy', async () => {
      const direct = await TcpProxy.start(target.server.port)
      const options = { proxyHost: HOST, proxyPort: await startSocksProxy(target.server.port) }
      await expectSameLocks((await open(library, target.server.url({ port: direct.port }), options)).client, 'proxy')
      expect(direct.acceptedCount).toBe(0)
    })
  })

  test("a batch that fills the application's pool takes no lock from its holder", async () => {
    const { client, mongoClient } = await open(library, target.url, { maxPoolSize: 1, waitQueueTimeoutMS: 30_000 })
    const other = create({ client: closeAfterTest(new MongoClient(target.url)) })
    const runBatch = () => mongoClient.db('admin').command({ sleep: 1, millis: BATCH_MS, lock: 'none' })
    await expectHeldDuringBatch(create({ client }), other, 'import', runBatch)
  })

  test("closes with the application's client, and opens with it again", async () => {
    const proxy = await TcpProxy.start(target.server.port)
    const url = target.server.url({ port: proxy.port })
    const { client } = await open(library, url)
    const locksmith = create({ client })
    const lock = await locksmith.acquire('life', LONG)

    for (let round = 0; round < 2; round++) {
      // The request begins while the client is closing.
      await Promise.allSettled([client.close(), locksmith.query()])
      expect(await getRejection(locksmith.tryAcquire('closed'))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
      await until(() => proxy.openCount === 0)
      await (library === 'mongoose' ? client.openUri(url) : client.connect())
      await lock.extend()
    }
    expect(await lock.release()).toEqual({ released: true })
  })

  test('lets a script exit with a lock held, once it has closed its client', async () => {
    const connecting = library === 'mongoose' ? 'await driver.createConnection(url).asPromise()' : 'new driver.MongoClient(url)'
    const script = `(async (driver, url) => {
      const client = ${connecting}
      const lock = await require('./dist').createLocksmith({ client }).acquire('exit with ${library}')
      await client.close()
      console.log(lock.state)
    })(require(process.argv[1]), process.argv[2])`
    expect(await runNode('.', '-e', script, join(driversDir, library), target.url)).toBe('held\n')
  })
})

test("the manual's example acquires a lock, and exits", () =>
  expectToAcquire(getGuideExample('mongodb', 'Existing clients').replace(/mongodb:\/\/[^']+/, target.url)))

test("sends nothing on the application's client, which the locksmiths leave open", async () => {
  const proxy = await TcpProxy.start(target.server.port)
  const client = closeAfterTest(new MongoClient(target.server.url({ port: proxy.port }), { monitorCommands: true }))
  const onUse = vi.fn()
  client.on('commandStarted', onUse).on('connectionCreated', onUse)
  const locksmiths = Array.from({ length: 30 }, () => create({ client }))
  for (const locksmith of locksmiths) await locksmith.using('k', () => {})
  expect(onUse).not.toHaveBeenCalled()
  // They share one client, whose pool grows with concurrent commands.
  expect(proxy.openCount).toBeLessThan(10)

  const [last, ...others] = locksmiths
  await Promise.all(others.map((locksmith) => locksmith.close()))
  const { acceptedCount } = proxy
  await last?.query({ name: 'k' })
  expect(proxy.acceptedCount).toBe(acceptedCount)
  await last?.close()
  await until(() => proxy.openCount === 0)
  expect(await client.db().collection('orders').findOne()).toBeNull()
})

test('inherits no setting with which one slow command would make others wait or fail', async () => {
  const proxy = await MongodbProxy.start(target.server.port)
  const options = { maxPoolSize: 1, waitQueueTimeoutMS: 1, socketTimeoutMS: 50 }
  const locksmith = create({ client: closeAfterTest(new MongoClient(proxy.url, options)) })
  const lock = await locksmith.acquire('renewed', LONG)

  let answerListing: (() => void) | undefined
  proxy.onReply = (exchange) => {
    if (exchange.command.filter?.heldUntil?.$gt === undefined) return void setTimeout(forward, 100, exchange)
    answerListing = () => forward(exchange)
  }
  const listing = locksmith.query({ prefix: 'renewed' })
  const answer = await until(() => answerListing)
  await lock.extend()
  answer()
  expect((await listing).held).toHaveLength(1)
})

test('does not stay open if the application closes its client before the servers are known', async () => {
  const proxy = await TcpProxy.start(target.server.port)
  await startNameServer('db.locks.example.test', proxy.port, 'authSource=users')
  const lookup: LookupFunction = (_, options, callback) => dns.lookup(HOST, options, callback)
  const client = new MongoClient('mongodb+srv://locks.example.test/app?tls=false', { lookup })
  const { connect } = MongoClient.prototype
  const spy = vi.spyOn(MongoClient.prototype, 'connect').mockImplementation(function (this: MongoClient) {
    void client.close()
    return connect.call(this)
  })
  onTestFinished(() => spy.mockRestore())

  expect(await getRejection(create({ client }).tryAcquire('k'))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  await until(() => spy.mock.settledResults[0]?.type === 'rejected')
  await until(() => proxy.openCount === 0)
})

test("connects the application's client again if it has failed to connect", async () => {
  const proxy = await TcpProxy.start(target.server.port)
  proxy.refuse()
  const client = closeAfterTest(new MongoClient(target.server.url({ port: proxy.port }), { serverSelectionTimeoutMS: 1_000 }))
  await getRejection(client.connect())
  await proxy.accept()
  expect(await create({ client }).using('k', () => client.db().collection('orders').findOne())).toBeNull()
})

test('finds the replica set after the only host of the URL has failed', async () => {
  const servers = await MongodbServer.startReplicaSet(3)
  onTestFinished(async () => void (await Promise.all(servers.map((server) => server.dispose()))))
  const primary = (await waitForPrimary(servers)) as MongodbServer
  const seed = await TcpProxy.start(primary.port)
  const url = `mongodb://${HOST}:${seed.port}/app`
  const [connected, unconnected] = [closeAfterTest(await new MongoClient(url).connect()), closeAfterTest(new MongoClient(url))]
  await using earlier = create({ client: unconnected })
  await earlier.using('start', () => {})
  await earlier.close()
  await create({ url }).acquire('k', LONG)

  // The address now belongs to another deployment, on which the lock is free.
  seed.routeTo(target.server.port)
  await primary.stop()
  for (const client of [connected, unconnected]) {
    const locksmith = create({ client })
    expect(await eventually(() => locksmith.tryAcquire('k'), { timeoutMs: 60_000 })).toBeNull()
  }
})

// Only MongoDB Enterprise has OIDC, so the proxy accepts the logins in its place.
test("logs in with the token of the application's OIDC callback, and asks it for the next one", async () => {
  const REAUTHENTICATION_REQUIRED = 391
  const proxy = await MongodbProxy.start(target.server.port)
  const tokens = new Set<string>()
  let hasExpired = false
  proxy.onReply = (exchange) => {
    const { command, send } = exchange
    if (command.saslStart) {
      tokens.add(BSON.deserialize(command.payload.buffer).jwt)
      return send(toMessage({ ok: 1, done: true, conversationId: 1 }))
    }
    if (!hasExpired || !command.find) return forward(exchange)
    hasExpired = false
    send(toMessage({ ok: 0, code: REAUTHENTICATION_REQUIRED, errmsg: 'expired' }))
  }
  let tokenCount = 0
  const authMechanismProperties = { ALLOWED_HOSTS: ['*/proxy.sock'], OIDC_CALLBACK: async () => ({ accessToken: `token ${++tokenCount}` }) }
  const client = closeAfterTest(await new MongoClient(proxy.url, { authMechanism: 'MONGODB-OIDC', authMechanismProperties }).connect())
  const locksmith = create({ client })

  await locksmith.using('k', () => {})
  expect([...tokens]).toEqual(['token 1'])
  hasExpired = true
  await locksmith.query({ name: 'k' })
  expect([...tokens]).toEqual(['token 1', 'token 2'])
})

// Real encryption needs a library of MongoDB Enterprise, so the test sets the options that the driver would derive.
test("neither uses nor closes the application's encrypter", async () => {
  const proxy = await TcpProxy.start(target.server.port)
  const client = new MongoClient(target.server.url({ port: proxy.port }))
  const onUse = vi.fn()
  const encrypter = { init: onUse, encrypt: onUse, connectInternalClient: onUse, close: onUse }
  Object.assign(client.options, { autoEncryption: {}, autoEncrypter: encrypter, encrypter })
  const locksmith = create({ client })
  await locksmith.using('k', async () => expect(await create().tryAcquire('k')).toBeNull())
  await locksmith.close()
  await until(() => proxy.openCount === 0)
  expect(onUse).not.toHaveBeenCalled()
})

test('accepts a subclass of MongoClient without calling its constructor', async () => {
  class ShopClient extends MongoClient {
    constructor({ port }: MongodbServer) {
      super(`mongodb://${HOST}:${port}/shop`)
    }
  }
  await expectSameLocks(closeAfterTest(new ShopClient(target.server)), 'subclass')
})

test('refuses a wrapper that does not say where it connects', () => {
  const db = closeAfterTest(new MongoClient(target.url)).db()
  const client = { databaseName: 'app', command: db.command.bind(db), listCollections: db.listCollections.bind(db) }
  expect(() => create({ client })).toThrow(expect.objectContaining({ code: 'LOCK_OPTION' }))
})
