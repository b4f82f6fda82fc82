/** While `fsyncLock()` waits for an open transaction, the server also makes new transactions wait, and even their `abortTransaction`. */

import { MongoClient } from 'mongodb'
import { describe, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { type MongodbServer, useMongoClient, useRecordServer } from '../../support/servers/record-servers.js'
import { until } from '../../support/util/until.js'

const mongodb = useRecordServer<MongodbServer>('mongodb-replica-set')
const getClient = useMongoClient(mongodb)
const create = useLocksmiths(mongodb)

const findOperations = async (filter: object) => (await mongodb.server.command({ currentOp: 1, $all: true, ...filter })).inprog as object[]
/** The statements of the locksmith's transactions that the server is running, or that wait there. */
const findProbes = () => findOperations({ active: true, 'command.autocommit': false, appName: { $ne: 'the test' } })

function openClient(): MongoClient {
  const client = new MongoClient(mongodb.url)
  onTestFinished(() => client.close())
  return client
}

/** Lets the backup run afterward, and ends it. */
async function whileBackupWaits(run: () => Promise<void>): Promise<void> {
  const session = getClient().startSession()
  session.startTransaction()
  await getClient().db().collection('orders').insertOne({}, { session })
  const locked = getClient().db('admin').command({ fsync: 1, lock: true })
  try {
    await until(async () => (await findOperations({ desc: 'fsyncLockWorker', waitingForLock: true })).length > 0)
    await run()
  } finally {
    await session.endSession()
    await locked
    await mongodb.server.command({ fsyncUnlock: 1 })
  }
}

describe.each([
  ['a client', () => ({ client: openClient() })],
  ['a URL', () => ({ url: mongodb.url })],
])('with %s', (name, getOptions) => {
  test('a probe of a guard record leaves no statement on the server while a backup waits', { timeout: 90_000 }, async () => {
    const client = getClient()
    await create({ client }).using(name, (lock) => client.withSession((session) => session.withTransaction(() => guard(lock, session))))
    // Only the first transaction of a server session waits for long, so this locksmith must not have run one.
    const locksmith = create(getOptions())
    await locksmith.using('unguarded', () => {})

    await whileBackupWaits(async () => {
      await Promise.all([
        expect(locksmith.tryAcquire(name)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' }),
        until(async () => (await findProbes()).length > 0),
      ])
      await locksmith.close()
      await expect.poll(findProbes, { timeout: 20_000 }).toEqual([])
    })
    expect(await create().using(name, () => 'granted')).toBe('granted')
  })
})
