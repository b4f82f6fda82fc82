import { createServer, type Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { expectWithin } from '../../support/file/locks.js'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { Contenders, expectNoSecret, HAND_OFF_MS, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import { PostgresProxy } from '../../support/servers/postgres-proxy.js'

/** The server is well, and the way to it is not. */

const postgres = usePostgres()
const makeLocksmith = useLocksInPostgres()
useWorkers()

/** What is asked of a server that says nothing is given up so soon, and what a slow machine adds. */
const REQUEST_MS = 2_000
const CONNECT_MS = 5_000
const LATE_MS = 250

test('a server that takes the connection and says nothing: who asks is told in time', async () => {
  const sockets = new Set<Socket>()
  const server = createServer((socket) => sockets.add(socket.on('error', () => {})))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  const { port } = server.address() as { port: number }
  const locksmith = makeLocksmith({ url: postgres.server.url({ port }) })
  const error = await expectWithin(CONNECT_MS + LATE_MS, () => errorOf(locksmith.acquire('k', { waitMs: 1_000 })))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k', message: expect.stringContaining(`127.0.0.1:${port}`) })
  expectNoSecret(error)
  await expectWithin(CONNECT_MS + LATE_MS, () => locksmith.close())
})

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

test('connections that were dropped in silence are noticed by who waits for a lock', async () => {
  const database = await postgres.database()
  const proxy = await PostgresProxy.start(postgres.port)
  const [holder, waiter] = [makeLocksmith({ url: database.url() }), makeLocksmith({ url: database.url({ port: proxy.port }) })]
  const lock = await holder.acquire('k')
  const waiting = waiter.acquire('k')
  await waitersOf(holder, 'k')
  expect(proxy.forget()).toBeGreaterThan(0)
  await lock.release()
  await expectWithin(2 * REQUEST_MS + CONNECT_MS, () => waiting)
})

test('connections are cut again and again, and no two are inside', async () => {
  const database = await postgres.database()
  const proxy = await PostgresProxy.start(postgres.port)
  const contenders = await Contenders.start(database.url({ port: proxy.port }), {}, 3)
  for (let time = 0; time < 30; time++) {
    proxy.cut()
    expect(await contenders.entered()).toBeLessThan(REQUEST_MS)
  }
  expect(await contenders.end()).toMatchObject({ violations: [], failures: [] })
})

test('answers are lost to what the server did: nobody enters twice, and nothing stays locked', { timeout: 120_000 }, async () => {
  const database = await postgres.database()
  const proxy = await PostgresProxy.start(postgres.port)
  const contenders = await Contenders.start(database.url({ port: proxy.port }), { ttlMs: 60_000 }, 3)
  for (let time = 0; time < 40; time++) {
    proxy.loseReplies()
    await contenders.entered()
    // A grant that nobody knows of would last as long as its lease.
    expect(await contenders.entered()).toBeLessThan(REQUEST_MS)
  }
  proxy.loseReplies(0)
  expect(await contenders.end()).toMatchObject({ violations: [], failures: [] })
})

test('a server that is far away slows down, and breaks nothing', async () => {
  const database = await postgres.database()
  const proxy = await PostgresProxy.start(postgres.port)
  proxy.delay(100)
  const [a, b] = [0, 1].map(() => makeLocksmith({ url: database.url({ port: proxy.port }), ttlMs: 2_000 }))
  const lock = await a?.acquire('k')
  const waiting = b?.acquire('k')
  await waitersOf(makeLocksmith({ url: database.url() }), 'k')
  await lock?.release()
  await expectWithin(HAND_OFF_MS + 600, async () => waiting)
})
