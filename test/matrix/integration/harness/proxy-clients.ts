import { connect } from 'node:net'
import { onTestFinished } from 'vitest'
import { BareRedis } from '../../../../scripts/bare-redis.mjs'
import { encodeCommand, type Reply, RespParser } from '../../../../scripts/resp.mjs'
import { type RedisProxy, startProxy } from '../../../support/servers/proxy.js'
import type { TestRedis } from '../../../support/servers/redis.js'

/** Of the protocol. */
export const VERSIONS = [2, 3]

export async function connectTo(proxy: RedisProxy, version = 2): Promise<BareRedis> {
  const client = await BareRedis.connect({ port: proxy.port })
  onTestFinished(() => client.close())
  if (version === 3) await client.command('HELLO', 3)
  return client
}

/** A proxy before a server, and a client of it. */
export const startBoth = async (redis: TestRedis, version?: number) => {
  const proxy = await startProxy(redis)
  return { proxy, client: await connectTo(proxy, version) }
}

/** For commands that have more than one answer. */
export async function rawClient(proxy: RedisProxy) {
  const socket = connect(proxy.port, proxy.host)
  onTestFinished(() => void socket.destroy())
  const frames: Reply[] = []
  const parser = new RespParser()
  socket.on('data', (chunk) => parser.push(chunk, (value) => frames.push(value)))
  socket.on('error', () => {})
  const closed = new Promise((resolve) => socket.once('close', resolve))
  return { frames, send: (...args: (string | number)[]) => void socket.write(encodeCommand(args)), closed }
}

/** Whether the promise has settled by now, or will without anything else happening. */
export const settled = async (redis: TestRedis, promise: Promise<unknown>) => {
  let done = false
  promise.then(
    () => (done = true),
    () => (done = true),
  )
  // Long enough for anything that is on its way on this machine: the server itself is asked ten times meanwhile.
  for (let i = 0; i < 10; i++) await redis.command('PING')
  return done
}
