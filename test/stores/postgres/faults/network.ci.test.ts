import { createServer, type Socket } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import { getRejection, useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { Contenders, expectNoSecret } from '../../../support/servers/postgres-locks.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'
import { createRequest, openPostgres } from '../../../support/store/claims.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** The server is healthy, but the network to it fails. */

const postgres = usePostgres()
const createLocksmith = useLocksmiths()
useWorkers()

/** The lease outlasts the test, so progress never depends on a lease expiring. */
const LONG_LEASE = { ttlMs: 600_000 }

test('rejects with LOCK_UNAVAILABLE when the server accepts the connection but never replies', async () => {
  const sockets = new Set<Socket>()
  const server = createServer((socket) => sockets.add(socket.on('error', () => {})))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  const { port } = server.address() as { port: number }
  const locksmith = createLocksmith({ url: postgres.server.url({ port }) })
  const error = await settles(getRejection(locksmith.acquire('k', { waitMs: 1_000 })))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k', message: expect.stringContaining(`127.0.0.1:${port}`) })
  expectNoSecret(error)
  await settles(locksmith.close())
})

test('detects silently dropped connections while waiting for a lock', async () => {
  const database = await postgres.createDatabase()
  const proxy = await TcpProxy.start(postgres.port)
  const [holder, waiter] = [createLocksmith({ url: database.url() }), createLocksmith({ url: database.url({ port: proxy.port }) })]
  const lock = await holder.acquire('k')
  const waiting = waiter.acquire('k')
  await waitForWaiters(holder, 'k')
  expect(proxy.abandonConnections()).toBeGreaterThan(0)
  await lock.release()
  await settles(waiting)
})

test('subscribes again if a request joins a release that has lost its connection', async () => {
  const database = await postgres.createDatabase()
  const proxy = await TcpProxy.start(postgres.port)
  const [other, store] = [openPostgres(database.url()), openPostgres(database.url({ port: proxy.port }))]
  await other.acquire(createRequest('o.1'))
  let isIdle = false
  const [granted, disconnected, restored] = [vi.fn(), vi.fn(), vi.fn()]
  await store.listen('s', { granted, disconnected, restored, changed() {}, othersWait() {}, warning() {}, isIdle: () => isIdle })

  // A session that has only a release left is idle. The retry of the release waits for the first attempt, so a request can still join it.
  isIdle = true
  const isSent = proxy.blackHoleAtReply(1)
  const firstAttempt = store.release('k', 's.1')
  await isSent
  const retry = store.release('k', 's.1')
  proxy.resetConnections()
  await until(() => disconnected.mock.calls.length > 0)
  isIdle = false
  const requesting = store.acquire(createRequest('s.2'))
  proxy.heal()
  await settles(Promise.all([firstAttempt, retry]))
  expect(await settles(requesting)).toMatchObject({ status: 'waiting' })

  await until(() => restored.mock.calls.length > 0, { description: 'the session has subscribed again' })
  await other.release('k', 'o.1')
  await until(() => granted.mock.calls.length > 0, { description: 'the grant is pushed' })
})

test('preserves mutual exclusion when connections are cut repeatedly', async () => {
  const database = await postgres.createDatabase()
  const proxy = await TcpProxy.start(postgres.port)
  const contenders = await Contenders.start(database.url({ port: proxy.port }), LONG_LEASE, 3)
  for (let round = 0; round < 15; round++) {
    proxy.resetConnections()
    await contenders.measureNextAcquire()
  }
  expect(await contenders.stop()).toMatchObject({ violations: [], failures: [] })
})

test('neither grants a lock twice nor leaks it when replies are lost', { timeout: 120_000 }, async () => {
  const database = await postgres.createDatabase()
  const proxy = await TcpProxy.start(postgres.port)
  const contenders = await Contenders.start(database.url({ port: proxy.port }), LONG_LEASE, 3)
  for (let round = 0; round < 20; round++) {
    proxy.dropReplies()
    await contenders.measureNextAcquire()
    // A leaked grant would block the lock until its lease expires.
    await contenders.measureNextAcquire()
  }
  proxy.dropReplies(0)
  expect(await contenders.stop()).toMatchObject({ violations: [], failures: [] })
})

test('works correctly over a high-latency connection', async () => {
  const database = await postgres.createDatabase()
  const proxy = await TcpProxy.start(postgres.port)
  proxy.delay(100)
  const [a, b] = [0, 1].map(() => createLocksmith({ url: database.url({ port: proxy.port }) }))
  await stopPolling()
  const lock = await a?.acquire('k')
  const waiting = b?.acquire('k')
  await waitForWaiters(createLocksmith({ url: database.url() }), 'k')
  await lock?.release()
  await settles(Promise.resolve(waiting))
})
