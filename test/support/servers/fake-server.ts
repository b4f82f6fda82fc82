import { createServer, type Socket } from 'node:net'
import { RespParser } from '../../../scripts/servers/resp.mjs'

/** Returns the reply to a command: either a value to encode, or {@link RawReply} to send unchanged. */
export type FakeReply = (command: string, args: readonly string[]) => unknown

export class RawReply {
  constructor(readonly text: string) {}
}

/** Starts a fake Redis server that handles the handshake, subscriptions and INFO. The test replies to all other commands. */
export async function startFakeServer(reply: FakeReply): Promise<{ port: number; close(): void }> {
  const sockets = new Set<Socket>()
  const server = createServer((socket) => {
    sockets.add(socket)
    socket.on('error', () => {})
    socket.on('close', () => sockets.delete(socket))
    const parser = new RespParser()
    socket.on('data', (chunk) =>
      parser.push(chunk, ([command, ...args]: string[]) => socket.write(replyTo(command as string, args, reply))),
    )
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const close = () => {
    server.close()
    for (const socket of sockets) socket.destroy()
  }
  return { port: (server.address() as { port: number }).port, close }
}

function replyTo(command: string, args: readonly string[], reply: FakeReply): string {
  if (command === 'HELLO') return encode(new Map([['server', 'redis']]))
  if (command === 'CLIENT') return encode('OK')
  if (command === 'INFO') return encode('role:master\r\nredis_mode:standalone\r\nmaxmemory:0\r\n')
  if (command === 'SUBSCRIBE') return args.map((channel) => `>3\r\n${encode('subscribe')}${encode(channel)}:1\r\n`).join('')
  if (command === 'UNSUBSCRIBE') return args.map((channel) => `>3\r\n${encode('unsubscribe')}${encode(channel)}:0\r\n`).join('')
  return encode(reply(command, args))
}

/** Encodes a value as RESP3. */
function encode(value: unknown): string {
  if (value instanceof RawReply) return value.text
  if (value === null || value === undefined) return '_\r\n'
  if (typeof value === 'boolean') return `#${value ? 't' : 'f'}\r\n`
  if (typeof value === 'bigint') return `(${value}\r\n`
  if (typeof value === 'number')
    return Number.isSafeInteger(value) ? `:${value}\r\n` : `,${String(value).replace('Infinity', 'inf').toLowerCase()}\r\n`
  if (value instanceof Error) return `-${value.message.replace(/[\r\n]/g, ' ')}\r\n`
  if (Array.isArray(value)) return `*${value.length}\r\n${value.map(encode).join('')}`
  if (value instanceof Set) return `~${value.size}\r\n${[...value].map(encode).join('')}`
  if (typeof value === 'object') {
    const pairs = value instanceof Map ? [...value] : Object.entries(value)
    return `%${pairs.length}\r\n${pairs.flat().map(encode).join('')}`
  }
  return `$${Buffer.byteLength(String(value))}\r\n${value}\r\n`
}
