import { createServer, type Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { Contenders, expectNoSecret, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import { PostgresProxy } from '../../support/servers/postgres-proxy.js'
import { settles } from '../../support/util/settles.js'

/** The server is well, and the way to it is not. */

const postgres = usePostgres()
const makeLocksmith = useLocksInPostgres()
useWorkers()

/** Locking that goes on has not waited for a lease to expire. */
const LONG = { ttlMs: 600_000 }

test('a server that takes the connection and says nothing: who asks is told', async () => {
  const sockets = new Set<Socket>()
  const server = createServer((socket) => sockets.add(socket.on('error', () => {})))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  const { port } = server.address() as { port: number }
  const locksmith = makeLocksmith({ url: postgres.server.url({ port }) })
  const error = await settles(errorOf(locksmith.acquire('k', { waitMs: 1_000 })))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k', message: expect.stringContaining(`127.0.0.1:${port}`) })
  expectNoSecret(error)
  await settles(locksmith.close())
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
  await settles(waiting)
})

test('connections are cut again and again, and no two are inside', async () => {
  const database = await postgres.database()
  const proxy = await PostgresProxy.start(postgres.port)
  const contenders = await Contenders.start(database.url({ port: proxy.port }), LONG, 3)
  for (let time = 0; time < 15; time++) {
    proxy.cut()
    await contenders.entered()
  }
  expect(await contenders.end()).toMatchObject({ violations: [], failures: [] })
})

test('answers are lost to what the server did: nobody enters twice, and nothing stays locked', { timeout: 120_000 }, async () => {
  const database = await postgres.database()
  const proxy = await PostgresProxy.start(postgres.port)
  const contenders = await Contenders.start(database.url({ port: proxy.port }), LONG, 3)
  for (let time = 0; time < 20; time++) {
    proxy.loseReplies()
    await contenders.entered()
    // A grant that nobody knows of would last as long as its lease.
    await contenders.entered()
  }
  proxy.loseReplies(0)
  expect(await contenders.end()).toMatchObject({ violations: [], failures: [] })
})

test('a server that is far away slows down, and breaks nothing', async () => {
  const database = await postgres.database()
  const proxy = await PostgresProxy.start(postgres.port)
  proxy.delay(100)
  const [a, b] = [0, 1].map(() => makeLocksmith({ url: database.url({ port: proxy.port }) }))
  await stopPolling()
  const lock = await a?.acquire('k')
  const waiting = b?.acquire('k')
  await waitersOf(makeLocksmith({ url: database.url() }), 'k')
  await lock?.release()
  await settles(Promise.resolve(waiting))
})
