import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import postgresJs from 'postgres'
import { describe, expect, onTestFinished, type TestContext, test, vi } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { ListenConnection } from '../../../src/store/postgres/connection/listen-connection.js'
import { ReconnectingConnection } from '../../../src/store/postgres/connection/reconnecting-connection.js'
import { createDriverForUrl } from '../../../src/store/postgres/drivers/drivers.js'
import { StoreFailure } from '../../../src/store/store.js'
import { systemClock } from '../../../src/util/time/clock.js'
import { collectEvents, getRejection, useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { skipAhead } from '../../support/real-clocks.js'
import { findPgBouncer, NO_PGBOUNCER, type PgBouncerOptions, startPgBouncer } from '../../support/servers/pgbouncer.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { HANG_MS, settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** What the first lock costs, and locking without a LISTEN connection. */

const postgres = usePostgres()
const createLocksmith = useLocksmiths()
/** What a password adds to the login. */
const SCRAM_ROUND_TRIPS = 2
const getUrl = ({ port }: { port: number } = postgres.server) => postgres.server.url({ port })

async function startPooler({ skip }: TestContext, options: PgBouncerOptions) {
  skip(findPgBouncer() === undefined, NO_PGBOUNCER)
  const bouncer = await startPgBouncer(postgres.server, options)
  onTestFinished(() => bouncer.close())
  return bouncer
}

async function expectHandoff(waiter: Locksmith): Promise<void> {
  const holder = createLocksmith({ url: getUrl() })
  const lock = await holder.acquire('busy')
  const waiting = waiter.using('busy', () => 'granted')
  await waitForWaiters(holder, 'busy')
  await lock.release()
  expect(await settles(waiting)).toBe('granted')
}

/** The lease is too long for a renewal to find the loss. */
async function expectNotification(holder: Locksmith): Promise<void> {
  const lock = await holder.acquire('forced', { ttlMs: 3_600_000 })
  await createLocksmith({ url: getUrl() }).forceRelease('forced')
  await until(() => lock.signal.aborted, { timeoutMs: HANG_MS })
}

test('a connection that is reset during its setup is replaced by exactly one', async () => {
  const proxy = await TcpProxy.start(postgres.server.port)
  const connection: ReconnectingConnection = new ReconnectingConnection(
    createDriverForUrl(getUrl(proxy)).connect,
    {
      async onConnected({ query }) {
        if (proxy.acceptedCount === 1) proxy.dropReplies()
        await query('SELECT 1', '')
      },
      // The store subscribes again at this point, before the setup has failed.
      onConnectionLost: () => void connection.open(),
    },
    (error) => new StoreFailure('unreachable', String(error), error),
  )
  onTestFinished(() => connection.close())
  await expect(connection.open()).rejects.toThrow(StoreFailure)
  await connection.query('SELECT 1')
  expect(proxy.acceptedCount).toBe(2)
  connection.close()
  await until(() => proxy.openCount === 0)
})

describe.each([
  ['pg', (url: string) => ({ url })],
  ['postgres.js', (url: string) => ({ client: postgresJs(url) })],
])('%s', (_, getOptions) => {
  test.for(['direct', 'transaction', 'session'] as const)(
    'the first lock takes one connection and 5 round trips: %s',
    async (mode, context) => {
      await createLocksmith({ url: getUrl() }).using('first', () => {})
      const { port } = mode === 'direct' ? postgres.server : await startPooler(context, { mode })
      const proxy = await TcpProxy.start(port)
      const locksmith = createLocksmith(getOptions(getUrl(proxy)))
      const counts = await locksmith.using('first', () => [proxy.acceptedCount, proxy.roundTripCount - SCRAM_ROUND_TRIPS])
      expect(counts).toEqual([1, 5])
    },
  )

  test('receives notifications on its only connection behind a session pooler', async (context) => {
    const proxy = await TcpProxy.start((await startPooler(context, { mode: 'session' })).port)
    const locksmith = createLocksmith(getOptions(getUrl(proxy)))
    await expectHandoff(locksmith)
    await until(() => proxy.openCount === 1)
    await expectNotification(locksmith)
  })
})

test('grants free and busy locks if the session pool has no spare connection', async (context) => {
  const locksmith = createLocksmith({ url: getUrl(await startPooler(context, { mode: 'session', poolSize: 1 })) })
  await settles(locksmith.using('free', () => {}))
  await expectHandoff(locksmith)
})

test('does not subscribe while it is idle', async () => {
  const proxy = await TcpProxy.start(postgres.server.port)
  const locksmith = createLocksmith({ url: getUrl(), postgres: { listenUrl: getUrl(proxy) } })
  await locksmith.using('free', () => {})
  const { acceptedCount } = proxy
  await skipAhead(1_000)
  await locksmith.query()
  expect(proxy.acceptedCount).toBe(acceptedCount)
  await expectNotification(locksmith)
})

test('polls with a warning while listenUrl is unreachable, and subscribes when it is back', async () => {
  const proxy = await TcpProxy.start(postgres.server.port)
  proxy.refuse()
  const locksmith = createLocksmith({ url: getUrl(), postgres: { listenUrl: getUrl(proxy) } })
  const warnings = await collectEvents('halocksmith:warning', () => expectHandoff(locksmith))
  expect(warnings).toMatchObject([{ code: 'NO_WAKE_UP', message: expect.stringMatching(`at [^ ]+:${proxy.port}.*listenUrl`) }])
  await proxy.accept()
  await expectNotification(locksmith)
})

describe('the self-test of notifications', () => {
  async function runSelfTest(listenUrl: string): Promise<boolean> {
    using selfTest = vi.spyOn(ListenConnection.prototype as any, 'runSelfTest')
    await createLocksmith({ url: getUrl(), postgres: { listenUrl } }).acquire(randomUUID())
    const findResult = () => selfTest.mock.settledResults.find(({ type }) => type === 'fulfilled')
    await until(() => findResult() !== undefined, { timeoutMs: HANG_MS })
    return findResult()?.value
  }

  test('passes although listenUrl is much slower than the main connection', async () => {
    const proxy = await TcpProxy.start(postgres.server.port)
    proxy.delay(250)
    expect(await runSelfTest(getUrl(proxy))).toBe(true)
  })

  test('fails behind a proxy that reads from the server only after a request', async () => {
    const proxy = createServer((client) => {
      const server = connect(postgres.server.port, '127.0.0.1')
      client.pipe(server)
      client.on('data', () => server.resume())
      server.on('data', (bytes) => {
        client.write(bytes)
        const isReadyForQuery = bytes.toString('latin1').endsWith('Z\0\0\0\x05I')
        if (isReadyForQuery) server.pause()
      })
      for (const socket of [client, server]) socket.on('error', () => {})
      client.on('close', () => server.destroy())
    })
    onTestFinished(() => void proxy.close())
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    expect(await runSelfTest(getUrl(proxy.address() as AddressInfo))).toBe(false)
  })
})

test('runs once() although listenUrl does not respond', async () => {
  const proxy = await TcpProxy.start(postgres.server.port)
  proxy.blackHole()
  const locksmith = createLocksmith({ url: getUrl(), postgres: { listenUrl: `${getUrl(proxy)}?connect_timeout=600` } })
  let runCount = 0
  await settles(locksmith.once('once', () => ++runCount))
  expect(runCount).toBe(1)
})

test('keeps its locks if listenUrl becomes unreachable', async () => {
  const proxy = await TcpProxy.start(postgres.server.port)
  const locksmith = createLocksmith({ url: getUrl(), postgres: { listenUrl: getUrl(proxy) } })
  await expectHandoff(locksmith)
  const lock = await locksmith.acquire('kept', { ttlMs: 3_600_000 })
  proxy.close()
  await expectHandoff(locksmith)
  await until(() => lock.state === 'held')
})

test('reports LOCK_TIMEOUT if waitMs elapses while a distant server sets up the connection', async () => {
  const proxy = await TcpProxy.start(postgres.server.port)
  proxy.delay(75)
  // Only round trips advance the clock, because a stalled machine would look like a server that does not respond.
  const startMs = systemClock.now()
  using _time = vi.spyOn(systemClock, 'now').mockImplementation(() => startMs + 150 * proxy.roundTripCount)
  const error = await getRejection(createLocksmith({ url: getUrl(proxy) }).acquire('distant', { waitMs: 700 }))
  expect(error.code).toBe('LOCK_TIMEOUT')
})
