import { createRequire } from 'node:module'
import { afterEach, beforeAll, describe, expect, inject, test } from 'vitest'
import { type RedisServer, startRedis } from '../../../../scripts/servers/redis-server.mjs'
import type { ClientError, RedisClient } from '../../../../src/store/redis/clients/client.js'
import { toRedisClient } from '../../../../src/store/redis/clients/detect.js'
import type { RawClient } from '../../../support/clients/libraries.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'
import { eventually, until } from '../../../support/util/until.js'

/** Valkey GLIDE specifics: it emits no connection events, logs to the console, and only supports subscriptions given at construction. */

const redis = useRedis()
const spawnWorker = useWorkers()
const { GlideClient, Logger } = createRequire(import.meta.url)('@valkey/valkey-glide')
const cleanups: (() => unknown)[] = []
const secret = 'hunter2-is-a-secret'

beforeAll(() => Logger.setLoggerConfig('off'))

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
})

async function connectGlide(options: object = {}): Promise<{ raw: RawClient; client: RedisClient; received: string[] }> {
  const connectionBackoff = { numberOfRetries: 3, factor: 20, exponentBase: 2 }
  const addresses = [{ host: '127.0.0.1', port: redis.port }]
  // GLIDE's default of 250 ms can be too short on a busy machine.
  const raw = await GlideClient.createClient({ addresses, connectionBackoff, requestTimeout: 2_000, ...options })
  const client = toRedisClient(raw)
  cleanups.push(
    () => raw.close(),
    () => client.close(),
  )
  client.connect()
  await until(() => client.isUp)
  await client.command(['PING'])
  const received: string[] = []
  client.watch({ up: () => received.push('up'), down: (error) => received.push(`down ${(error as ClientError).code}`) })
  return { raw, client, received }
}

const createRecorder = () => {
  const received: string[] = []
  return { received, message: (payload: string) => void received.push(payload), restored: () => void received.push('restored') }
}

const noopListener = { message: () => {}, restored: () => {} }

describe('subscriptions', () => {
  test("are independent of the caller's own subscriptions and callback", async () => {
    const callerMessages: string[] = []
    const callback = ({ message }: { message: unknown }): void => void callerMessages.push(String(message))
    const { client } = await connectGlide({ pubsubSubscriptions: { channelsAndPatterns: { 0: new Set(['theirs']) }, callback } })
    const listener = createRecorder()
    await client.subscribe('ours', listener)
    await redis.command('PUBLISH', 'theirs', '1')
    await redis.command('PUBLISH', 'ours', '2')
    await until(() => callerMessages.length > 0 && listener.received.length > 0)
    expect([callerMessages, listener.received]).toEqual([['1'], ['2']])
  })

  test('do not crash the process on a message that is not valid UTF-8', async () => {
    const { client } = await connectGlide()
    const listener = createRecorder()
    await client.subscribe('c', listener)
    await redis.command('PUBLISH', 'c', Buffer.from([0xff, 0xfe]))
    await redis.command('PUBLISH', 'c', 'text')
    await until(() => listener.received.length === 2)
    expect(listener.received[1]).toBe('text')
  })

  test('reject immediately for a user without permission for the channel', async () => {
    await redis.command('ACL', 'SETUSER', 'deaf', 'on', `>${secret}`, '~*', '+@all', 'resetchannels')
    const { client } = await connectGlide({ credentials: { username: 'deaf', password: secret } })
    const error = await client.subscribe('c', noopListener).catch((error: ClientError) => error)
    expect(error).toMatchObject({ code: 'REPLY', replyCode: 'NOPERM' })
  })

  test('leak no connection when the client is closed while subscribing', async () => {
    const connections = await Promise.all(Array.from({ length: 12 }, () => connectGlide()))
    for (const [ticks, { client }] of connections.entries()) {
      const subscribing = client.subscribe('c', noopListener).catch((error: ClientError) => error)
      if (ticks < 6) for (let tick = 0; tick < ticks; tick++) await null
      else await new Promise((resolve) => setTimeout(resolve, ticks - 6))
      await client.close()
      await subscribing
    }
    await until(async () => (await redis.command('PUBSUB', 'CHANNELS')).length === 0)
    await until(async () => (await redis.clientList()).length === connections.length)
  })

  test('cannot be opened for a wrapper that hides the class, which is therefore refused', async () => {
    const { raw } = await connectGlide()
    const wrapped = { customCommand: raw.customCommand.bind(raw), close: () => {} }
    expect(() => toRedisClient(wrapped)).toThrow(
      expect.objectContaining({ code: 'LOCK_OPTION', message: expect.stringContaining('itself') }),
    )
  })
})

describe('without connection events', () => {
  let server: RedisServer

  async function connectToNewServer() {
    const redisProgram = inject('redisProgram')
    server = await startRedis({ redis: redisProgram.path === null ? undefined : redisProgram })
    cleanups.push(() => server.stop())
    return connectGlide({ addresses: [{ host: '127.0.0.1', port: server.port }] })
  }

  test('detects a lost connection through a command, and the reconnection without one', async () => {
    const { client, received } = await connectToNewServer()
    await server.kill()
    await expect(client.command(['SET', 'late', '1'])).rejects.toMatchObject({ code: 'CONNECTION' })
    await until(() => received.length > 1)
    expect(new Set(received)).toEqual(new Set(['down CONNECTION']))
    await expect(client.command(['SET', 'late', '1'])).rejects.toMatchObject({ code: 'CONNECTION' })
    await server.restart()
    await until(() => client.isUp)
    expect(received.at(-1)).toBe('up')
    await eventually(async () => expect(await client.command(['GET', 'late'])).toBe(null))
  })

  test('reports CLOSED after its owner closes the client', async () => {
    const { raw, client, received } = await connectToNewServer()
    const blocked = client.command(['BLPOP', 'list', '0'])
    blocked.catch(() => {})
    raw.close()
    await expect(blocked).rejects.toMatchObject({ code: 'CLOSED', message: 'the client was closed by the application' })
    expect(new Set(received.splice(0))).toEqual(new Set(['down CLOSED']))
    expect(client.isUp).toBe(false)
    client.connect()
    expect(received).toEqual(['down CLOSED'])
    await expect(client.command(['PING'])).rejects.toMatchObject({ code: 'CLOSED' })
  })
})

test('reports the same server error codes as the other adapters', async () => {
  const { client } = await connectGlide()
  for (const code of ['NOPERM', 'LOADING', 'READONLY', 'MOVED', 'CLUSTERDOWN', 'TRYAGAIN', 'MASTERDOWN', 'NOAUTH', 'OOM', 'BUSY', 'ERR']) {
    const error = await client.command(['EVAL', `return redis.error_reply('${code} the text')`, '0']).catch((error: ClientError) => error)
    expect(error).toMatchObject({ code: 'REPLY', replyCode: code, message: expect.stringMatching(/the text$/) })
  }
})

test('returns flat replies like the other adapters, and tolerates invalid UTF-8', async () => {
  const { client } = await connectGlide()
  await redis.command('SET', Buffer.from([0x6b, 0xff]), 'x')
  expect(await client.command(['CONFIG', 'GET', 'maxmemory'])).toEqual(['maxmemory', '0'])
  expect(await client.command(['SCAN', '0', 'COUNT', '1000'])).toEqual(['0', [expect.stringMatching(/^k/)]])
})

test.each([0, 20])('locking prints nothing, and the process exits after the owner closes the client: delay of %i ms', async (delayMs) => {
  const proxy = await TcpProxy.start(redis.port)
  proxy.delay(delayMs)
  const worker = spawnWorker('glide.cjs', {}, { env: { PORT: String(proxy.port) } })
  expect(await worker.exited).toEqual({ code: 0, signal: null })
  expect(worker.output).toBe('')
})
