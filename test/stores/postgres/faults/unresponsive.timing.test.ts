import { expect, test } from 'vitest'
import { getRejection, useLocksmiths } from '../../../support/locksmiths.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'
import { expectWithin } from '../../../support/util/expect-within.js'

/** Timeouts of PostgreSQL requests, measured in real time. */

const postgres = usePostgres()
const makeLocksmith = useLocksmiths()

/** Timeouts that apply to an unresponsive server, and the tolerance for a slow machine. */
const REQUEST_TIMEOUT_MS = 2_000
const CONNECT_TIMEOUT_MS = 5_000
const TOLERANCE_MS = 250

test('times out every call on an unresponsive connection, and loses the lock when its lease expires', async () => {
  const database = await postgres.createDatabase()
  const proxy = await TcpProxy.start(postgres.port)
  const locksmith = makeLocksmith({ url: database.url({ port: proxy.port }), ttlMs: 3_000 })
  const lock = await locksmith.acquire('k')
  proxy.blackHole()
  const calls = [locksmith.acquire('a', { waitMs: 1_000 }), locksmith.tryAcquire('b'), locksmith.query(), locksmith.forceRelease('c')]
  const errors = await expectWithin(REQUEST_TIMEOUT_MS + CONNECT_TIMEOUT_MS, () => Promise.all(calls.map(getRejection)))
  for (const error of errors) expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await expectWithin(3_000 + REQUEST_TIMEOUT_MS + TOLERANCE_MS, () => lock.release())).toMatchObject({ released: false })
  proxy.heal()
  await expectWithin(CONNECT_TIMEOUT_MS, () => locksmith.acquire('k'))
})
