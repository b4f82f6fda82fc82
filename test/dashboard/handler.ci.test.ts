import { connect } from 'node:net'
import { Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { describe, expect, test } from 'vitest'
import { createDashboard } from '../../src/dashboard/index.js'
import { PAGE } from '../../src/dashboard/page.generated.js'
import type { Locksmith } from '../../src/index.js'
import { MemoryStore } from '../../src/memory.js'
import { mount, send, useHttpServer } from '../support/dashboard/http.js'
import { useLocksmiths, waitForWaiters } from '../support/locksmiths.js'
import { useRedis } from '../support/servers/redis.js'
import { eventually } from '../support/util/until.js'

// Responses and access control of the HTTP handler. The page has its own tests in a browser.

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const serve = useHttpServer()
const createMemoryLocksmith = () => makeLocksmith({ store: new MemoryStore() })

const TOKEN = 'a-token-for-the-tests'
const FROM_PAGE = { 'x-halocksmith': 'release' }
/** The release of an owner's lock does not wait for the end of handoffs. */
const OWNED = { owner: 'run-1', ttlMs: 600_000 }

describe('the page', () => {
  test.each(['', '/locks', '/a/b/locks'])('is served under %j, with its assets', async (base) => {
    const url = await serve(createDashboard(createMemoryLocksmith()))
    const page = await send(`${url}${base}/`)
    expect(page).toMatchObject({ status: 200, headers: { 'content-type': 'text/html; charset=utf-8' } })
    const assets = [...page.text.matchAll(/(?:src|href)="([^"#]+)"/g)].map(([, path]) => path as string)
    expect(assets).toContain('main.mjs')
    for (const path of assets) expect((await send(new URL(path, `${url}${base}/`).href)).status).toBe(200)
    if (base !== '') expect((await send(url + base)).headers.location).toBe('./locks/')
  })

  test('is smaller than 60 kB and loads no external resources', () => {
    const texts = [...PAGE.values()].map(({ text }) => text)
    expect(texts.reduce((sum, text) => sum + Buffer.byteLength(text), 0)).toBeLessThan(60_000)
    expect(texts.join('').replaceAll('http://www.w3.org/2000/svg', '')).not.toMatch(/https?:|url\(|@import/)
  })

  test('forbids inline code and framing', async () => {
    const url = await serve(createDashboard(createMemoryLocksmith()))
    const { headers, text } = await send(`${url}/`)
    expect(headers).toMatchObject({ 'x-frame-options': 'DENY', 'x-content-type-options': 'nosniff', 'referrer-policy': 'no-referrer' })
    expect(headers['content-security-policy']).toMatch(/^default-src 'none'; script-src 'self'; style-src 'self';.* frame-ancestors 'none'/)
    expect(headers['content-security-policy']).not.toMatch(/unsafe|\*|https?:/)
    expect(text).not.toMatch(/ style=| on\w+=|<style|<script>/)
  })

  test.each([
    ['GET', '/favicon.ico', 404],
    ['GET', '/__proto__.js', 404],
    ['GET', '//other.example', 404],
    ['HEAD', '/', 200],
    ['POST', '/', 405],
    ['PUT', '/locks.json', 405],
  ])('%s %s: %i', async (method, path, status) => {
    const url = await serve(createDashboard(createMemoryLocksmith()))
    expect((await send(url + path, {}, method)).status).toBe(status)
  })

  test.each(['GET', 'HEAD'])('is not sent when another handler has already responded to %s', async (method) => {
    const dashboard = createDashboard(createMemoryLocksmith())
    const url = await serve((request, response) => {
      dashboard(request, response)
      // As Hono does with HEAD.
      queueMicrotask(() => response.writeHead(204).end())
    })
    for (const path of ['/', '/locks.json', '/nothing.txt']) expect((await send(url + path, {}, method)).status).toBe(204)
  })

  test('never redirects to another origin', async () => {
    const url = await serve(createDashboard(createMemoryLocksmith()))
    expect((await send(`${url}//evil`)).headers.location).toBe('./evil/')
    for (const path of ['//evil', '/javascript:alert(1)', '/https:', '/a?//evil']) {
      const { location = '' } = (await send(url + path)).headers
      expect(new URL(location, url + path).origin).toBe(url)
    }
  })

  test('survives malformed paths', async () => {
    const url = await serve(createDashboard(createMemoryLocksmith()))
    for (const path of ['/a\x7f', '/a?\x7f', '/%', '/a?%&name=%ff', 'a', '*', '/\xe9', 'http://other.example/a']) {
      const socket = connect(Number(new URL(url).port), '127.0.0.1')
      socket.end(Buffer.from(`GET ${path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n`, 'latin1'))
      expect(String(await socket.toArray())).toMatch(/^HTTP\/1.1 [2-4]/)
    }
    expect((await send(`${url}/`)).status).toBe(200)
  })

  test('works in Express and NestJS, behind their body parsers', async () => {
    const locksmith = createMemoryLocksmith()
    await locksmith.acquire('a', OWNED)
    @Module({})
    class AppModule {}
    const app = await NestFactory.create(AppModule, { logger: false })
    app.use('/admin/locks', createDashboard(locksmith, { allowRelease: true }))
    await app.listen(0, '127.0.0.1')
    try {
      const url = `http://127.0.0.1:${app.getHttpServer().address().port}/admin/locks`
      expect((await send(url)).headers.location).toBe('./locks/')
      expect((await send(`${url}/`)).text).toContain('<title>Locks</title>')
      const { holdersTag } = (await send(`${url}/locks.json?name=a`)).body
      const headers = { ...FROM_PAGE, 'content-type': 'application/json' }
      const reply = await send(`${url}/release.json?name=a&holders=${holdersTag}`, headers, 'POST')
      expect(reply).toMatchObject({ status: 200, body: { released: 1 } })
    } finally {
      await app.close()
    }
  })
})

describe('authentication', () => {
  test('requires the token when one is configured', async () => {
    const url = await serve(createDashboard(createMemoryLocksmith(), { token: TOKEN }))
    const getStatus = async (authorization?: string) =>
      (await send(`${url}/locks.json`, authorization === undefined ? {} : { authorization })).status
    expect([await getStatus(), await getStatus(`Bearer ${TOKEN}x`), await getStatus(TOKEN), await getStatus('Bearer ')]).toEqual([
      401, 401, 401, 401,
    ])
    expect(await getStatus(`Bearer ${TOKEN}`)).toBe(200)
    // The page itself contains no lock data, and prompts for the token.
    expect((await send(`${url}/`)).status).toBe(200)
  })

  test.each([
    ['undefined', { token: undefined }, /^token is not set.* remove the option/],
    ['undefined and inherited', Object.create({ token: undefined }), /^token is not set/],
    ['empty', { token: '' }, /^token must be a string of at least 16/],
    ['in options that were not awaited', Promise.resolve({ token: TOKEN }), /^options is a promise/],
  ])('rejects a token that is %s', (_, options, message) => {
    const error = expect.objectContaining({ code: 'LOCK_OPTION', message: expect.stringMatching(message) })
    expect(() => createDashboard(createMemoryLocksmith(), options)).toThrow(error)
  })

  test('accepts the token in a separate header when a proxy uses Authorization', async () => {
    const url = await serve(createDashboard(createMemoryLocksmith(), { token: TOKEN }))
    const sendWithToken = (token: string, authorization = 'Basic b3BzOnNlY3JldA==') =>
      send(`${url}/locks.json`, { authorization, 'x-halocksmith-token': token })
    expect((await sendWithToken(TOKEN)).status).toBe(200)
    // A 401 would make the browser discard the proxy password.
    for (const wrongToken of ['', `${TOKEN}x`])
      expect(await sendWithToken(wrongToken)).toMatchObject({ status: 403, body: { needsToken: true } })
    expect((await sendWithToken('', `Bearer ${TOKEN}`)).status).toBe(200)
  })
})

describe('force release', () => {
  async function serveHeld(options = {}): Promise<{ locksmith: Locksmith; url: string; release: string }> {
    const locksmith = makeLocksmith()
    await locksmith.acquire('a b&c', OWNED)
    const url = await serve(mount(createDashboard(locksmith, { allowRelease: true, ...options })))
    const { held } = await locksmith.query()
    return { locksmith, url, release: `${url}/release.json?name=a+b%26c&holder=${held[0]?.fencingToken}` }
  }
  const countHolders = async (locksmith: Locksmith) => (await locksmith.query()).held.length

  test.each<[string, Record<string, string>]>([
    ['the page itself', { 'sec-fetch-site': 'same-origin', origin: 'https://behind-a-proxy.example' }],
    ['a non-browser client', {}],
    ['the page behind a proxy that appends the default port', { origin: 'http://locks.example', host: 'locks.example:80' }],
  ])('is accepted from %s', async (_, headers) => {
    const { locksmith, release } = await serveHeld()
    expect((await send(release, { ...FROM_PAGE, ...headers }, 'POST')).body).toEqual({ released: 1 })
    expect(await countHolders(locksmith)).toBe(0)
  })

  test.each<[string, object, Record<string, string>, status: number]>([
    ['sends the token', { token: TOKEN }, { 'x-halocksmith-token': TOKEN }, 200],
    ['gets the token from a proxy', { token: TOKEN }, { authorization: `Bearer ${TOKEN}` }, 403],
    ['is on a listed host', { hosts: ['locks.example'] }, { 'x-forwarded-host': 'locks.example:8080, locks.example' }, 200],
    ['is vouched for only by X-Forwarded-Host', {}, { 'x-forwarded-host': 'locks.example:8080' }, 403],
    ['is forwarded for a different port', { hosts: ['locks.example'] }, { 'x-forwarded-host': 'locks.example' }, 403],
  ])('over HTTP behind a proxy that rewrites Host, from a page that %s: %#', async (_, options, headers, status) => {
    const { release } = await serveHeld(options)
    const reply = await send(release, { ...FROM_PAGE, origin: 'http://locks.example:8080', ...headers }, 'POST')
    expect(reply.status).toBe(status)
    if (status === 403) expect(reply.body.error).toContain('proxy_set_header Host $http_host')
  })

  test.each<[string, Record<string, string>]>([
    ['a cross-site form', { origin: 'http://other.example', 'x-halocksmith': '' }],
    ['a cross-site script, over HTTP', { origin: 'http://other.example' }],
    ['a cross-site script, over HTTPS', { origin: 'https://127.0.0.1', 'sec-fetch-site': 'cross-site' }],
    ['another port on this machine', { origin: 'http://127.0.0.1:1' }],
    ['a page with an opaque origin', { origin: 'null' }],
    ['another origin on the same site', { 'sec-fetch-site': 'same-site' }],
  ])('is rejected from %s', async (_, headers) => {
    const { locksmith, release } = await serveHeld()
    expect((await send(release, { ...FROM_PAGE, ...headers }, 'POST')).status).toBe(403)
    expect(await countHolders(locksmith)).toBe(1)
  })

  test('requires allowRelease, POST and the token', async () => {
    const readOnly = await serveHeld({ allowRelease: false })
    expect((await send(readOnly.release, FROM_PAGE, 'POST')).status).toBe(403)
    expect((await send(`${readOnly.url}/locks.json`)).body.allowRelease).toBe(false)
    await readOnly.locksmith.forceRelease('a b&c')
    const { locksmith, release } = await serveHeld({ token: TOKEN })
    expect((await send(release, FROM_PAGE)).status).toBe(405)
    expect((await send(release, FROM_PAGE, 'POST')).status).toBe(401)
    expect(await countHolders(locksmith)).toBe(1)
    expect((await send(release, { ...FROM_PAGE, authorization: `Bearer ${TOKEN}` }, 'POST')).status).toBe(200)
  })

  test('spares a holder that acquired the lock after the page was loaded', async () => {
    const { locksmith, release, url } = await serveHeld()
    await locksmith.forceRelease('a b&c')
    const next = await makeLocksmith().acquire('a b&c')
    expect((await send(release, FROM_PAGE, 'POST')).status).toBe(409)
    next.assertHeld()
    expect((await send(`${url}/release.json`, FROM_PAGE, 'POST')).status).toBe(400)
    expect((await send(`${url}/release.json?name=${'x'.repeat(600)}`, FROM_PAGE, 'POST')).status).toBe(400)
  })
})

describe('the query cache', () => {
  test('queries the store once a second for any number of pages, and not at all when idle', async () => {
    const locksmith = makeLocksmith()
    await locksmith.acquire('a')
    const url = await serve(createDashboard(locksmith))
    await send(`${url}/locks.json`)
    const { result: responses, calls } = await redis.countCommands(async () => {
      const untilMs = performance.now() + 2_500
      const pages = Array.from({ length: 5 }, async () => {
        let responses = 0
        for (; performance.now() < untilMs; responses++) await send(`${url}/locks.json`)
        return responses
      })
      return (await Promise.all(pages)).reduce((sum, count) => sum + count, 0)
    })
    expect(responses).toBeGreaterThan(20)
    expect(calls.scan).toBeGreaterThanOrEqual(1)
    expect(calls.scan).toBeLessThanOrEqual(3)
    const idle = await redis.countCommands(() => new Promise((resolve) => setTimeout(resolve, 1_500)))
    expect(idle.calls.scan).toBeUndefined()
  })

  test('keeps the last snapshot and reports the problem when the store does not respond', async () => {
    const locksmith = makeLocksmith()
    await locksmith.acquire('a')
    const url = await serve(createDashboard(locksmith))
    const fetchLocks = async () => (await send(`${url}/locks.json`)).body
    expect(await fetchLocks()).toMatchObject({ names: 1, rows: [{ name: 'a' }] })
    await redis.server.kill()
    await eventually(async () => expect(await fetchLocks()).toMatchObject({ names: 1, problem: expect.stringContaining('store failed') }))
    await redis.server.start()
    await eventually(async () => expect((await fetchLocks()).problem).toBeUndefined())
  })
})

test('searches names, labels, metadata and pids, and sorts the results', async () => {
  const store = new MemoryStore()
  const [billing, other] = [makeLocksmith({ store, name: 'Billing' }), makeLocksmith({ store })]
  await billing.acquire('b', { metadata: { order: '8841' } })
  await other.acquire('a')
  await other.semaphore('c', 3).acquire({ permits: 2 })
  const waiting = billing
    .acquire('c2')
    .then(() => billing.acquire('a'))
    .catch(() => {})
  await waitForWaiters(billing, 'a')
  const url = await serve(createDashboard(billing))
  const fetchNames = async (query: string) => (await send(`${url}/locks.json?${query}`)).body.rows.map(({ name }: { name: string }) => name)
  expect(await fetchNames('search=BILL')).toEqual(['a', 'b', 'c2'])
  expect(await fetchNames('search=order%3D88')).toEqual(['b'])
  expect(await fetchNames(`search=${process.pid}&sort=name`)).toEqual(['a', 'b', 'c', 'c2'])
  expect(await fetchNames('search=nothing')).toEqual([])
  expect(await fetchNames('sort=waiting')).toEqual(['a', 'b', 'c', 'c2'])
  expect((await fetchNames('sort=held'))[0]).toBe('b')
  expect((await fetchNames('sort=waited'))[0]).toBe('a')
  await billing.close()
  await waiting
  expect((await send(`${url}/locks.json`)).body.problem).toBeUndefined()
})
