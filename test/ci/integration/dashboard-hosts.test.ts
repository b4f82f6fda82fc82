import { once } from 'node:events'
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { connect as connectHttp2, createServer as createHttp2Server } from 'node:http2'
import { type AddressInfo, connect } from 'node:net'
import { describe, expect, test } from 'vitest'
import { objectionTo } from '../../../src/dashboard/host-names.js'
import { createDashboard } from '../../../src/dashboard/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { proxyTo, send, useServing } from '../../support/dashboard/serving.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'

// By which names the dashboard can be reached that has the option `hosts`.

const make = useLocksmiths(useRedis())
const serve = useServing()
const OURS = 'locks.example.com'

const dashboard = (hosts: readonly string[] | 'any' = [OURS]) =>
  createDashboard(make({ store: new MemoryStore() }), { allowRelease: true, ...(hosts !== 'any' && { hosts }) })

/** The names that stand for this machine go on working for whoever is on it. */
const DIRECT: [host: string, status: number][] = [
  ['localhost', 200],
  ['LOCALHOST:80', 200],
  ['127.0.0.1:7420', 200],
  ['[::1]:80', 200],
  [`${OURS}:8080`, 200],
  ['Locks.Example.COM.:8080', 200],
  ['other.example', 421],
  ['localhost.other.example', 421],
  [`${OURS}.other.example`, 421],
  [`${OURS}@other.example`, 421],
  [`${OURS}, other.example`, 421],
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
  ['locks.example.com.', OURS],
  ['123456789012', '123456789012:80'],
])('the name %j is the one that browsers write as %j', async (name, host) => {
  expect((await send(await serve(dashboard([name])), { host })).status).toBe(200)
})

test('a name is looked for wherever HTTP has one', async () => {
  const url = new URL(await serve(dashboard()))
  const ask = async (lines: readonly string[]) => {
    const socket = connect(Number(url.port), '127.0.0.1')
    socket.end(`${lines.join('\r\n')}\r\nConnection: close\r\n\r\n`)
    return /^HTTP\/1.1 (\d+)/.exec(String(await socket.toArray()))?.[1]
  }
  expect(await ask(['GET / HTTP/1.1', `Host: ${OURS}`])).toBe('200')
  expect(await ask([`GET http://${OURS}/ HTTP/1.1`, `Host: ${OURS}`])).toBe('200')
  expect(await ask(['GET http://other.example/ HTTP/1.1', `Host: ${OURS}`])).toBe('421')
  expect(await ask(['GET / HTTP/1.1', `Host: ${OURS}`, 'Host: other.example'])).toMatch(/^4/)
  expect(await ask(['GET / HTTP/1.0'])).toBe('421')
})

test('over HTTP/2 the name is that of :authority', async () => {
  const server = createHttp2Server(dashboard() as never).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = connectHttp2(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  const ask = async (headers: object) => {
    const request = client.request({ ':path': '/', ...headers })
    const [reply] = await once(request, 'response')
    request.resume()
    return reply[':status']
  }
  try {
    expect(await ask({ ':authority': OURS })).toBe(200)
    expect(await ask({ ':authority': 'other.example' })).toBe(421)
    expect(await ask({ ':authority': OURS, 'x-forwarded-host': 'other.example' })).toBe(421)
    const release = { ':method': 'POST', ':path': '/release.json', ':authority': OURS, 'x-halocksmith': 'release' }
    // It goes on to ask which lock is meant.
    expect(await ask({ ...release, origin: `http://${OURS}` })).toBe(400)
    expect(await ask({ ...release, origin: 'http://other.example' })).toBe(403)
  } finally {
    client.close()
    server.close()
  }
})

describe('behind a proxy that asks for 127.0.0.1', () => {
  /** What a browser sends to a name that is not of its own machine, without TLS. */
  const BROWSER = { 'accept-language': 'en', 'user-agent': 'Mozilla/5.0' }

  const serveProxy = async (hosts: readonly string[] | 'any', added: (headers: IncomingHttpHeaders) => object) =>
    serve(proxyTo(await serve(dashboard(hosts)), added))

  test.each<[string, (headers: IncomingHttpHeaders) => object]>([
    ['X-Forwarded-Host', ({ host }) => ({ 'x-forwarded-host': host })],
    ['X-Forwarded-Host behind another', ({ host }) => ({ 'x-forwarded-host': `${OURS}, ${host}:80` })],
    ['X-Original-Host', ({ host }) => ({ 'x-original-host': host })],
    ['Forwarded', ({ host }) => ({ forwarded: `for=192.0.2.1;host=${host};proto=https` })],
    ['Forwarded in quotes', ({ host }) => ({ forwarded: `for="[2001:db8::1]", for=192.0.2.1; Host="${host}:80"` })],
  ])('only those are let in that are named, by %s', async (_, added) => {
    const url = await serveProxy([OURS], added)
    expect((await send(url, { ...BROWSER, host: OURS })).status).toBe(200)
    const refused = await send(url, { ...BROWSER, host: 'other.example' })
    expect(refused).toMatchObject({ status: 421, text: expect.stringContaining('by the name other.example: see the option hosts') })
    // A page could try to say it itself.
    expect((await send(url, { ...BROWSER, host: 'other.example', 'x-forwarded-host': OURS, forwarded: `host=${OURS}` })).status).toBe(421)
  })

  test.each<[string, object, Record<string, string>]>([
    ['that says nothing, to a browser', {}, BROWSER],
    ['that says who asked', { 'x-forwarded-for': '192.0.2.1' }, {}],
    ['that says how', { 'x-forwarded-proto': 'https' }, { ...BROWSER, 'sec-fetch-mode': 'navigate' }],
    ['that says its own name', { via: '1.1 proxy' }, {}],
  ])('nobody is let in by one %s, and is told what to change', async (_, added, headers) => {
    const url = await serveProxy([OURS], () => added)
    for (const host of [OURS, 'other.example']) {
      const refused = await send(url, { ...headers, host })
      expect(refused).toMatchObject({ status: 421, text: expect.stringContaining('proxy_set_header Host $http_host') })
    }
  })

  test('everybody is let in without the option', async () => {
    const url = await serveProxy('any', () => ({ 'x-forwarded-host': 'other.example' }))
    expect((await send(url, BROWSER)).status).toBe(200)
  })
})

test('programs on this machine need no name', async () => {
  const url = await serve(dashboard())
  expect((await fetch(`${url}/locks.json`)).status).toBe(200)
  expect((await send(url, { 'user-agent': 'curl/8' })).status).toBe(200)
})

test('IP addresses work where others can reach the server', () => {
  const objection = (host: string, localAddress: string) =>
    objectionTo({ headers: { host }, socket: { localAddress } } as IncomingMessage, [])
  expect(objection('192.0.2.1:80', '192.0.2.1')).toBeUndefined()
  expect(objection('[2001:db8::1]', '192.0.2.1')).toBeUndefined()
  expect(objection('192.0.2.1', '::ffff:127.0.0.1')).toContain('by the name 192.0.2.1')
  expect(objection('other.example', '192.0.2.1')).toContain('by the name other.example')
})
