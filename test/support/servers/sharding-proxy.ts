/**
 * An imitation of a sharding proxy such as Envoy's Redis filter. Unlike twemproxy, it answers whatever it cannot route with an error, and
 * never closes a client's connection. All clients share its one connection to each server.
 *
 * It follows `command_splitter_impl.cc` of Envoy, `pkg/proxy/mapper.go` of Codis and `SentinelServerPool.cpp` of Predixy.
 */

import { createHash } from 'node:crypto'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { RespParser } from '../../../scripts/servers/resp.mjs'

const HOST = '127.0.0.1'
const SCRIPT_COMMANDS = new Set(['EVAL', 'EVALSHA'])
const KEYED_COMMANDS = new Set(['DEL', 'EXISTS', 'GET', 'HGET', 'HGETALL', 'HSET', 'INCR', 'PEXPIRE', 'PTTL', 'SET', 'TYPE'])
/** The position of a script's first key. The proxy takes the word there for a key, whatever the number of keys says. */
const SCRIPT_KEY_INDEX = 3

const SERVER_INFO = [
  'redis_version:7.2.4',
  'redis_mode:standalone',
  'role:master',
  'connected_slaves:0',
  'loading:0',
  'maxmemory:0',
  'maxmemory_policy:noeviction',
  'aof_enabled:1',
  'cluster_enabled:0',
  '',
].join('\r\n')

export interface ShardingProxyOptions {
  /** Answers `HELLO`, `INFO` and `CLIENT` as a single server does. Default: false, so that they are unknown commands. */
  readonly posesAsServer?: boolean
  /** Routes a script without keys like an empty key, as Codis and Predixy do. Default: false, so that it is refused, as by Envoy. */
  readonly forwardsKeylessScripts?: boolean
  /** Sends `SELECT` and `SCAN` to all servers, as Envoy 1.35 and later do. Default: false, so that they are unknown commands. */
  readonly broadcasts?: boolean
  /** Confirms `SELECT` without selecting anything, as some versions of Envoy before 1.35 do. Default: false. */
  readonly ignoresSelect?: boolean
}

export interface ShardingProxy {
  readonly port: number
  readonly url: string
  close(): Promise<void>
}

type EncodedReply = string | Buffer

export async function startShardingProxy(
  servers: readonly { readonly port: number }[],
  { posesAsServer = false, forwardsKeylessScripts = false, broadcasts = false, ignoresSelect = false }: ShardingProxyOptions = {},
): Promise<ShardingProxy> {
  const upstreams = servers.map(({ port }) => new Upstream(port))
  const getReply = (words: readonly string[], request: Buffer): EncodedReply | Promise<EncodedReply> => {
    if (ignoresSelect && words[0]?.toUpperCase() === 'SELECT') return '+OK\r\n'
    const serverReply = posesAsServer ? replyAsServer(words) : undefined
    const joinedReply = broadcasts ? broadcast(upstreams, words, request) : undefined
    return serverReply ?? joinedReply ?? route(upstreams, words, request, forwardsKeylessScripts)
  }

  const clients = new Set<Socket>()
  const listener = createServer({ noDelay: true }, (client) => {
    clients.add(client)
    client.on('error', () => {}).on('close', () => clients.delete(client))

    // The servers reply in any order, but a client needs the order of its requests.
    let lastWrite: Promise<unknown> = Promise.resolve()
    const requests = new RespParser()
    client.on('data', (chunk) =>
      requests.push(chunk, (words, _kind, request) => {
        const reply = getReply(words, request)
        lastWrite = lastWrite.then(async () => client.write(await reply))
      }),
    )
  })
  await new Promise<void>((resolve) => listener.listen(0, HOST, resolve))

  const { port } = listener.address() as AddressInfo
  const close = async () => {
    listener.close()
    for (const client of clients) client.destroy()
    for (const upstream of upstreams) upstream.close()
  }
  return { port, url: `redis://${HOST}:${port}`, close }
}

function route(
  upstreams: readonly Upstream[],
  words: readonly string[],
  request: Buffer,
  forwardsKeylessScripts: boolean,
): EncodedReply | Promise<EncodedReply> {
  const command = String(words[0]).toUpperCase()
  if (command === 'PING') return '+PONG\r\n'

  const isScript = SCRIPT_COMMANDS.has(command)
  if (!isScript && !KEYED_COMMANDS.has(command)) return `-ERR unknown command '${words[0]}', with args beginning with: \r\n`

  const key = words[isScript ? SCRIPT_KEY_INDEX : 1] ?? (forwardsKeylessScripts ? '' : undefined)
  if (key === undefined) return isScript ? `-wrong number of arguments for '${words[0]}' command\r\n` : '-invalid request\r\n'

  const hashTag = /\{(.+?)\}/s.exec(key)?.[1] ?? key
  const hash = createHash('sha1').update(hashTag).digest().readUInt16BE()
  return (upstreams[hash % upstreams.length] as Upstream).send(request)
}

/** Returns undefined for a command that goes to one server. A later connection to a server gets no `SELECT`. */
function broadcast(upstreams: readonly Upstream[], [command = '']: readonly string[], request: Buffer): Promise<EncodedReply> | undefined {
  const sendToAll = () => Promise.all(upstreams.map((upstream) => upstream.send(request)))
  switch (command.toUpperCase()) {
    case 'SELECT':
      return sendToAll().then(([reply = '']) => reply)
    case 'SCAN':
      // One array has the cursor and the keys of each server.
      return sendToAll().then((replies) => `*${2 * replies.length}\r\n${replies.map((reply) => `${reply}`.replace('*2\r\n', '')).join('')}`)
    default:
      return undefined
  }
}

/** Returns undefined for a command that is not part of a handshake. */
function replyAsServer([command = '', argument]: readonly string[]): string | undefined {
  switch (command.toUpperCase()) {
    case 'HELLO': {
      // RESP3 clients also accept the RESP2 replies that the servers give to all other commands.
      const protocol = argument === '3' ? 3 : 2
      const fields = { server: 'redis', version: '7.2.4', mode: 'standalone', role: 'master' }
      const pairs = Object.entries(fields).map((pair) => pair.map(encodeString).join(''))
      pairs.push(`${encodeString('proto')}:${protocol}\r\n`)
      const header = protocol === 3 ? `%${pairs.length}` : `*${2 * pairs.length}`
      return `${header}\r\n${pairs.join('')}`
    }
    case 'INFO':
      return encodeString(SERVER_INFO)
    case 'CLIENT':
      return '+OK\r\n'
    default:
      return undefined
  }
}

const encodeString = (text: string): string => `$${Buffer.byteLength(text)}\r\n${text}\r\n`

/** The proxy's connection to one server. The first request after a failure opens it again. */
class Upstream {
  private socket: Socket | undefined
  private readonly pending: ((reply: EncodedReply) => void)[] = []

  constructor(private readonly port: number) {}

  send(request: Buffer): Promise<EncodedReply> {
    this.socket ??= this.open()
    this.socket.write(request)
    return new Promise((resolve) => this.pending.push(resolve))
  }

  close(): void {
    this.socket?.destroy()
  }

  private open(): Socket {
    const socket = connect({ host: HOST, port: this.port, noDelay: true })
    const replies = new RespParser()
    let failure = '-no upstream host\r\n'
    socket.on('connect', () => (failure = '-upstream failure\r\n'))
    socket.on('data', (chunk) => replies.push(chunk, (_value, _kind, reply) => this.pending.shift()?.(reply)))
    // 'close' always follows an error.
    socket.on('error', () => {})
    socket.on('close', () => {
      this.socket = undefined
      for (const resolve of this.pending.splice(0)) resolve(failure)
    })
    return socket
  }
}
