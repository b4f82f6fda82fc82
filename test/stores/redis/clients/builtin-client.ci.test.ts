import { join } from 'node:path'
import { afterEach, expect, inject, test } from 'vitest'
import { freePort, type RedisServer, type StartOptions, startRedis } from '../../../../scripts/servers/redis-server.mjs'
import { BuiltinClient } from '../../../../src/store/redis/clients/builtin/client.js'
import type { ClientError, RedisClient } from '../../../../src/store/redis/clients/client.js'
import type { NodeRedisOptions } from '../../../../src/store/redis/clients/node-redis/library.js'
import { inspectDeep } from '../../../support/clients/libraries.js'
import { useRedis } from '../../../support/servers/redis.js'
import { expectWithin } from '../../../support/util/expect-within.js'
import { activeResources, expectNoMoreResources } from '../../../support/util/leaks.js'
import { until } from '../../../support/util/until.js'

/** Behavior specific to the built-in client, beyond the contract that all client adapters share. */

const PASSWORD = 'p@ss/w:rd'

const redis = useRedis()
const clients: RedisClient[] = []
const servers: RedisServer[] = []

afterEach(async () => {
  await Promise.all(clients.splice(0).map((client) => client.close()))
  await Promise.all(servers.splice(0).map((server) => server.stop()))
})

interface ConnectionEvents {
  readonly ups: number
  readonly downs: ClientError[]
}

function createClient(options: NodeRedisOptions = {}, port = redis.port): { client: RedisClient; events: ConnectionEvents } {
  const client = new BuiltinClient({
    options: { ...options, socket: { host: '127.0.0.1', port, ...options.socket } },
    label: `127.0.0.1:${port}`,
  })
  clients.push(client)
  return { client, events: recordEvents(client) }
}

function recordEvents(client: RedisClient): ConnectionEvents {
  const events = { ups: 0, downs: [] as ClientError[] }
  client.watch({ up: () => events.ups++, down: (error) => events.downs.push(error as ClientError) })
  return events
}

async function startServer(options: StartOptions): Promise<RedisServer> {
  const redisProgram = inject('redisProgram')
  const server = await startRedis({ ...options, redis: redisProgram.path === null ? undefined : redisProgram })
  servers.push(server)
  return server
}

const waitUntilUp = (client: RedisClient): Promise<unknown> => until(() => client.isUp, { description: 'the client is up' })

const createListener = () => {
  const received: string[] = []
  return { received, message: (payload: string) => void received.push(payload), restored: () => void received.push('restored') }
}

test('connects lazily, on first use', async () => {
  const { client } = createClient()
  await client.close()
  for (const use of [
    (client: RedisClient) => client.connect(),
    (client: RedisClient) => client.command(['PING']).catch((error: ClientError) => expect(error.message).toContain('not connected yet')),
    (client: RedisClient) => client.subscribe('c', createListener()),
  ]) {
    const { client, events } = createClient()
    expect(await redis.clientList()).toEqual([])
    use(client)
    await until(() => events.ups === 1)
    expect(await client.command(['PING'])).toBe('PONG')
    expect(await redis.clientList()).toHaveLength(1)
    await client.close()
    await until(async () => (await redis.clientList()).length === 0)
  }
})

test('uses one connection for commands and Pub/Sub with RESP3, and two with RESP2', async () => {
  for (const [RESP, connections] of [
    [undefined, 1],
    [3, 1],
    [2, 2],
  ] as const) {
    const { client } = createClient({ RESP })
    await client.subscribe('c', createListener())
    await client.subscribe('d', createListener())
    expect(await client.command(['PING'])).toBe('PONG')
    expect(await redis.clientList()).toHaveLength(connections)
    await client.close()
    await until(async () => (await redis.clientList()).length === 0)
  }
})

test('falls back to RESP2 when the server lacks HELLO, and keeps the password out of errors', async () => {
  const server = await startServer({ password: PASSWORD, args: ['--rename-command', 'HELLO', ''] })
  const { client, events } = createClient({ password: PASSWORD }, server.port)
  const listener = createListener()
  await client.subscribe('c', listener)
  expect(await client.command(['PING'])).toBe('PONG')
  expect(await server.command('PUBLISH', 'c', 'x')).toBe(1)
  await until(() => listener.received.length === 1)
  expect(events).toEqual({ ups: 1, downs: [] })

  await server.command('CLIENT', 'KILL', 'TYPE', 'normal', 'SKIPME', 'yes')
  await server.command('CLIENT', 'KILL', 'TYPE', 'pubsub')
  await until(() => events.ups === 2)
  await until(() => listener.received.at(-1) === 'restored')
  expect(inspectDeep(events.downs)).not.toContain(PASSWORD)
})

test('reports an unreachable server with address and cause, and connects once it starts', async () => {
  const port = await freePort()
  const { client, events } = createClient({}, port)
  await expect(client.subscribe('c', createListener())).rejects.toMatchObject({
    code: 'CONNECTION',
    message: expect.stringMatching(new RegExp(`127\\.0\\.0\\.1:${port}.*ECONNREFUSED|ECONNREFUSED.*127\\.0\\.0\\.1:${port}`)),
  })
  await until(() => events.downs.length >= 3)
  const error = await client.command(['PING']).catch((reason: ClientError) => reason)
  expect(error).toMatchObject({ code: 'CONNECTION', message: expect.stringContaining('ECONNREFUSED') })
  await startServer({ port })
  await waitUntilUp(client)
  expect(await client.command(['PING'])).toBe('PONG')
})

test('rejects a wrong or missing password and accepts the correct one', async () => {
  const server = await startServer({ password: PASSWORD })
  for (const [options, replyCode] of [
    [{ password: 'wr0ng-secret' }, 'WRONGPASS'],
    [{}, 'NOAUTH'],
    [{ password: 'wr0ng-secret', RESP: 2 }, 'WRONGPASS'],
    [{ username: 'nobody', password: 'wr0ng-secret' }, 'WRONGPASS'],
  ] as const) {
    const { client, events } = createClient(options, server.port)
    client.connect()
    await until(() => events.downs.length > 0)
    expect(events.downs[0]).toMatchObject({ name: 'ClientError', code: 'REPLY', replyCode })
    await expect(client.command(['PING'])).rejects.toMatchObject({ code: 'REPLY', replyCode })
    expect(inspectDeep(events.downs)).not.toContain('wr0ng-secret')
    // No retry every few milliseconds: each attempt adds a line to the server's log.
    expect(events.downs).toHaveLength(1)
    await client.close()
  }
  const { client } = createClient({ password: PASSWORD }, server.port)
  await client.subscribe('c', createListener())
  expect(await client.command(['PING'])).toBe('PONG')
})

test('rejects a command that the ACL denies and keeps the connection open', async () => {
  await redis.command('ACL', 'SETUSER', 'narrow', 'reset', 'on', `>${PASSWORD}`, '+ping', '+client', '+subscribe', '~*', '&allowed')
  for (const RESP of [2, 3]) {
    const { client, events } = createClient({ username: 'narrow', password: PASSWORD, RESP })
    client.connect()
    await waitUntilUp(client)
    await expect(client.command(['GET', 'x'])).rejects.toMatchObject({ code: 'REPLY', replyCode: 'NOPERM' })
    await expect(client.subscribe('forbidden', createListener())).rejects.toMatchObject({ code: 'REPLY', replyCode: 'NOPERM' })
    await client.subscribe('allowed', createListener())
    expect(await client.command(['PING'])).toBe('PONG')
    expect(events).toEqual({ ups: 1, downs: [] })
  }
})

test('connects over a Unix socket', async () => {
  const path = join(redis.server.dir, 'redis.sock')
  await redis.server.restart({ args: ['--unixsocket', path] })
  const client = new BuiltinClient({ options: { socket: { path } }, label: path })
  clients.push(client)
  await client.subscribe('c', createListener())
  expect(await client.command(['PING'])).toBe('PONG')
})

test('reconnects only on demand with reconnectStrategy: false', async () => {
  const { client, events } = createClient({ socket: { reconnectStrategy: false } })
  client.connect()
  await waitUntilUp(client)
  await redis.killClients()
  await until(() => events.downs.length === 1)
  await new Promise((resolve) => setTimeout(resolve, 50))
  expect(events.ups).toBe(1)
  await expect(client.command(['PING'])).rejects.toMatchObject({ code: 'CONNECTION' })
  await waitUntilUp(client)
  expect(await client.command(['PING'])).toBe('PONG')
})

test('takes the delay from reconnectStrategy, and stops retrying when it returns false or an Error', async () => {
  const port = await freePort()
  for (const stopValue of [false, new Error('enough')] as const) {
    const retryCounts: number[] = []
    const reconnectStrategy = (retries: number, cause: Error) => {
      expect(cause.message).toContain('ECONNREFUSED')
      retryCounts.push(retries)
      return retries < 3 ? 5 : stopValue
    }
    const { client, events } = createClient({ socket: { reconnectStrategy } }, port)
    client.connect()
    await until(() => retryCounts.length === 3)
    await new Promise((resolve) => setTimeout(resolve, 50))
    expect(retryCounts).toEqual([1, 2, 3])
    expect(events.downs).toHaveLength(3)
  }
})

test('times out after connectTimeout when the server accepts but never replies', async () => {
  const server = await startServer({})
  await server.pause()
  const { client, events } = createClient({ socket: { connectTimeout: 100 } }, server.port)
  // The default is 5 s.
  await expectWithin(4_000, () =>
    expect(client.subscribe('c', createListener())).rejects.toMatchObject({
      code: 'CONNECTION',
      message: `127.0.0.1:${server.port}: connection timed out after 100 ms`,
    }),
  )
  server.resume()
  await waitUntilUp(client)
  expect(events.downs.length).toBeGreaterThan(0)
})

test('reconnect() drops an unresponsive connection', async () => {
  const server = await startServer({})
  const { client, events } = createClient({}, server.port)
  const listener = createListener()
  await client.subscribe('c', listener)
  await server.pause()
  const inFlight = client.command(['PING']).catch((error: ClientError) => error)
  client.reconnect()
  expect(await inFlight).toMatchObject({ code: 'CONNECTION' })
  expect(client.isUp).toBe(false)
  expect(events.downs[0]?.message).toContain('no response')
  server.resume()
  await waitUntilUp(client)
  await until(() => listener.received.includes('restored'))
})

test('rejects all in-flight commands when the server dies, and recovers after a restart', async () => {
  const server = await startServer({})
  const { client, events } = createClient({}, server.port)
  const listener = createListener()
  await client.subscribe('c', listener)
  await server.pause()
  const results = Array.from({ length: 1_000 }, () => client.command(['PING']).catch((error: ClientError) => error.code))
  // Kill the server while it is paused: restart() would resume it first, and it would reply.
  await server.kill()
  await server.restart()
  expect(new Set(await Promise.all(results))).toEqual(new Set(['CONNECTION']))
  await waitUntilUp(client)
  await until(() => listener.received.includes('restored'))
  expect(await server.command('PUBLISH', 'c', 'x')).toBe(1)
  await until(() => listener.received.includes('x'))
  expect(events.ups).toBe(2)
})

test('close() leaks no resources in any connection state', async () => {
  const { client: warm } = createClient()
  await warm.subscribe('c', createListener())
  await warm.close()
  const before = activeResources()
  const port = await freePort()
  for (const delayMs of [0, 0.2, 0.5, 1, 2, 5, 10]) {
    for (const [created, RESP] of [
      [createClient({}, redis.port), 3],
      [createClient({ RESP: 2 }, redis.port), 2],
      [createClient({}, port), 3],
    ] as const) {
      const { client, events } = created
      client.keepProcessAlive(true)
      const subscribed = client.subscribe('c', createListener()).catch((error: ClientError) => error.code)
      await new Promise((resolve) => (delayMs === 0 ? resolve(null) : setTimeout(resolve, delayMs)))
      await client.close()
      expect(['CLOSED', 'CONNECTION', expect.any(Function)], `RESP ${RESP}`).toContainEqual(await subscribed)
      const downs = events.downs.length
      await new Promise((resolve) => setTimeout(resolve, 5))
      expect(events.downs).toHaveLength(downs)
      expect(client.isUp).toBe(false)
    }
  }
  await until(async () => (await redis.clientList()).length === 0, { description: 'all connections are closed' })
  await expectNoMoreResources(before)
})
