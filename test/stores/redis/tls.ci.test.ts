import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { type AddressInfo, connect } from 'node:net'
import { createServer } from 'node:tls'
import { afterEach, describe, expect, test } from 'vitest'
import { freePort } from '../../../scripts/servers/redis-server.mjs'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { connectNodeRedis, inspectDeep, type RawClient } from '../../support/clients/libraries.js'
import { startWaitsAtFirstReply } from '../../support/faults/waits.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { withModeOptions } from '../../support/mode.mjs'
import { useRedis } from '../../support/servers/redis.js'
import { tlsFile } from '../../support/servers/tls.js'

/** Locks over TLS, with the built-in client and with external clients. scripts/tls-fixtures.mjs generates the certificates. */

const read = (name: string): string => readFileSync(tlsFile(name), 'utf8')
const ca = read('authority.pem')
const [cert, key] = [read('client.pem'), read('client.key')]
const PASSWORD = 'a-secret-of-TLS'
const host = '127.0.0.1'

/** TLS ports. Each server also has a plaintext port. */
const [port, strictPort] = [await freePort(), await freePort()]

function tlsArgs(tlsPort: number, clients: 'yes' | 'no'): string[] {
  const files = [
    '--tls-cert-file',
    tlsFile('server.pem'),
    '--tls-key-file',
    tlsFile('server.key'),
    '--tls-ca-cert-file',
    tlsFile('authority.pem'),
  ]
  return ['--tls-port', `${tlsPort}`, '--tls-auth-clients', clients, ...files]
}

const redis = useRedis({ args: tlsArgs(port, 'no'), password: PASSWORD })
/** This server requires client certificates. */
useRedis({ args: tlsArgs(strictPort, 'yes') })

const cleanups: (() => unknown)[] = []
afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close()
})

function open(options: LocksmithOptions): Locksmith {
  const locksmith = createLocksmith(withModeOptions(options))
  cleanups.push(() => locksmith.close())
  return locksmith
}

/** Asserts that one locksmith acquires, and that the other waits, is woken and releases. */
async function expectLocks(a: Locksmith, b: Locksmith): Promise<void> {
  const lock = await a.acquire('a')
  const waiting = b.acquire('a')
  await waitForWaiters(a, 'a')
  await lock.release()
  await (await waiting).release()
}

const BUILTIN_OPTIONS: Record<string, LocksmithOptions> = {
  'rediss:// with a password': { url: `rediss://:${PASSWORD}@${host}:${port}`, redis: { socket: { ca } } },
  'rediss:// with a host name': { url: `rediss://localhost:${port}`, redis: { socket: { ca }, password: PASSWORD } },
  'rediss:// as a node': { nodes: [`rediss://:${PASSWORD}@${host}:${port}`], redis: { socket: { ca } } },
  'an address with the tls option': { nodes: [`${host}:${port}`], redis: { socket: { tls: true, ca }, password: PASSWORD } },
  'ioredis-style tls options': { redis: { host, port, tls: { ca }, password: PASSWORD } },
  'tls as a query parameter': { url: `redis://:${PASSWORD}@${host}:${port}?tls=true`, redis: { socket: { ca } } },
  'valkeys://': { url: `valkeys://:${PASSWORD}@${host}:${port}`, redis: { tls: { ca } } },
  'tls in the node': { nodes: [{ host, port, socket: { tls: true, ca }, password: PASSWORD }] },
  RESP2: { nodes: [port], redis: { RESP: 2, socket: { tls: true, ca }, password: PASSWORD } },
  'a client certificate': { nodes: [strictPort], redis: { socket: { tls: true, ca, cert, key } } },
}

test.each(Object.entries(BUILTIN_OPTIONS))('built-in client: %s', async (_, options) => {
  await expectLocks(open(options), open(options))
})

const EXTERNAL_CLIENTS: Record<string, () => Promise<[RawClient, () => unknown]>> = {
  'ioredis 6': () => ioredis('ioredis-6'),
  'ioredis 5': () => ioredis('ioredis-5'),
  iovalkey: () => ioredis('iovalkey'),
  'redis 6': () => redisClient('redis-6'),
  'redis 5': () => redisClient('redis-5'),
  'redis 4': () => redisClient('redis-4'),
  'redis 3': async () => {
    const client = createRequire(import.meta.url)('redis-3').createClient({ port, host, password: PASSWORD, tls: { ca } })
    return [client, () => client.end(false)]
  },
}

async function ioredis(module: string): Promise<[RawClient, () => unknown]> {
  const { Redis } = createRequire(import.meta.url)(module)
  const client = new Redis({ port, host, password: PASSWORD, tls: { ca } })
  return [client, () => client.disconnect()]
}

async function redisClient(module: string): Promise<[RawClient, () => unknown]> {
  const client = await connectNodeRedis(module, { socket: { port, host, tls: true, ca }, password: PASSWORD })
  return [client, () => client.disconnect()]
}

test.each(Object.keys(EXTERNAL_CLIENTS))('external client: %s', async (library) => {
  const [client, end] = await (EXTERNAL_CLIENTS[library] as NonNullable<(typeof EXTERNAL_CLIENTS)[string]>)()
  cleanups.push(end)
  await expectLocks(open({ client }), open({ client }))
})

describe('reports a failed TLS connection with the reason from Node.js', () => {
  const CASES: Record<string, [LocksmithOptions, RegExp]> = {
    'a certificate from another CA': [
      { nodes: [port], redis: { socket: { tls: true, ca: read('stranger.pem') }, password: PASSWORD } },
      /certificate/,
    ],
    'no trusted CA': [{ url: `rediss://:${PASSWORD}@${host}:${port}` }, /certificate.*redis: { socket: { ca } }/],
    'a certificate for another host': [
      { nodes: [port], redis: { socket: { tls: true, ca, servername: 'redis.example.com' }, password: PASSWORD } },
      /altnames|does not match/,
    ],
    'no client certificate': [{ nodes: [strictPort], redis: { socket: { tls: true, ca } } }, /./],
    'plaintext on a TLS port': [{ nodes: [port], redis: { password: PASSWORD } }, /If the server requires TLS/],
  }

  test.each(Object.entries(CASES))('%s', async (_, [options, reason]) => {
    startWaitsAtFirstReply()
    const error = await getRejection(open(options).acquire('a', { waitMs: 300 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'a', message: expect.stringMatching(reason) })
    expect(error.message).toContain(`${host}:`)
    expect(error.cause).toBeInstanceOf(Error)
    expect(inspectDeep(error)).not.toContain(PASSWORD)
  })

  test('TLS on a plaintext port times out', async () => {
    const socket = { tls: true, ca, connectTimeout: 300 }
    const error = await getRejection(open({ nodes: [redis.port], redis: { socket, password: PASSWORD } }).acquire('a', { waitMs: 200 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('If the server does not use TLS') })
  })
})

test('sends the host name with SNI so that proxies can route the connection', async () => {
  const names: unknown[] = []
  const proxy = createServer({ cert: read('server.pem'), key: read('server.key') }, (socket) => {
    names.push(socket.servername)
    const server = connect(redis.port, host)
    for (const end of [socket, server]) end.on('error', () => {})
    socket.pipe(server).pipe(socket)
  })
  await new Promise<void>((resolve) => proxy.listen(0, host, resolve))
  cleanups.push(() => proxy.close())
  const connectTo = (name: string) =>
    open({ url: `rediss://${name}:${(proxy.address() as AddressInfo).port}`, redis: { socket: { ca }, password: PASSWORD } })
  for (const name of ['localhost', host]) await (await connectTo(name).acquire('a')).release()
  expect(names).toEqual(['localhost', false])
})

test('does not accept a certificate for localhost in place of an IP address', async () => {
  startWaitsAtFirstReply()
  const server = createServer({ cert: read('named.pem'), key: read('named.key') }, (socket) => socket.on('error', () => {}))
  await new Promise<void>((resolve) => server.listen(0, host, resolve))
  cleanups.push(() => server.close())
  const locksmith = open({ url: `rediss://${host}:${(server.address() as AddressInfo).port}`, redis: { socket: { ca } } })
  expect((await getRejection(locksmith.acquire('a', { waitMs: 300 }))).message).toContain(`IP: ${host} is not in`)
})
