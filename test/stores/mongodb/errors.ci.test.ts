import { MongoClient } from 'mongodb'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { MongodbBackend } from '../../../src/store/mongodb/mongodb-backend.js'
import { resolveMongodbOptions } from '../../../src/store/mongodb/options.js'
import { systemClock } from '../../../src/util/time/clock.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { expectPermanentError } from '../../support/servers/postgres-locks.js'
import { type MongodbServer, useRecordServer } from '../../support/servers/record-servers.js'
import { expectExclusion } from '../../support/store/altered-table.js'
import { until } from '../../support/util/until.js'

const target = useRecordServer<MongodbServer>('mongodb-standalone', ['--setParameter=ttlMonitorSleepSecs=1'])
const create = useLocksmiths(target)
let client: MongoClient
beforeAll(() => {
  client = new MongoClient(target.url)
  return () => client.close()
})

function write(collection: string, ...keys: string[]): Promise<number> {
  const backend = new MongodbBackend(resolveMongodbOptions({ client }, { collection }, ''))
  return backend.write(keys.map((key) => ({ key, version: 1, value: '', expectedVersion: 0, heldUntilMs: 0, expiresAtMs: 0 })))
}

async function failCommand(name: string, data: object): Promise<void> {
  const configure = async (mode: string) =>
    void (await client.db('admin').command({ configureFailPoint: 'failCommand', mode, data: { failCommands: [name], ...data } }))
  onTestFinished(() => configure('off'))
  await configure('alwaysOn')
}

test.each([117, 175, 215, 371, 462, 14_031, 16_500])('error %i is an outage', async (errorCode) => {
  await failCommand('update', { errorCode })
  await expect(write('outage', 'k')).rejects.toMatchObject({ kind: 'unreachable', replyCode: `${errorCode}` })
})

test.each([
  ['view', { viewOn: 'other' }],
  ['validator', { validator: { email: { $exists: true } } }],
  ['timeseries', { timeseries: { timeField: 'time' } }],
])('a collection that cannot store locks is a permanent error: %s', async (collection, options) => {
  await client.db().createCollection(collection, options)
  await expectPermanentError(() => create({ client, mongodb: { collection } }).acquire('k'), /cannot store locks|time-series/)
})

test('a write that had an effect is in doubt, whatever its error is', async () => {
  await client.db().createCollection('partial', { validator: { _id: { $ne: 'b' } } })
  await expect(write('partial', 'a', 'b')).rejects.toMatchObject({ kind: 'unreachable', replyCode: '121' })
  await failCommand('update', { writeConcernError: { code: 2, errmsg: 'rejected' } })
  await expect(write('partial', 'c')).rejects.toMatchObject({ kind: 'unreachable', replyCode: '2' })
})

test('a unique index of another application is a permanent error', async () => {
  await client.db().collection('unique').createIndex({ name: 1 }, { unique: true })
  const locksmith = create({ client, mongodb: { collection: 'unique' } })
  await locksmith.using('first', () => {})
  for (const method of ['acquire', 'tryAcquire'] as const) await expectPermanentError(() => locksmith[method](method), /unique index/)
  await locksmith.using('first', () => {})
})

test('a capped collection is a permanent error, also after a conversion while it is in use', async () => {
  const options = { client, mongodb: { collection: 'capped' } }
  const locksmith = create(options)
  await locksmith.using('before', () => {})
  await client.db().command({ convertToCapped: 'capped', size: 100_000 })
  await expectPermanentError(() => create(options).acquire('k'), /is capped.*drop it/)
  const now = systemClock.now.bind(systemClock)
  const spy = vi.spyOn(systemClock, 'now').mockImplementation(() => now() + 10_000)
  onTestFinished(() => spy.mockRestore())
  await until(() => locksmith.using('k', () => false).catch(({ message }) => /is capped/.test(message)))
  await client.db().dropCollection('capped')
  await expectExclusion(locksmith, create(options), 'after')
})

test('locks without the privilege to list collections', async () => {
  await failCommand('listCollections', { errorCode: 13 })
  await expectExclusion(create({ client }), create({ client }))
})

test('locks in a clustered collection', async () => {
  await client.db().createCollection('clustered', { clusteredIndex: { key: { _id: 1 }, unique: true } })
  const options = { client, mongodb: { collection: 'clustered' } }
  await expectExclusion(create(options), create(options))
})

test('a TTL index deletes no lock', async () => {
  const collection = client.db().collection('ttl')
  for (const field of ['expiresAt', 'heldUntil']) await collection.createIndex({ [field]: 1 }, { expireAfterSeconds: 0 })
  const options = { client, mongodb: { collection: 'ttl' } }
  await create(options).acquire('k')
  await collection.insertMany([{ expiresAt: new Date(0) }, { heldUntil: new Date(0) }])
  await until(async () => (await collection.countDocuments()) <= 1)
  expect(await create(options).tryAcquire('k')).toBeNull()
})

test('a collation rejects only the names that it equates with a stored one', async () => {
  await client.db().createCollection('collated', { collation: { locale: 'en', strength: 1 } })
  const options = { client, mongodb: { collection: 'collated' } }
  await expectExclusion(create(options), create(options))
  await expectPermanentError(() => create(options).acquire('K'), /does not store the lock's record/)
})
