import { randomUUID } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { createDashboard } from '../../../../src/dashboard/index.js'
import { fence } from '../../../../src/fence/index.js'
import { createRateLimiter } from '../../../../src/rate-limit/index.js'
import { send, useHttpServer } from '../../../support/dashboard/http.js'
import { getRejection, waitForWaiters } from '../../../support/locksmiths.js'
import { type RedisProxy, startProxy } from '../../../support/servers/proxy.js'
import { type TestRedis, useRedis } from '../../../support/servers/redis.js'
import { type ProxyKind, useShardingProxy, useShards } from '../../../support/servers/shards.js'
import { settles } from '../../../support/util/settles.js'
import { eventually, until } from '../../../support/util/until.js'
import {
  type Application,
  type ApplicationOptions,
  acquireAtOnce,
  createNames,
  findFreeNames,
  getHandshake,
  releaseAtOnce,
  URL_OPTION,
  useApplications,
  waitUntilBatched,
} from './applications.js'

/** Whatever a client learns about the server must not make a later burst unsafe, so there are several. */
const BURST_COUNT = 3

interface Fixture {
  readonly id: string
  readonly kind: ProxyKind
  readonly shards: readonly TestRedis[]
  /** A server that is not behind the proxy. */
  readonly plainServer: TestRedis
  readonly proxy: { readonly port: number }
  /** Connects an application with the client under test, by default to the proxy. */
  connect(port?: number, options?: ApplicationOptions): Promise<Application>
  /** Connects an application to the proxy with a URL. */
  connectOther(): Promise<Application>
}

/** Tests what an application can rely on behind a proxy, once for each client. */
export function testApplications(kind: ProxyKind, clientIds: readonly string[]): void {
  describe(`behind ${kind.name}`, () => {
    const [shards, plainServer] = [useShards(), useRedis()]
    const proxy = useShardingProxy(kind, shards)
    const connectApplication = useApplications()

    describe.each(clientIds)('%s', (id) => {
      const connect = (port = proxy.port, options?: ApplicationOptions) => connectApplication(id, getHandshake(kind), port, options)
      const connectOther = () => connectApplication(URL_OPTION, 'default', proxy.port)
      const fixture = { id, kind, shards, plainServer, proxy, connect, connectOther }
      testBursts(fixture)
      testFeatures(fixture)
      testUnsupportedRequests(fixture)
    })
  })
}

function testBursts({ id, kind, shards, plainServer, proxy, connect, connectOther }: Fixture): void {
  async function expectExclusiveBursts(holder: Application, prefix: string): Promise<void> {
    const other = await connectOther()
    for (let burst = 0; burst < BURST_COUNT; burst++) {
      const names = createNames(`${prefix}-${burst}`)
      const locks = await acquireAtOnce(holder.locksmith, names)
      expect(await findFreeNames(other.locksmith, names)).toEqual([])

      await Promise.all(locks.map((lock) => lock.extend()))
      await releaseAtOnce(locks)
      expect(await findFreeNames(other.locksmith, names)).toEqual(names)
    }
    await holder.expectOwnCommandWorks()
  }

  test('locks that were acquired in a burst are not granted again', async () => {
    const holder = await connect()
    await expectExclusiveBursts(holder, 'order')

    expect(holder.reconnectCount).toBe(0)
    for (const shard of shards) expect(await shard.keys('*{order-0:*')).not.toEqual([])
  })

  test('they are not granted again after a reconnect', async () => {
    const relay = await startProxy(proxy)
    const holder = await connect(relay.port)
    await releaseAtOnce(await acquireAtOnce(holder.locksmith, createNames('before')))

    await reconnect(holder, relay)
    await expectExclusiveBursts(holder, 'after')
  })

  /** Connects to a single server until bursts are batched, and then sends new connections to the proxy. */
  async function connectAndMoveAddress(): Promise<{ holder: Application; relay: RedisProxy }> {
    const relay = await startProxy(plainServer)
    // The move loses all locks, so a grace period follows it.
    const holder = await connect(relay.port, { locksmith: { graceMs: 500 } })
    await releaseAtOnce(await acquireAtOnce(holder.locksmith, createNames('before')))
    await waitUntilBatched(holder.locksmith, relay)
    relay.routeTo({ host: relay.host, port: proxy.port })
    return { holder, relay }
  }

  // The built-in client keeps the handshake of its first connection, so it cannot follow to a proxy that refuses HELLO.
  const canFollowMove = id !== URL_OPTION || kind.posesAsServer
  if (canFollowMove) {
    test('they are not granted again after the address has moved from a single server to the proxy', async () => {
      const { holder, relay } = await connectAndMoveAddress()
      await reconnect(holder, relay)
      await expectExclusiveBursts(holder, 'after')
    })

    // The application's client has opened the first connection.
    const lostConnections: [string, (connection: { readonly id: number }) => boolean][] = [
      ["the application's connection", (connection) => connection.id === 1],
      ["the locksmith's connections", (connection) => connection.id !== 1],
    ]
    if (id !== URL_OPTION) {
      test.each(lostConnections)('the locksmith follows that move after losing only %s', async (_, isLost) => {
        const { holder, relay } = await connectAndMoveAddress()
        const name = randomUUID()
        relay.resetConnections(isLost)
        const hasReachedShard = async () => {
          await holder.locksmith.using(name, { waitMs: 2_000 }, () => {})
          const keys = await Promise.all(shards.map((shard) => shard.keys(`*{${name}}*`)))
          expect(keys.flat()).not.toEqual([])
        }
        await eventually(hasReachedShard, { timeoutMs: 20_000 })
      })
    }
  } else {
    test('none is granted after the address has moved from a single server to the proxy', async () => {
      const { holder, relay } = await connectAndMoveAddress()
      relay.resetConnections()
      const errors = await settles(Promise.all(createNames('after').map((name) => getRejection(holder.locksmith.tryAcquire(name)))))
      expect(new Set(errors.map(({ code }) => code))).toEqual(new Set(['LOCK_UNAVAILABLE']))
      for (const shard of shards) expect(await shard.keys()).toEqual([])
    })
  }
}

/** Resets the application's connections, and resolves when its locksmith has a new one. */
async function reconnect(application: Application, relay: RedisProxy): Promise<void> {
  relay.resetConnections()
  if (application.client !== undefined) await until(() => application.reconnectCount > 0)
  await eventually(() => application.locksmith.query({ name: 'any' }), { timeoutMs: 10_000 })
}

function testFeatures({ connect, connectOther }: Fixture): void {
  test("the features work, and do not disturb the application's commands", async () => {
    const application = await connect()
    const { locksmith, client } = application
    const limiter = createRateLimiter(locksmith, 'api', { windowMs: 60_000, maxCalls: 2, concurrency: 2 })
    const tryCall = async () => (await limiter.tryUsing(() => {})).ran
    const runJobs = (result: string) =>
      Promise.all(createNames('job').map((name) => locksmith.once(name, { keepMs: 60_000 }, () => result)))
    const steps = [
      async () => expect(await locksmith.query({ name: 'report' })).toMatchObject({ held: [], pending: [] }),
      async () => expect(await locksmith.using(['account:1', 'account:2', 'account:3'], () => 'done')).toBe('done'),
      async () => expect([await tryCall(), await tryCall(), await tryCall()]).toEqual([true, true, false]),
      async () => expect(new Set([...(await runJobs('first')), ...(await runJobs('second'))])).toEqual(new Set(['first'])),
      async () => {
        if (client === undefined) return
        expect(await fence(2, client).set('balance', 'new')).toBe(true)
        expect(await fence(1, client).set('balance', 'stale')).toBe(false)
      },
      () => locksmith.close(),
    ]

    for (const step of steps) {
      await Promise.all([settles(step()), application.expectOwnCommandWorks()])
      await application.expectOwnCommandWorks()
    }
    expect(application.reconnectCount).toBe(0)
  })

  test('a waiter acquires a released lock, and the only warning is that it polls', async () => {
    const [holder, waiter] = [await connectOther(), await connect()]
    const lock = await holder.locksmith.acquire('report')
    const nextLock = waiter.locksmith.acquire('report')
    await waitForWaiters(holder.locksmith, 'report')
    await lock.release()
    await (await settles(nextLock)).release()

    expect([...waiter.warningCodes].filter((code) => code !== 'NO_CHANNEL_RIGHT')).toEqual([])
    expect(waiter.reconnectCount).toBe(0)
  })
}

function testUnsupportedRequests({ id, plainServer, proxy, connect }: Fixture): void {
  const serve = useHttpServer()
  // After a timeout or a lost connection, the message would not name the command.
  const refusalOf = (command: string) => ({
    code: 'LOCK_UNAVAILABLE',
    message: expect.stringMatching(new RegExp(`unknown command '${command}'`, 'i')),
  })

  test('a listing fails at once and says why, and a query by name works', async () => {
    const application = await connect()
    const { locksmith } = application
    expect(await getRejection(settles(locksmith.query()))).toMatchObject(refusalOf('SCAN'))

    await acquireAtOnce(locksmith, createNames('order'))
    expect(await getRejection(settles(locksmith.query({ prefix: 'order:' })))).toMatchObject(refusalOf('SCAN'))
    const snapshots = await Promise.all(createNames('order').map((name) => locksmith.query({ name })))
    expect(snapshots.flatMap(({ held }) => held.map(({ name }) => name))).toEqual(createNames('order'))

    await application.expectOwnCommandWorks()
    expect(application.reconnectCount).toBe(0)
  })

  if (id !== URL_OPTION) {
    test('a listing also fails after the address has moved from a single server to the proxy', async () => {
      const relay = await startProxy(plainServer)
      const application = await connect(relay.port)
      expect((await application.locksmith.query()).held).toEqual([])

      relay.routeTo({ host: relay.host, port: proxy.port })
      await reconnect(application, relay)
      await acquireAtOnce(application.locksmith, createNames('order'))
      expect(await getRejection(settles(application.locksmith.query()))).toMatchObject(refusalOf('SCAN'))
    })
  }

  test('the dashboard reports that it cannot list the locks, instead of an empty list', async () => {
    const application = await connect()
    const url = await serve(createDashboard(application.locksmith))
    const response = await settles(send(`${url}/locks.json`))
    expect(response).toMatchObject({ status: 503, body: { error: refusalOf('SCAN').message } })

    await application.expectOwnCommandWorks()
    expect(application.reconnectCount).toBe(0)
  })

  test('minReplicas fails at once and says why, and leaves the lock free', async () => {
    const application = await connect()
    const { locksmith } = application
    expect(await getRejection(settles(locksmith.acquire('report', { minReplicas: 1 })))).toMatchObject(refusalOf('WAIT'))
    await eventually(async () => expect(await locksmith.query({ name: 'report' })).toMatchObject({ held: [] }))

    await application.expectOwnCommandWorks()
    expect(application.reconnectCount).toBe(0)
  })
}
