import { expect, test } from 'vitest'
import { errorOf } from '../support/locksmiths.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useLocksInPostgres } from '../support/servers/postgres-locks.js'
import { PostgresProxy } from '../support/servers/postgres-proxy.js'
import { expectWithin } from './expect-within.js'

/** The time limits for requests to PostgreSQL, in real time. */

const postgres = usePostgres()
const makeLocksmith = useLocksInPostgres()

/** What is asked of a server that says nothing is given up so soon, and what a slow machine adds. */
const REQUEST_MS = 2_000
const CONNECT_MS = 5_000
const LATE_MS = 250

test('a connection that is silent: every call ends in time, and a lock is lost with its lease', async () => {
  const database = await postgres.database()
  const proxy = await PostgresProxy.start(postgres.port)
  const locksmith = makeLocksmith({ url: database.url({ port: proxy.port }), ttlMs: 3_000 })
  const lock = await locksmith.acquire('k')
  proxy.silence()
  const claims = [locksmith.acquire('a', { waitMs: 1_000 }), locksmith.tryAcquire('b'), locksmith.query(), locksmith.forceRelease('c')]
  const errors = await expectWithin(REQUEST_MS + CONNECT_MS, () => Promise.all(claims.map(errorOf)))
  for (const error of errors) expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await expectWithin(3_000 + REQUEST_MS + LATE_MS, () => lock.release())).toMatchObject({ released: false })
  proxy.heal()
  await expectWithin(CONNECT_MS, () => locksmith.acquire('k'))
})
