import { MongoClient } from 'mongodb'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith, type HeldLock } from '../../../src/index.js'
import { ClientRunner } from '../../../src/store/mongodb/client-runner.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { type MongodbServer, useRecordServer } from '../../support/servers/record-servers.js'
import { testGuard, transactOnSession } from '../../support/store/guard-suite.js'
import { testInterruptedGrant } from '../../support/store/interrupted-grant.js'
import { testBasics } from '../../support/store/record-suite.js'

const mongodb = useRecordServer<MongodbServer>('mongodb-replica-set')
const create = useLocksmiths(mongodb)

describe('a replica set', () => testBasics(mongodb))

describe('guard()', () => {
  let client: MongoClient
  beforeAll(() => {
    client = new MongoClient(mongodb.url)
    return () => client.close()
  })
  describe.each([
    ['a client', () => ({ client })],
    ['a URL', () => ({ url: mongodb.url })],
  ])('with %s', (_, getOptions) => {
    testGuard(() => {
      const transact = transactOnSession(client, client.db().collection('counter'))
      return { guard, create: () => createLocksmith(getOptions()), transact, outside: client.startSession() }
    })
  })

  const commitGuarded = (lock: HeldLock) => client.withSession((session) => session.withTransaction(() => guard(lock, session)))
  testInterruptedGrant(mongodb, commitGuarded)

  test.each(['commit', 'abort'] as const)('a transaction that begins after the probe prevents a steal (%s)', async (end) => {
    const lock = await create().acquire(end)
    await using session = client.startSession()
    session.startTransaction()
    await guard(lock, session)
    await session[`${end}Transaction`]()
    const { run } = ClientRunner.prototype
    const spy = vi.spyOn(ClientRunner.prototype, 'run').mockImplementation(async function (this: ClientRunner, request) {
      const reply = await run.call(this, request)
      if (request.transaction === undefined || session.inTransaction()) return reply
      session.startTransaction()
      await guard(lock, session)
      return reply
    })
    const disconnect = vi.spyOn(ClientRunner.prototype, 'disconnect')
    onTestFinished(() => void vi.restoreAllMocks())
    const thief = create({ client })
    const steal = () => thief.locks.request(end, { steal: true }, () => 'stolen')
    await expect(steal()).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    expect(disconnect, 'no request has timed out').not.toHaveBeenCalled()
    spy.mockRestore()
    await session.commitTransaction()
    expect(await steal()).toBe('stolen')
  })

  test('checks many guarded names in a few commands, and refuses only the one with an open transaction', async () => {
    const [a, b] = [create({ client }), create({ client })]
    const names = Array.from({ length: 200 }, (_, i) => `account ${i}`)
    for (const name of names.slice(1)) await a.using(name, commitGuarded)
    await using session = client.startSession()
    session.startTransaction()
    await a.using('account 0', (lock) => guard(lock, session))
    const run = vi.spyOn(ClientRunner.prototype, 'run')
    onTestFinished(() => run.mockRestore())
    const order = [...names.slice(150), ...names.slice(0, 150)]
    const locks = await Promise.all(order.map((name) => b.tryAcquire(name)))
    expect(order.filter((_, i) => locks[i] === null)).toEqual(['account 0'])
    expect(run.mock.calls.length).toBeLessThan(100)
  }, 120_000)

  test('a missing index does not make other locks wait for a guarded transaction', async () => {
    const options = { client, mongodb: { collection: 'unindexed' } }
    const lock = await create(options).acquire('guarded')
    await client.db().collection('unindexed').dropIndex('expiry')
    await using session = client.startSession()
    session.startTransaction()
    await guard(lock, session)
    const disconnect = vi.spyOn(ClientRunner.prototype, 'disconnect')
    onTestFinished(() => disconnect.mockRestore())
    await create(options).acquire('other')
    expect(disconnect, 'no request has timed out').not.toHaveBeenCalled()
    await session.commitTransaction()
  })

  test('the transaction of a dead holder blocks the lock until the server aborts it', async () => {
    const setLifetime = (seconds: number) => mongodb.server.command({ setParameter: 1, transactionLifetimeLimitSeconds: seconds })
    await setLifetime(2)
    onTestFinished(async () => void (await setLifetime(60)))
    await using session = client.startSession()
    session.startTransaction()
    await create({ client }).using('abandoned', (lock) => guard(lock, session))
    await create({ client }).acquire('abandoned')
    await expect(session.commitTransaction()).rejects.toMatchObject({ codeName: 'NoSuchTransaction' })
  })
})
