import { MongoClient } from 'mongodb'
import { createPool } from 'mysql2/promise'
import { describe, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useRecordServer } from '../../support/servers/record-servers.js'

/** `guard()` on another server than the one that stores the lock. That server has the records of an earlier holder, as a copy does. */

const createLocksmith = useLocksmiths()

type Transact = (url: string, work: (transaction: object) => Promise<void>) => Promise<void>

const onMysql: Transact = async (url, work) => {
  const pool = createPool(url)
  onTestFinished(() => pool.end())
  const connection = await pool.getConnection()
  await connection.beginTransaction()
  await work(connection).finally(() => connection.rollback())
}

const onMongodb: Transact = async (url, work) => {
  const client = new MongoClient(url)
  onTestFinished(() => client.close())
  await client.withSession((session) => session.withTransaction(() => work(session)))
}

describe.each([
  ['mysql-mariadb', onMysql],
  ['mongodb-replica-set', onMongodb],
] as const)('%s', (name, transact) => {
  const original = useRecordServer(name)
  const copy = useRecordServer(name)

  test('is rejected in the copy', async () => {
    const guardAt = (lockUrl: string, url: string) =>
      createLocksmith({ url: lockUrl }).using('k', (lock) => transact(url, (transaction) => guard(lock, transaction)))
    for (const { url } of [original, copy]) await guardAt(url, url)

    const rejection = { code: 'LOCK_OPTION', message: expect.stringContaining('that stores the lock') }
    await expect(guardAt(original.url, copy.url)).rejects.toMatchObject(rejection)
  })
})
