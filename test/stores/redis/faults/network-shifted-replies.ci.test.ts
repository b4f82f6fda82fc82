/** C14 with the versions of node-redis that give a command the reply to another by themselves. */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { afterAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { fence } from '../../../../src/fence/index.js'
import { createLocksmith, type Locksmith, type LockWarning } from '../../../../src/index.js'
import { createCustomAdapter } from '../../../support/clients/custom-adapter.js'
import { CLUSTER_LIBRARIES, connectNodeRedis, getLibrary, type RawClient, SENTINEL_LIBRARIES } from '../../../support/clients/libraries.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { startProxy } from '../../../support/servers/proxy.js'
import { useRedis } from '../../../support/servers/redis.js'
import { RedisReplyProxy } from '../../../support/servers/redis-reply-proxy.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { until } from '../../../support/util/until.js'

const redis = useRedis({ shared: true })
const cluster = useCluster({ shared: true, replicas: 0 })
const replicas = useReplicaSet({ replicas: 1, sentinels: 3, shared: true })

const sockets: Socket[] = []
const onSocket = (message: unknown) => void sockets.push((message as { socket: Socket }).socket)
subscribe('net.client.socket', onSocket)
afterAll(() => void unsubscribe('net.client.socket', onSocket))

const FOREIGN_REPLY_WARNING = { code: 'FOREIGN_REPLY', message: expect.stringMatching(/\(node-redis\).*Create a new client.*6\.4/) }
const warnings: LockWarning[] = []
beforeEach(() => void warnings.splice(0))

function open(client: RawClient): Locksmith {
  const locksmith = createLocksmith({ client, onWarning: (warning) => warning.code === 'FOREIGN_REPLY' && warnings.push(warning) })
  onTestFinished(async () => void (await locksmith.close()))
  return locksmith
}

async function connect(module: string, options = {}): Promise<RawClient> {
  const client = await connectNodeRedis(module, { socket: { host: redis.host, port: redis.port }, ...options })
  onTestFinished(() => {
    if (client.isOpen) client.destroy()
  })
  return client
}

async function findSocket(client: RawClient): Promise<Socket> {
  const { addr } = await client.clientInfo()
  return sockets.find(({ localPort }) => addr.endsWith(`:${localPort}`)) as Socket
}

/** Ends the connection when all commands have been written, so that no reply is shifted. */
async function reconnect(client: RawClient): Promise<void> {
  const epoch = client.socketEpoch
  const socket = await findSocket(client)
  // The client writes its commands in an immediate.
  await new Promise(setImmediate)
  socket.destroy(new Error('the connection was reset'))
  await until(() => client.socketEpoch > epoch)
}

/** Ends the connection just before `count` commands of the application are written. It sends as many while the client reconnects. */
async function reconnectDuringWrite(client: RawClient, count = 1): Promise<void> {
  const socket = await findSocket(client)
  const ping = () => {
    for (let i = 0; i < count; i++) client.ping().catch(() => {})
  }
  client.once('connect', ping)
  ping()
  socket.destroy(new Error('the connection was reset'))
  await until(() => client.socketEpoch === 2)
}

/** Resolves to the result or error of a request for a busy lock. A request for a free one follows, so that a shifted reply is a grant. */
async function tryBusyLock(client: RawClient, connection: RawClient, holder: Locksmith, free: string): Promise<unknown> {
  const locksmith = open(client)
  await locksmith.using(free, () => {})
  await holder.acquire('busy')
  await reconnectDuringWrite(connection)

  const outcome = locksmith.tryAcquire('busy').catch((error) => error)
  await new Promise(setImmediate)
  await locksmith.tryAcquire(free).catch(() => null)
  return outcome
}

test('a busy lock is not granted by the reply to another request', async () => {
  const client = await connect('redis-5')
  expect(await tryBusyLock(client, client, open(await connect('redis-6')), 'free')).toBeNull()
  expect(warnings).toEqual([])
})

test('nor is it with an adapter that shares the connection', async () => {
  const client = await connect('redis-5')
  const outcome = await tryBusyLock(createCustomAdapter(client), client, open(await connect('redis-6')), 'free')
  expect(outcome).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(warnings).toEqual([FOREIGN_REPLY_WARNING])
})

test('on a Cluster, a busy lock is not granted by the reply to another request', async () => {
  const [subject, other] = await Promise.all(
    ['redis 5', 'redis 6'].map((name) => getLibrary(CLUSTER_LIBRARIES, name).connect(cluster.seeds)),
  )
  for (const client of [subject, other]) onTestFinished(client!.dispose)
  const owner = await cluster.getOwner('busy')
  let index = 0
  while ((await cluster.getOwner(`free ${index}`)) !== owner) index += 1
  const node = (subject!.raw as RawClient).masters.find(({ port }: { port: number }) => port === owner.port)
  const outcome = await tryBusyLock(subject!.raw, node.client, open(other!.raw), `free ${index}`)
  expect(outcome).toBeOneOf([null, expect.objectContaining({ code: 'LOCK_UNAVAILABLE' })])
})

test('with Sentinel, a busy lock is not granted by the reply to another request', async () => {
  const [subject, other] = await Promise.all(
    ['redis 5', 'redis 6'].map((name) => getLibrary(SENTINEL_LIBRARIES, name).connect(replicas.set)),
  )
  for (const client of [subject, other]) onTestFinished(client!.dispose)
  const primary = await (subject!.raw as RawClient)._execute(false, async (client: RawClient) => client)
  const outcome = await tryBusyLock(subject!.raw, primary, open(other!.raw), 'free')
  expect(outcome).toBeOneOf([null, expect.objectContaining({ code: 'LOCK_UNAVAILABLE' })])
})

test.for(['ping', 'close', 'quit'])('a fenced write does not receive a reply of the next connection, followed by %s()', async (method) => {
  const client = await connect('redis-5', { disableClientInfo: true, name: 'app' })
  await fence(100, client).set('stock', 'new')
  const socket = await findSocket(client)
  client.once('connect', () => {
    client.eval("return {1, 'OK'}").catch(() => {})
    client[method]().catch(() => {})
  })

  // This command receives the reply to the handshake's CLIENT SETNAME, so the write receives that to the application's script.
  client.ping().catch(() => {})
  const writing = fence(1, client).set('stock', 'stale')
  process.nextTick(() => socket.destroy(new Error('the connection was reset')))
  await expect(writing).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await redis.command('GET', 'stock')).toBe('new')
})

test('with version 6, a fenced write that meets the loss of the connection succeeds on the next one', async () => {
  const client = await connect('redis-6')
  await fence(1, client).set('price', 'old')
  const socket = await findSocket(client)

  const writing = fence(2, client).set('price', 'new')
  process.nextTick(() => socket.destroy(new Error('the connection was reset')))
  expect([await writing, client.socketEpoch]).toEqual([true, 2])
})

test('with version 6, the same loss of the connection shifts no reply', async () => {
  const client = await connect('redis-6')
  expect(await tryBusyLock(client, client, open(await connect('redis-6')), 'free')).toBeNull()
})

test('a correct client gets no further command, also after a reconnect', async () => {
  const client = await connect('redis-5')
  const locksmith = open(createCustomAdapter(client))
  await locksmith.using('sound', () => {})
  await reconnect(client)
  const { calls } = await redis.countCommands(() => locksmith.using('sound', () => {}))
  expect([calls.eval, warnings]).toEqual([undefined, []])
})

test('a fenced write that is queued behind large writes when the connection is lost is completed on the next one', async () => {
  const client = await connect('redis-5')
  await fence(1, client).set('queued', 'old')
  const socket = await findSocket(client)

  // The client stops writing while its socket is congested, and keeps the remaining commands for the next connection.
  socket.cork()
  client.set('large', 'x'.repeat(1_000_000)).catch(() => {})
  const writing = fence(2, client).set('queued', 'new')
  await until(() => socket.writableNeedDrain)
  socket.destroy(new Error('the connection was reset'))
  expect([await writing, await redis.command('GET', 'queued')]).toEqual([true, 'new'])
})

test('with version 6.3, a subscriber that throws does not get a busy lock granted', async () => {
  await open(await connect('redis-6')).acquire('payout')
  const proxy = await startProxy(redis)
  const client = await connect('redis-6', { socket: { host: proxy.host, port: proxy.port }, RESP: 3 })
  await client.subscribe('events', (text: string) => JSON.parse(text))
  const locksmith = open(createCustomAdapter(client))
  await locksmith.using('start', () => {})

  // The client discards the rest of the packet after the message, which is the reply to the request for the busy lock.
  const socket = await findSocket(client)
  socket.pause()
  await redis.command('PUBLISH', 'events', 'not JSON')
  await until(() => socket.readableLength > 0)
  const messageBytes = socket.readableLength
  const busy = locksmith.tryAcquire('payout').catch(() => null)
  await until(() => socket.readableLength > messageBytes)
  socket.read()
  socket.resume()

  locksmith.tryAcquire('report').catch(() => {})
  expect(await busy).toBeNull()
  expect(warnings).toEqual([FOREIGN_REPLY_WARNING])
})

test('with version 4, a connection that is cut at any byte of a reply gets no busy lock granted', async () => {
  // Its parser continues the old reply on the next connection, and may then throw from its socket's listener.
  process.setUncaughtExceptionCaptureCallback(() => {})
  onTestFinished(() => process.setUncaughtExceptionCaptureCallback(null))
  await open(await connect('redis-6')).acquire('taken')

  const tryAfterCut = async (cutAt: number): Promise<unknown> => {
    const proxy = await RedisReplyProxy.start(redis)
    const client = await connectNodeRedis('redis-4', { socket: { host: '127.0.0.1', port: proxy.port }, disableClientInfo: true })
    onTestFinished(() => client.disconnect())
    const locksmith = open(createCustomAdapter(client))
    await locksmith.using(`start ${cutAt}`, () => {})

    const reconnected = new Promise((resolve) => client.once('ready', resolve))
    void proxy.once(({ command }) => command[0] === 'ECHO', { cutAt })
    client.echo('x'.repeat(80)).catch(() => {})
    await reconnected
    const outcome = locksmith.tryAcquire('taken').catch(() => null)
    for (let i = 0; i < 4; i++) {
      await new Promise(setImmediate)
      locksmith.tryAcquire(`free ${cutAt} ${i}`).catch(() => {})
    }
    return outcome
  }
  const positions = Array.from({ length: 86 }, (_, i) => i + 1)
  const outcomes = await Promise.all(positions.map(tryAfterCut))
  expect(positions.filter((_, i) => outcomes[i] !== null)).toEqual([])
  expect(warnings).toContainEqual(FOREIGN_REPLY_WARNING)
})

describe('with a user who may call EVALSHA, but not EVAL', () => {
  async function connectWithoutEval(module: string): Promise<RawClient> {
    await redis.command('ACL', 'SETUSER', 'no-eval', 'reset', 'on', '>secret', '~*', '&*', '+@all', '-select')
    onTestFinished(async () => void (await redis.command('ACL', 'DELUSER', 'no-eval')))
    // Redis 7.0 rejects CLIENT SETINFO. If AUTH received that reply, the client would connect again, which ends the shift.
    const client = await connect(module, { username: 'no-eval', password: 'secret', disableClientInfo: true })
    await open(client).using('cache the scripts', (lock) => fence(lock, client).set('cached', 'yes'))
    await redis.command('ACL', 'SETUSER', 'no-eval', '-eval')
    return client
  }

  test.for(['redis-5', 'redis-6'])('%s: locks and fenced writes work after a reconnect', async (module) => {
    const client = await connectWithoutEval(module)
    const locksmith = open(client)
    await locksmith.using('restricted', () => {})

    await reconnect(client)
    const lock = await locksmith.acquire('restricted', { waitMs: 10_000 })
    await reconnect(client)
    expect(await fence(lock, client).set('restricted stock', module)).toBe(true)
    expect(await lock.release()).toEqual({ released: true })
  })

  test('a shifted reply is rejected, even if the check seems to have been denied', async () => {
    const client = await connectWithoutEval('redis-5')
    await fence(100, client).set('guarded stock', 'new')
    await reconnectDuringWrite(client, 2)

    // The stale write receives the reply to the valid one, and its check receives the denial of that write's check.
    const stale = fence(1, client).set('guarded stock', 'stale')
    const valid = fence(100, client).set('other stock', 'new')
    const outcomes = Promise.allSettled([stale, valid])
    await until(async () => (await redis.command('GET', 'other stock')) === 'new')
    const traffic = setInterval(() => client.ping().catch(() => {}), 5)
    onTestFinished(() => clearInterval(traffic))
    const [outcome] = await outcomes
    expect(outcome).toMatchObject({
      reason: { code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('the replies to other commands') },
    })
  })
})
