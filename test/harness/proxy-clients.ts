import { connect } from 'node:net'
import { onTestFinished } from 'vitest'
import { BareRedis } from '../../scripts/servers/bare-redis.mjs'
import { encodeCommand, type Reply, RespParser } from '../../scripts/servers/resp.mjs'
import { type RedisProxy, startProxy } from '../support/servers/proxy.js'
import type { TestRedis } from '../support/servers/redis.js'

/** The RESP versions. */
export const RESP_VERSIONS = [2, 3]

export async function connectTo(proxy: RedisProxy, version = 2): Promise<BareRedis> {
  const client = await BareRedis.connect({ port: proxy.port })
  onTestFinished(() => client.close())
  if (version === 3) await client.command('HELLO', 3)
  return client
}

/** Starts a proxy in front of the server, and connects a client to the proxy. */
export const startProxyWithClient = async (redis: TestRedis, version?: number) => {
  const proxy = await startProxy(redis)
  return { proxy, client: await connectTo(proxy, version) }
}

/** A raw socket client, for commands that have more than one reply. */
export async function connectRawClient(proxy: RedisProxy) {
  const socket = connect(proxy.port, proxy.host)
  onTestFinished(() => void socket.destroy())
  const frames: Reply[] = []
  const parser = new RespParser()
  socket.on('data', (chunk) => parser.push(chunk, (value) => frames.push(value)))
  socket.on('error', () => {})
  const closed = new Promise((resolve) => socket.once('close', resolve))
  return { frames, send: (...args: (string | number)[]) => void socket.write(encodeCommand(args)), closed }
}

/** Whether the promise has settled, or settles without any further action. */
export const hasSettled = async (redis: TestRedis, promise: Promise<unknown>) => {
  let isSettled = false
  promise.then(
    () => (isSettled = true),
    () => (isSettled = true),
  )
  // Ten round trips to the server are enough for any local data in flight to arrive.
  for (let i = 0; i < 10; i++) await redis.command('PING')
  return isSettled
}
