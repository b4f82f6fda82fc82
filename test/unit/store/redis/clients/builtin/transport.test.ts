import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { afterEach, describe, expect, test } from 'vitest'
import packageJson from '../../../../../../package.json' with { type: 'json' }
import { RespParser } from '../../../../../../scripts/servers/resp.mjs'
import { RespTransport } from '../../../../../../src/store/redis/clients/builtin/transport.js'
import type { NodeRedisOptions } from '../../../../../../src/store/redis/clients/node-redis/library.js'
import { LIBRARY } from '../../../../../../src/version.js'
import { until } from '../../../../../support/util/until.js'

/** Tests the built-in transport against a mock server with scripted replies. */

const cleanups: (() => unknown)[] = []
afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close()
})

interface MockServer {
  readonly port: number
  readonly commands: string[][]
  readonly sockets: Socket[]
  write(text: string): void
}

/** @param getReply Returns the RESP reply to a command, or undefined to send no reply. */
async function listen(getReply: (command: string[]) => string | undefined = () => '+OK\r\n'): Promise<MockServer> {
  const [commands, sockets]: [string[][], Socket[]] = [[], []]
  const server = createServer((socket) => {
    const parser = new RespParser()
    sockets.push(socket.on('error', () => {}))
    socket.on('data', (chunk) =>
      parser.push(chunk, (command: string[]) => {
        commands.push(command)
        socket.write(getReply(command) ?? '')
      }),
    )
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  cleanups.push(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  return { port: (server.address() as AddressInfo).port, commands, sockets, write: (text) => sockets.at(-1)?.write(text) }
}

function createTransport(port: number, { socket, ...options }: NodeRedisOptions = {}, protocol = 3) {
  const events: unknown[] = []
  const transport = new RespTransport({ ...options, socket: { host: '127.0.0.1', port, ...socket } }, protocol, {
    onMessage: (...args) => events.push(args),
    onConnectionLost: (error) => events.push((error as Error).message),
    onChannelMoved: (channel) => events.push({ onChannelMoved: channel }),
  })
  cleanups.push(() => transport.destroy())
  return { transport, events }
}

async function open(getReply?: Parameters<typeof listen>[0], protocol?: number) {
  const peer = await listen((command) => (/^(?:HELLO|CLIENT)$/.test(command[0] as string) ? '+OK\r\n' : getReply?.(command)))
  const { transport, events } = createTransport(peer.port, {}, protocol)
  await transport.connect()
  return { ...peer, transport, events }
}

/** Returns the sockets that `action` opens. */
function captureSockets(action: () => void): Socket[] {
  const sockets: Socket[] = []
  const onSocket = (message: unknown) => void sockets.push((message as { socket: Socket }).socket)
  subscribe('net.client.socket', onSocket)
  action()
  unsubscribe('net.client.socket', onSocket)
  return sockets
}

describe('the handshake', () => {
  const [username, password, name] = ['ann', 's3cret', 'night']
  const setInfoCommands = [
    ['CLIENT', 'SETINFO', 'LIB-NAME', 'halocksmith'],
    ['CLIENT', 'SETINFO', 'LIB-VER', packageJson.version],
  ]

  test.each<[number, NodeRedisOptions, string[][]]>([
    [3, {}, [['HELLO', '3']]],
    [3, { password }, [['HELLO', '3', 'AUTH', 'default', password]]],
    [
      3,
      { username, password, name, database: 2 },
      [
        ['HELLO', '3', 'AUTH', username, password, 'SETNAME', name],
        ['SELECT', '2'],
        ['SELECT', '2147483647'],
      ],
    ],
    [2, { database: 0 }, []],
    [2, { password }, [['AUTH', password]]],
    [
      2,
      { username, password, name, database: 2 },
      [
        ['AUTH', username, password],
        ['CLIENT', 'SETNAME', name],
        ['SELECT', '2'],
        ['SELECT', '2147483647'],
      ],
    ],
  ])('in RESP%i with %o', async (protocol, options, steps) => {
    const peer = await listen((command) => (command.includes('2147483647') ? '-ERR DB index is out of range\r\n' : '+OK\r\n'))
    await createTransport(peer.port, options, protocol).transport.connect()
    expect(peer.commands).toEqual([...steps, ...setInfoCommands])
  })

  test('honors the node-redis options for the protocol, the client name and the queue length', async () => {
    const peer = await listen(([command]) => (command === 'PING' ? undefined : '+OK\r\n'))
    await createTransport(peer.port, { readonly: true, clientInfoTag: 'shop' }).transport.connect()
    const tagged = ['CLIENT', 'SETINFO', 'LIB-NAME', 'halocksmith(shop)']
    expect(peer.commands.splice(0)).toEqual([['HELLO', '3'], ['READONLY'], tagged, setInfoCommands[1]])
    const { transport } = createTransport(peer.port, { disableClientInfo: true, commandsQueueMaxLength: 2, keyPrefix: 'no effect' })
    await transport.connect()
    expect(peer.commands).toEqual([['HELLO', '3']])
    for (let i = 0; i < 2; i++) transport.send(['PING']).catch(() => {})
    await expect(transport.send(['PING'])).rejects.toThrow('The queue is full')
  })

  test('tolerates an error reply only to CLIENT SETINFO', async () => {
    const failOn = (word: string) => (command: string[]) => (command.includes(word) ? '-ERR no\r\n' : '+OK\r\n')
    await createTransport((await listen(failOn('SETINFO'))).port).transport.connect()
    for (const word of ['HELLO', 'SELECT']) {
      const { transport } = createTransport((await listen(failOn(word))).port, { database: 1 })
      await expect(transport.connect()).rejects.toMatchObject({ code: 'REPLY', message: 'ERR no' })
    }
  })

  test('reports the package name and version', () => {
    expect(LIBRARY).toEqual({ name: packageJson.name, version: packageJson.version })
  })
})

test('writes a lone command at once, and further commands of that event loop tick together', async () => {
  const peer = await listen(([, text]) => `+${text}\r\n`)
  const { transport } = createTransport(peer.port)
  let connected: Promise<void> | undefined
  const [socket] = captureSockets(() => {
    connected = transport.connect()
  }) as [Socket]
  await connected
  await new Promise(setImmediate)
  const written: unknown[] = []
  const write = socket.write.bind(socket) as (text: string) => boolean
  socket.write = (text: unknown) => written.push(text) > 0 && write(text as string)
  const lone = transport.send(['ECHO', 'lone'])
  expect(written.splice(0)).toHaveLength(1)
  const replies = [lone, transport.send(['ECHO', 'a']), Promise.resolve().then(() => transport.send(['ECHO', 'b']))]
  await new Promise((resolve) => process.nextTick(resolve))
  replies.push(transport.send(['ECHO', 'c']))
  await new Promise(setImmediate)
  expect(written).toHaveLength(2)
  expect(await Promise.all(replies)).toEqual(['lone', 'a', 'b', 'c'])
  transport.writeOnExit(['ECHO', 'd'])
  expect(written).toHaveLength(3)
})

describe.each([3, 2])('in RESP%i', (protocol) => {
  const frame = (...words: string[]): string =>
    `${protocol === 3 ? '>' : '*'}${words.length}\r\n${words.map((word) => `+${word}\r\n`).join('')}`

  test('resolves a subscription once the server has confirmed every channel', async () => {
    const peer = await open(undefined, protocol)
    let isSubscribed = false
    const done = peer.transport.subscribe(['a', 'b\ud800']).then(() => (isSubscribed = true))
    peer.write(frame('subscribe', 'a', '1') + frame('message', 'a', 'early'))
    await until(() => peer.events.length === 1)
    expect(isSubscribed).toBe(false)
    peer.write(frame('subscribe', 'b\ufffd', '2'))
    await done
    const unsubscribed = peer.transport.unsubscribe(['a'])
    peer.write(frame('unsubscribe', 'a', '1') + frame('smessage', 'c', 'x'))
    await unsubscribed
    await until(() => peer.events.length === 2)
    expect(peer.events).toEqual([
      ['a', 'early'],
      ['c', 'x'],
    ])
  })

  test('rejects a denied subscription, and matches the next reply to the next command', async () => {
    const peer = await open(([name]) => (name === 'subscribe' ? '-NOPERM no\r\n' : '+PONG\r\n'), protocol)
    const results = await Promise.allSettled([peer.transport.subscribe(['a', 'b']), peer.transport.send(['PING'])])
    expect(results).toMatchObject([{ reason: { replyCode: 'NOPERM' } }, { value: 'PONG' }])
  })

  test('reports subscriptions that a slot migration ends, regardless of pending requests', async () => {
    const peer = await open(undefined, protocol)
    const [subscribed, unsubscribed] = [peer.transport.subscribeSharded('b'), peer.transport.unsubscribeSharded('c')]
    peer.write(
      frame('sunsubscribe', 'a', '0') + frame('ssubscribe', 'b', '1') + frame('sunsubscribe', 'd', '0') + frame('sunsubscribe', 'c', '0'),
    )
    await Promise.all([subscribed, unsubscribed])
    expect(peer.events).toEqual([{ onChannelMoved: 'a' }, { onChannelMoved: 'd' }])
  })
})

test('keeps replies aligned when a slot migrates during an unsubscribe', async () => {
  const peer = await open(([name, key]) => (name === 'GET' ? `+of ${key}\r\n` : ''))
  const replies = [peer.transport.unsubscribeSharded('c'), peer.transport.send(['GET', 'a']), peer.transport.send(['GET', 'b'])]
  // The server's unsolicited unsubscribe, then its error reply to the client's SUNSUBSCRIBE.
  peer.write('>3\r\n+sunsubscribe\r\n+c\r\n:0\r\n-MOVED 1 127.0.0.1:1\r\n')
  expect((await Promise.all(replies)).slice(1)).toEqual(['of a', 'of b'])
  expect(peer.events).toEqual([])
})

describe('closes the connection and rejects pending and later commands', () => {
  test.each<[string, (peer: MockServer) => void, RegExp]>([
    ['when the server closes it', ({ sockets }) => sockets[0]?.end(), /closed unexpectedly/],
    ['when it is reset', ({ sockets }) => sockets[0]?.resetAndDestroy(), /ECONNRESET/],
    ['when the server sends data that is not RESP', ({ write }) => write('HTTP/1.1 400 Bad Request\r\n'), /not valid RESP/],
  ])('%s', async (_, end, reason) => {
    const peer = await open()
    const replies = Promise.allSettled([peer.transport.send(['GET', 's3cret']), peer.transport.subscribe(['c'])])
    await until(() => peer.commands.at(-1)?.[0] === 'subscribe')
    end(peer)
    await until(() => peer.events.length > 0)
    const reasons = (await replies).map((result) => ('reason' in result ? result.reason.message : result.value))
    expect(reasons.at(-1)).toMatch(reason)
    await expect(peer.transport.send(['GET', 's3cret'])).rejects.toThrow(reason)
    peer.transport.destroy()
    expect(peer.events).toEqual([expect.stringMatching(reason)])
    await until(() => peer.sockets[0]?.destroyed)
  })

  test('when there are more replies than requests', async () => {
    const peer = await open()
    peer.write('+OK\r\n')
    await until(() => peer.events.length > 0)
    expect(peer.events).toEqual(['the server sent an unexpected reply'])
  })

  test('when invalid data is in the same packet as the last handshake reply', async () => {
    const peer = await listen(([, , attribute]) => (attribute === 'LIB-VER' ? '+OK\r\nwhat?' : '+OK\r\n'))
    await expect(createTransport(peer.port).transport.connect()).rejects.toThrow('not valid RESP')
  })
})

describe('destroy() leaves no open socket', () => {
  test.each([{ tls: false }, { tls: true }])('%o', async (socket) => {
    for (const stage of ['created', 'connecting', 'accepted', 'received data'] as const) {
      const peer = await listen(() => '')
      const { transport, events } = createTransport(peer.port, { socket })
      if (stage !== 'created') {
        let connected: Promise<unknown> | undefined
        const [first] = captureSockets(() => {
          connected = transport.connect().catch((error: Error) => error.message)
        })
        if (stage === 'accepted') await until(() => peer.sockets.length === 1)
        if (stage === 'received data') await until(() => (peer.sockets[0]?.bytesRead ?? 0) > 0)
        transport.destroy()
        expect(await connected).toBe('the connection was aborted')
        await until(() => first?.destroyed, { description: `${stage}: the client socket is closed` })
        await until(() => peer.sockets.every((peerSocket) => peerSocket.destroyed), {
          description: `${stage}: the server socket is closed`,
        })
      }
      transport.destroy()
      expect(events).toEqual([])
      await expect(transport.send(['PING'])).rejects.toThrow('was aborted')
    }
  })
})

test.each<[string, NodeRedisOptions]>([
  ['an invalid port', { socket: { port: 70_000 } }],
  ['an invalid TLS key', { socket: { tls: true, key: 'x', cert: 'y' } }],
  ['a name that is not a string', { name: 5 }],
])('reports invalid options only by rejecting connect(): %s', async (_, options) => {
  for (const protocol of [3, 2]) {
    const { transport } = createTransport((await listen()).port, { password: 's3cret', ...options }, protocol)
    await expect(transport.connect()).rejects.toThrow()
    transport.destroy()
  }
})

test('connects and replies while process.nextTick is mocked', async () => {
  const peer = await listen()
  const { nextTick } = process
  const deferredCalls: Parameters<typeof nextTick>[] = []
  process.nextTick = (...call) => void deferredCalls.push(call)
  try {
    const { transport } = createTransport(peer.port)
    await transport.connect()
    expect(await transport.send(['PING'])).toBe('OK')
  } finally {
    process.nextTick = nextTick
    // Node.js delivers IPC messages through nextTick, so the test runner would otherwise wait forever.
    for (const call of deferredCalls) nextTick(...call)
  }
})
