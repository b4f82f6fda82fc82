import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { connect as connectHttp2, createServer as createHttp2Server } from 'node:http2'
import { createServer as createHttpsServer, get } from 'node:https'
import { type AddressInfo, connect } from 'node:net'
import { describe, expect, test } from 'vitest'
import { getHostRejection } from '../../src/dashboard/host-names.js'
import { createDashboard } from '../../src/dashboard/index.js'
import { MemoryStore } from '../../src/memory.js'
import { mount, proxyTo, send, useHttpServer } from '../support/dashboard/http.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { useRedis } from '../support/servers/redis.js'

// The host names under which a dashboard can be reached.

const makeLocksmith = useLocksmiths(useRedis())
const serve = useHttpServer()
const ALLOWED_HOST = 'locks.example.com'

const dashboard = (hosts: readonly string[] | 'default' = [ALLOWED_HOST]) =>
  createDashboard(makeLocksmith({ store: new MemoryStore() }), { allowRelease: true, ...(hosts !== 'default' && { hosts }) })

/** Loopback names keep working for local clients. */
const DIRECT: [host: string, status: number][] = [
  ['localhost', 200],
  ['LOCALHOST:80', 200],
  ['127.0.0.1:7420', 200],
  ['[::1]:80', 200],
  [`${ALLOWED_HOST}:8080`, 200],
  ['Locks.Example.COM.:8080', 200],
  ['other.example', 421],
  ['localhost.other.example', 421],
  [`${ALLOWED_HOST}.other.example`, 421],
  [`${ALLOWED_HOST}@other.example`, 421],
  [`${ALLOWED_HOST}, other.example`, 421],
  ['192.0.2.1', 421],
  ['[2001:db8::2]', 421],
]

test.each(DIRECT)('a request for %j gets %i', async (host, status) => {
  const url = await serve(dashboard())
  for (const path of ['/', '/locks.json']) expect((await send(url + path, { host })).status).toBe(status)
})

test.each([
  ['[2001:DB8:0:0::1]', '[2001:db8::1]:7420'],
  ['2001:db8::1', '[2001:db8::1]'],
  ['bücher.example', 'xn--bcher-kva.example'],
  ['locks.example.com.', ALLOWED_HOST],
  ['123456789012', '123456789012:80'],
])('the host %j matches the browser form %j', async (name, host) => {
  expect((await send(await serve(dashboard([name])), { host })).status).toBe(200)
})

test('checks the host name wherever an HTTP request can carry one', async () => {
  const url = new URL(await serve(dashboard()))
  const getStatus = async (lines: readonly string[]) => {
    const socket = connect(Number(url.port), '127.0.0.1')
    socket.end(`${lines.join('\r\n')}\r\nConnection: close\r\n\r\n`)
    return /^HTTP\/1.1 (\d+)/.exec(String(await socket.toArray()))?.[1]
  }
  expect(await getStatus(['GET / HTTP/1.1', `Host: ${ALLOWED_HOST}`])).toBe('200')
  expect(await getStatus([`GET http://${ALLOWED_HOST}/ HTTP/1.1`, `Host: ${ALLOWED_HOST}`])).toBe('200')
  expect(await getStatus(['GET http://other.example/ HTTP/1.1', `Host: ${ALLOWED_HOST}`])).toBe('421')
  expect(await getStatus(['GET / HTTP/1.1', `Host: ${ALLOWED_HOST}`, 'Host: other.example'])).toMatch(/^4/)
  expect(await getStatus(['GET / HTTP/1.0'])).toBe('421')
})

test('uses :authority as the host name over HTTP/2', async () => {
  const server = createHttp2Server(dashboard() as never).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = connectHttp2(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  const getStatus = async (headers: object) => {
    const request = client.request({ ':path': '/', ...headers })
    const [reply] = await once(request, 'response')
    request.resume()
    return reply[':status']
  }
  try {
    expect(await getStatus({ ':authority': ALLOWED_HOST })).toBe(200)
    expect(await getStatus({ ':authority': 'other.example' })).toBe(421)
    expect(await getStatus({ ':authority': ALLOWED_HOST, 'x-forwarded-host': 'other.example' })).toBe(421)
    const release = { ':method': 'POST', ':path': '/release.json', ':authority': ALLOWED_HOST, 'x-halocksmith': 'release' }
    // The request passes the host check and fails because it names no lock.
    expect(await getStatus({ ...release, origin: `http://${ALLOWED_HOST}` })).toBe(400)
    expect(await getStatus({ ...release, origin: 'http://other.example' })).toBe(403)
  } finally {
    client.close()
    server.close()
  }
})

describe('behind a proxy that rewrites Host to 127.0.0.1', () => {
  /** Headers that a browser sends to a non-local host over plain HTTP. */
  const BROWSER = { 'accept-language': 'en', 'user-agent': 'Mozilla/5.0' }

  const serveProxy = async (hosts: readonly string[], extraHeaders: (headers: IncomingHttpHeaders) => object) =>
    serve(proxyTo(await serve(dashboard(hosts)), extraHeaders))

  test.each<[string, (headers: IncomingHttpHeaders) => object]>([
    ['X-Forwarded-Host', ({ host }) => ({ 'x-forwarded-host': host })],
    ['X-Forwarded-Host with a second proxy', ({ host }) => ({ 'x-forwarded-host': `${ALLOWED_HOST}, ${host}:80` })],
    ['X-Original-Host', ({ host }) => ({ 'x-original-host': host })],
    ['Forwarded', ({ host }) => ({ forwarded: `for=192.0.2.1;host=${host};proto=https` })],
    ['Forwarded with quoted values', ({ host }) => ({ forwarded: `for="[2001:db8::1]", for=192.0.2.1; Host="${host}:80"` })],
  ])('accepts only the listed hosts, based on %s', async (_, extraHeaders) => {
    const url = await serveProxy([ALLOWED_HOST], extraHeaders)
    expect((await send(url, { ...BROWSER, host: ALLOWED_HOST })).status).toBe(200)
    const response = await send(url, { ...BROWSER, host: 'other.example' })
    expect(response).toMatchObject({
      status: 421,
      text: expect.stringContaining('Host other.example is not allowed. Add it to the hosts option'),
    })
    // A page could set these headers itself.
    expect(
      (await send(url, { ...BROWSER, host: 'other.example', 'x-forwarded-host': ALLOWED_HOST, forwarded: `host=${ALLOWED_HOST}` })).status,
    ).toBe(421)
  })

  test.each<[string, object, Record<string, string>]>([
    ['adds no headers to a browser request', {}, BROWSER],
    ['adds only X-Forwarded-For', { 'x-forwarded-for': '192.0.2.1' }, {}],
    ['adds only X-Forwarded-Proto', { 'x-forwarded-proto': 'https' }, { ...BROWSER, 'sec-fetch-mode': 'navigate' }],
    ['adds only Via', { via: '1.1 proxy' }, {}],
  ])('rejects every host and explains the fix if the proxy %s', async (_, extraHeaders, headers) => {
    const url = await serveProxy([ALLOWED_HOST], () => extraHeaders)
    for (const host of [ALLOWED_HOST, 'other.example']) {
      const response = await send(url, { ...headers, host })
      expect(response).toMatchObject({ status: 421, text: expect.stringContaining('proxy_set_header Host $http_host') })
    }
  })

  test('accepts every host without the option, in an application', async () => {
    const application = await serve(mount(dashboard('default')))
    const url = await serve(proxyTo(application, () => ({ 'x-forwarded-host': 'other.example' })))
    expect((await send(url, BROWSER)).status).toBe(200)
  })
})

describe("as a server's own listener, without the option", () => {
  test('rejects a foreign host, and names the option that accepts it', async () => {
    const url = await serve(dashboard('default'))
    expect((await send(`${url}/locks.json`)).status).toBe(200)
    const { status, text } = await send(`${url}/locks.json`, { host: ALLOWED_HOST })
    expect(status).toBe(421)

    const hosts = JSON.parse(/hosts: (\[.*\])/.exec(text)?.[1] ?? '')
    expect((await send(`${await serve(dashboard(hosts))}/locks.json`, { host: ALLOWED_HOST })).status).toBe(200)
  })

  test('accepts every host with a token', async () => {
    const token = 'a-token-for-the-tests'
    const url = await serve(createDashboard(makeLocksmith({ store: new MemoryStore() }), { token }))
    expect((await send(`${url}/locks.json`, { host: ALLOWED_HOST, authorization: `Bearer ${token}` })).status).toBe(200)
  })

  const readPem = (name: string) => readFileSync(new URL(`../support/servers/tls/${name}`, import.meta.url))

  test('rejects a foreign host over HTTPS', async () => {
    const tls = { key: readPem('server.key'), cert: readPem('server.pem') }
    await using server = createHttpsServer(tls, dashboard('default')).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const target = { host: '127.0.0.1', port: (server.address() as AddressInfo).port, servername: 'localhost', agent: false }
    const [response] = await once(get({ ...target, ca: readPem('authority.pem'), headers: { host: ALLOWED_HOST } }), 'response')
    expect(response.resume().statusCode).toBe(421)
  })

  test('rejects a foreign host over HTTP/2', async () => {
    await using server = createHttp2Server(dashboard('default') as never).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const client = connectHttp2(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
    const [headers] = await once(client.request({ ':authority': ALLOWED_HOST }).resume(), 'response')
    client.close()
    expect(headers[':status']).toBe(421)
  })
})

test('local non-browser clients need no listed host', async () => {
  const url = await serve(dashboard())
  expect((await fetch(`${url}/locks.json`)).status).toBe(200)
  expect((await send(url, { 'user-agent': 'curl/8' })).status).toBe(200)
})

test('accepts IP addresses when the server listens on a non-loopback address', () => {
  const checkHost = (host: string, localAddress: string) =>
    getHostRejection({ headers: { host }, socket: { localAddress } } as IncomingMessage, [])
  expect(checkHost('192.0.2.1:80', '192.0.2.1')).toBeUndefined()
  expect(checkHost('[2001:db8::1]', '192.0.2.1')).toBeUndefined()
  expect(checkHost('192.0.2.1', '::ffff:127.0.0.1')).toContain('Host 192.0.2.1 is not allowed')
  expect(checkHost('other.example', '192.0.2.1')).toContain('Host other.example is not allowed')
})
