/** `guard()` in a transaction whose connection returns the replies to other queries. The store's own connections are never shared. */

import fc from 'fast-check'
import { createConnection } from 'mysql2/promise'
import { expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { anyReplyFault, NO_FAULT, type ReplyFault, ReplyProxy } from '../../support/servers/reply-proxy.js'
import { fuzzParams } from '../../support/util/fuzz.js'

const target = useRecordServer<MysqlServer>('mysql-mariadb')
const createLocksmith = useLocksmiths(target)
const LONG_LEASE = { ttlMs: 3_600_000 }
const ignore = () => undefined

test('never passes for a lost lock or a stale snapshot', { timeout: 60_000 * fuzzParams(1).numRuns }, async () => {
  const [first, second] = [createLocksmith(), createLocksmith()]
  const direct = await createConnection(target.url)
  onTestFinished(() => direct.end())
  let nameCount = 0

  const runWithFaults = async (faults: ReplyFault[], isLost: boolean) => {
    const name = `name ${++nameCount}`
    using proxy = await ReplyProxy.start(target.url)
    const connection = await createConnection(proxy.url)
    connection.on('error', ignore)
    try {
      const earlier = await first.acquire(name, LONG_LEASE)
      await connection.query('START TRANSACTION WITH CONSISTENT SNAPSHOT')
      await direct.beginTransaction()
      await guard(earlier, direct)
      await direct.commit()
      await second.forceRelease(name)
      const later = await second.acquire(name, LONG_LEASE)

      proxy.faults = [...faults]
      const guarding = getRejection(guard(isLost ? earlier : later, connection))
      const [error] = await Promise.all([guarding, connection.query('SELECT 42').catch(ignore)])
      expect(error).toBeInstanceOf(Error)
    } finally {
      connection.destroy()
    }
  }
  const anyFault = fc.oneof({ weight: 1, arbitrary: anyReplyFault }, { weight: 2, arbitrary: fc.constant(NO_FAULT) })
  const anyFaults = fc.array(anyFault, { minLength: 5, maxLength: 5 })
  await fc.assert(fc.asyncProperty(anyFaults, fc.boolean(), runWithFaults), { ...fuzzParams(60), endOnFailure: true })
})

test('keeps the texts of its queries for a library that caches prepared statements', async () => {
  const connection = await createConnection(target.url)
  onTestFinished(() => connection.end())
  const texts: string[] = []
  // Like a transaction of Prisma.
  const transaction = {
    async $queryRawUnsafe(text: string, ...values: string[]) {
      texts.push(text)
      return (await connection.execute(text, values))[0]
    },
  }
  const locksmith = createLocksmith()
  const getQueries = async () => {
    await locksmith.using('cached', async (lock) => {
      await connection.beginTransaction()
      await guard(lock, transaction)
      await connection.commit()
    })
    return texts.splice(0).filter((text) => text.includes('SELECT'))
  }

  // The first holder has no predecessor whose writes it has to see.
  await getQueries()
  const queries = await getQueries()
  expect(queries).not.toEqual([])
  expect(await getQueries()).toEqual(queries)
})
