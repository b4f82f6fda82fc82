import { MongoClient } from 'mongodb'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { waitForPrimary } from '../../../scripts/servers/mongodb-server.mjs'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith } from '../../../src/index.js'
import { Commands } from '../../../src/store/mongodb/commands.js'
import { TIME_LIMIT_EXCEEDED } from '../../../src/store/mongodb/failures.js'
import { GuardProbes } from '../../../src/store/mongodb/guard-probes.js'
import { resolveMongodbOptions } from '../../../src/store/mongodb/options.js'
import type { PrimaryGate } from '../../../src/store/mongodb/primary-gate.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { expectPermanentError } from '../../support/servers/postgres-locks.js'
import { installMongodb, MongodbServer, SETUP_TIMEOUT_MS } from '../../support/servers/record-servers.js'
import { reservePort } from '../../support/servers/server-setup.js'
import { expectExclusion } from '../../support/store/altered-table.js'
import { testGuard, transactOnSession } from '../../support/store/guard-suite.js'

vi.setConfig({ testTimeout: 180_000 })

class Router extends MongodbServer {
  override getCommand() {
    return { file: this.program.replace(/d$/, 's'), args: [`--port=${this.port}`, '--bind_ip=127.0.0.1', '--nounixsocket', ...this.args] }
  }
}

const servers: MongodbServer[] = []
const target = { url: '' }
const { call } = useCli(target)
const create = useLocksmiths(target)
let client: MongoClient

// Two routers, and a config server that is also the shard.
beforeAll(async () => {
  servers.push(...(await MongodbServer.startReplicaSet(1, 0, ['--configsvr'])))
  while (servers.length < 3) {
    const router = new Router([`--configdb=rs/127.0.0.1:${servers[0]?.port}`], await installMongodb())
    router.port = await reservePort()
    servers.push(await router.create())
  }
  target.url = `mongodb://${servers.slice(1).map(({ port }) => `127.0.0.1:${port}`)}/app`
  client = new MongoClient(target.url)
  await client.db('admin').command({ transitionFromDedicatedConfigServer: 1 })
  await client.db().createCollection('counter')
}, SETUP_TIMEOUT_MS)

afterAll(async () => {
  await client?.close()
  await Promise.all(servers.map((server) => server.dispose()))
})

test("doctor accepts a sharded cluster, and compares the routers' clocks", async () => {
  expect(await call('doctor')).toMatchObject({ code: 0, out: expect.stringMatching(/sharded cluster.*clocks of 2 members agree/s) })
})

test("lists and locks on the application's client before the database exists", async () => {
  const onWarning = vi.fn()
  const options = { client: client.db('absent'), onWarning }
  expect(await create(options).query()).toMatchObject({ held: [], pending: [] })
  await expectExclusion(create(options), create(options))
  expect(onWarning).not.toHaveBeenCalled()
})

describe('guard()', () =>
  testGuard(() => {
    const transact = transactOnSession(client, client.db().collection('counter'))
    return { guard, create: () => createLocksmith({ client }), transact, outside: client.startSession() }
  }))

describe('a lock collection on two shards', () => {
  beforeAll(async () => {
    const shard = await MongodbServer.startNew('mongodb-standalone', ['--replSet=second', '--shardsvr', '--oplogSize=64'])
    servers.push(shard)
    await shard.command({ replSetInitiate: { _id: 'second', members: [{ _id: 0, host: `127.0.0.1:${shard.port}` }] } })
    await waitForPrimary([shard])
    await client.db('admin').command({ addShard: `second/127.0.0.1:${shard.port}` })
  }, SETUP_TIMEOUT_MS)

  async function shardBy(field: string, collection = `by_${field}`) {
    await client.db('admin').command({ shardCollection: `app.${collection}`, key: { [field]: 'hashed' } })
    return { mongodb: { collection } }
  }

  test('works if it is sharded by _id', async () => {
    const options = await shardBy('_id')
    await expectExclusion(create(options), create(options))
    await expectExclusion(create({ ...options, client }), create({ ...options, client }), 'on the client')
  })

  test('a probe that times out on one shard leaves no transaction open on the other', async () => {
    await shardBy('_id', 'probed')
    await client
      .db()
      .collection<{ _id: string }>('probed')
      .insertMany(Array.from({ length: 32 }, (_, i) => ({ _id: `guard ${i}` })))
    // A router that has not used the collection yet can date a transaction before its creation, which the shard rejects.
    for (const router of servers.filter((server) => server instanceof Router)) await router.command({ count: 'probed' }, 'app')
    const [healthy, slow] = [servers[0], servers.at(-1)] as [MongodbServer, MongodbServer]
    const findKey = async (shard: MongodbServer) => (await shard.command({ distinct: 'probed', key: '_id' }, 'app')).values[0] as string
    const keys = [await findKey(healthy), await findKey(slow)]
    const countTransactions = async () => (await healthy.command({ serverStatus: 1 })).transactions.currentOpen
    const setFailPoint = (mode: string, data = {}) => slow.command({ configureFailPoint: 'failCommand', mode, data })
    const runner = resolveMongodbOptions({ client }, {}, '').createRunner()
    // The fail point would also block the writes that precede the probe in a request.
    const probes = new GuardProbes(new Commands(runner, { isOpen: true } as PrimaryGate, 'MongoDB', 'probed'))

    await setFailPoint('alwaysOn', { failCommands: ['update'], failInternalCommands: true, blockConnection: true, blockTimeMS: 6_000 })
    onTestFinished(async () => void (await setFailPoint('off')))
    await Promise.all([
      expect(Promise.all(keys.map((key) => probes.tryRevoke({ key, mark: 1, expiresAtMs: 1 })))).rejects.toMatchObject({
        kind: 'unreachable',
        replyCode: `${TIME_LIMIT_EXCEEDED}`,
      }),
      expect.poll(countTransactions, { timeout: 20_000 }).toBe(1),
    ])
    // The server would abort an abandoned transaction only after a minute.
    await expect.poll(countTransactions, { timeout: 15_000 }).toBe(0)
  })

  test('is rejected for its default collation, not for its shard key', async () => {
    await client.db().createCollection('collated', { collation: { locale: 'en', strength: 2 } })
    await client.db('admin').command({ shardCollection: 'app.collated', key: { _id: 'hashed' }, collation: { locale: 'simple' } })
    await expectPermanentError(() => create({ mongodb: { collection: 'collated' } }).acquire('k'), /has a default collation/)
  })

  test('is rejected if it is sharded by another field', async () => {
    const options = await shardBy('version')
    await expectPermanentError(() => create(options).acquire('k'), /sharded by another key than _id/)
    await expectPermanentError(() => create({ ...options, client }).acquire('k'), /sharded by another key than _id/)
  })
})
