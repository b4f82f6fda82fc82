import { once } from 'node:events'
import { createServer, type IncomingMessage, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import fc from 'fast-check'
import { expect, onTestFinished, test } from 'vitest'
import { createDashboard } from '../../src/dashboard/index.js'
import { createLocksmith } from '../../src/index.js'
import { MemoryStore } from '../../src/memory.js'
import { anyTextOf, fuzzParams } from '../support/util/fuzz.js'

const TOKEN = 'sesame'.repeat(4)
const HEADERS = ['host', 'origin', 'forwarded', 'x-forwarded-host', 'authorization', 'sec-fetch-site']

const anyHeader = anyTextOf([...':[]@,;"%. ', 'localhost', '::1', '99999', 'http://', 'host=', 'Bearer '], 5)
const anyWord = anyTextOf([...'/?&%(\\k', '..', '%00', '%ff', '__proto__', 'constructor'], 2)
const anyParameter = fc.tuple(fc.constantFrom('name', 'search', 'sort', 'holder', 'holders', 'rateLimiter'), anyWord)
const anyRequest = fc.record({
  route: fc.oneof(
    fc.constant('GET /locks.json'),
    fc.constant('POST /release.json'),
    anyWord.map((word) => `GET /${word}`),
  ),
  query: fc.array(anyParameter, { maxLength: 3 }).map((pairs) => pairs.map((pair) => pair.join('=')).join('&')),
  extraHeaders: fc.dictionary(fc.constantFrom(...HEADERS), anyHeader, { maxKeys: 1 }),
  hasToken: fc.boolean(),
})

test('a malformed request gets a reply without a server error or a secret, and releases nothing', async () => {
  const locksmith = createLocksmith({ store: new MemoryStore() })
  await locksmith.acquire(['k', 'invoice:7'])
  const server = createServer(createDashboard(locksmith, { token: TOKEN, allowRelease: true, hosts: ['localhost'] })).listen(0, '127.0.0.1')
  onTestFinished(async () => {
    server.close().closeAllConnections()
    await locksmith.close()
  })
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo

  const property = fc.asyncProperty(anyRequest, async ({ route, query, extraHeaders, hasToken }) => {
    const [method, path] = route.split(' ')
    const headers = { ...extraHeaders, 'x-halocksmith': 'release', ...(hasToken && { 'x-halocksmith-token': TOKEN }) }
    const sent = request({ host: '127.0.0.1', port, method, path: `${path}?${query}`, headers }).end()
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    const body = await text(response)
    expect(response.statusCode, body).toBeLessThan(500)
    expect(body).not.toContain(TOKEN)
    if (!hasToken) expect(body).not.toContain('invoice:7')
  })
  await fc.assert(property, fuzzParams(200))
  expect((await locksmith.query()).held).toHaveLength(2)
})
