import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { MongoClient, type MongoClientOptions } from 'mongodb'
import { expect, onTestFinished, test, vi } from 'vitest'
import { waitForPrimary } from '../../../scripts/servers/mongodb-server.mjs'
import { guard } from '../../../src/fence/index.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { forward, MongodbProxy } from '../../support/servers/mongodb-proxy.js'
import { expectPermanentError } from '../../support/servers/postgres-locks.js'
import { PASSWORD } from '../../support/servers/postgres-server.js'
import { MongodbServer, toReplicaSetUrl, useRecordServer } from '../../support/servers/record-servers.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { tlsFile } from '../../support/servers/tls.js'
import { until } from '../../support/util/until.js'

vi.setConfig({ testTimeout: 180_000 })

const target = useRecordServer<MongodbServer>('mongodb-standalone')
const create = useLocksmiths(target)
const { call } = useCli(target)

function connect(url: string, options?: MongoClientOptions): MongoClient {
  const client = new MongoClient(url, options)
  onTestFinished(() => client.close())
  return client
}

async function startReplicaSet(arbiters: number): Promise<MongodbServer[]> {
  const servers = await MongodbServer.startReplicaSet(3, arbiters)
  onTestFinished(async () => void (await Promise.all(servers.map((server) => server.dispose()))))
  return servers
}

test.each<MongoClientOptions>([{ promoteValues: false }, { useBigInt64: true }, { w: 0 }, { serverApi: { version: '1', strict: true } }])(
  'works with a client or a Db that has %j, and leaves it open',
  async (options) => {
    const proxy = await MongodbProxy.start(target.server.port)
    const client = connect(proxy.url, options)
    const updates: object[] = []
    const readConcerns = new Set<string | undefined>()
    proxy.onReply = (exchange) => {
      const { command } = exchange
      if (command.update) updates.push(command)
      if (command.sort) readConcerns.add(command.readConcern?.level)
      forward(exchange)
    }
    const [a, b] = [create({ client }), create({ client: client.db() })]
    await a.using('k', async () => expect(await b.tryAcquire('k')).toBeNull())
    await a.close()
    expect(await b.tryAcquire('k')).not.toBeNull()
    expect(updates[0]).toMatchObject({ writeConcern: { w: 'majority', j: true } })
    // With a weaker level, restore() could find an owner's lock that an election then rolls back.
    expect([...readConcerns]).toEqual(['majority'])
    expect(JSON.stringify(updates)).not.toMatch(/txnNumber|\$\$NOW/)
    await b.close()
    expect(await client.db().collection('orders').findOne()).toBeNull()
  },
)

test('rejects wrong settings with the remedy, and needs only the readWrite role', async () => {
  const pem = join(createTempDir(), 'server.pem')
  writeFileSync(pem, ['server.pem', 'server.key'].map((name) => readFileSync(tlsFile(name))).join(''))
  const ca = `tlsCAFile=${tlsFile('authority.pem')}`
  const tls = ['--tlsMode=allowTLS', `--tlsCertificateKeyFile=${pem}`, `--${ca}`, '--tlsAllowConnectionsWithoutCertificates']
  const server = await MongodbServer.startNew('mongodb-standalone', ['--auth', ...tls])
  onTestFinished(() => server.dispose())
  await server.command({ createUser: 'root', pwd: PASSWORD, roles: ['root'] })
  const admin = connect(server.url(), { auth: { username: 'root', password: PASSWORD }, authSource: 'admin' }).db('admin')
  await admin.command({ createUser: 'app', pwd: PASSWORD, roles: [{ role: 'readWrite', db: 'app' }] })
  const url = `mongodb://app:${encodeURIComponent(PASSWORD)}@127.0.0.1:${server.port}/app?authSource=admin`
  const expectRefusal = (wrong: string, pattern: RegExp) => expectPermanentError(() => create({ url: wrong }).acquire('k'), pattern)
  await expectRefusal(url.replace('@', 'x@'), /authentication failed/)
  await expectRefusal(url.replace('/app?', '/other?'), /readWrite role/)
  await expectRefusal(`${url}&tls=true`, /TLS handshake failed/)
  await expectRefusal(`${url}&unknown=1`, /rejected its settings/)
  expect(await call('doctor', '--url', `${url}&tls=true&${ca}`)).toMatchObject({ code: 0, out: expect.stringContaining('standalone') })
  expect(await getRejection(create({ url: `${target.url}&tls=true` }).tryAcquire('k'))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
})

test('replaces a dead connection if it was given a client', async () => {
  const proxy = await TcpProxy.start(target.server.port)
  const locksmith = create({ client: connect(target.server.url({ port: proxy.port })) })
  await locksmith.using('dead', () => {})
  proxy.abandonConnections()
  expect(await locksmith.tryAcquire('dead')).not.toBeNull()
})

test('guard() says that it needs a replica set', async () => {
  const session = connect(target.url).startSession()
  session.startTransaction()
  expect((await getRejection(guard(await create().acquire('guarded'), session))).message).toContain('Use a replica set')
})

test('closes its own client when it is idle, and opens it again', async () => {
  const locksmith = create()
  await locksmith.using('idle', () => {})
  await until(async () => (await target.server.countConnections()) === 0, { timeoutMs: 90_000, intervalMs: 1_000 })
  expect(await locksmith.tryAcquire('idle')).not.toBeNull()
})

test("keeps a lock across a failover, despite the client's write concern and read preference", async () => {
  const servers = await startReplicaSet(0)
  const client = connect(toReplicaSetUrl(servers), { w: 1, readPreference: 'secondary' })
  const lock = await create({ client }).acquire('k', { ttlMs: 300_000 })
  await (await waitForPrimary(servers)).stop()
  const other = create({ url: toReplicaSetUrl(servers) })
  await other.acquire('other')
  expect(await other.tryAcquire('k')).toBeNull()
  await until(() =>
    lock.extend().then(
      () => true,
      () => false,
    ),
  )
  expect(await lock.release()).toEqual({ released: true })
})

test('grants nothing that no majority has confirmed, and doctor warns of the arbiter', async () => {
  const servers = await startReplicaSet(1)
  const url = toReplicaSetUrl(servers)
  const locksmith = create({ url })
  await locksmith.using('k', () => {})
  expect(await call('doctor', '--url', url)).toMatchObject({ code: 1, out: expect.stringContaining('arbiter') })
  const secondary = servers[(await waitForPrimary(servers)) === servers[0] ? 1 : 0] as MongodbServer
  await secondary.stop()
  expect(await getRejection(locksmith.tryAcquire('k'))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  await secondary.start()
  expect((await locksmith.acquire('k')).state).toBe('held')
})
