import { connect } from 'node:net'
import { Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { describe, expect, test } from 'vitest'
import { createDashboard } from '../../../src/dashboard/index.js'
import { PAGE } from '../../../src/dashboard/page.generated.js'
import type { Locksmith } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { send, useServing } from '../../support/dashboard/serving.js'
import { useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'
import { eventually } from '../../support/util/until.js'

// What the handler answers, and to whom. dashboard-page.test.ts has the page in a browser.

const redis = useRedis()
const make = useLocksmiths(redis)
const serve = useServing()
const inMemory = () => make({ store: new MemoryStore() })

const TOKEN = 'a-token-for-the-tests'
const FROM_PAGE = { 'x-halocksmith': 'release' }

describe('the page', () => {
  test.each(['', '/locks', '/a/b/locks'])('is served below %j, with what it loads', async (base) => {
    const url = await serve(createDashboard(inMemory()))
    const page = await send(`${url}${base}/`)
    expect(page).toMatchObject({ status: 200, headers: { 'content-type': 'text/html; charset=utf-8' } })
    const loaded = [...page.text.matchAll(/(?:src|href)="([^"#]+)"/g)].map(([, path]) => path as string)
    expect(loaded).toContain('main.mjs')
    for (const path of loaded) expect((await send(new URL(path, `${url}${base}/`).href)).status).toBe(200)
    if (base !== '') expect((await send(url + base)).headers.location).toBe('./locks/')
  })

  test('has less than 60 kB, and loads nothing from elsewhere', () => {
    const texts = [...PAGE.values()].map(({ text }) => text)
    expect(texts.reduce((sum, text) => sum + Buffer.byteLength(text), 0)).toBeLessThan(60_000)
    expect(texts.join('').replaceAll('http://www.w3.org/2000/svg', '')).not.toMatch(/https?:|url\(|@import/)
  })

  test('allows nothing inline, and no frame around it', async () => {
    const url = await serve(createDashboard(inMemory()))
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
    const url = await serve(createDashboard(inMemory()))
    expect((await send(url + path, {}, method)).status).toBe(status)
  })

  test.each(['GET', 'HEAD'])('is left alone where somebody else has answered %s', async (method) => {
    const dashboard = createDashboard(inMemory())
    const url = await serve((request, response) => {
      dashboard(request, response)
      // As Hono does with HEAD.
      queueMicrotask(() => response.writeHead(204).end())
    })
    for (const path of ['/', '/locks.json', '/nothing.txt']) expect((await send(url + path, {}, method)).status).toBe(204)
  })

  test('is never sent on to another site', async () => {
    const url = await serve(createDashboard(inMemory()))
    expect((await send(`${url}//evil`)).headers.location).toBe('./evil/')
    for (const path of ['//evil', '/javascript:alert(1)', '/https:', '/a?//evil']) {
      const { location = '' } = (await send(url + path)).headers
      expect(new URL(location, url + path).origin).toBe(url)
    }
  })

  test('survives any path', async () => {
    const url = await serve(createDashboard(inMemory()))
    for (const path of ['/a\x7f', '/a?\x7f', '/%', '/a?%&name=%ff', 'a', '*', '/\xe9', 'http://other.example/a']) {
      const socket = connect(Number(new URL(url).port), '127.0.0.1')
      socket.end(Buffer.from(`GET ${path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n`, 'latin1'))
      expect(String(await socket.toArray())).toMatch(/^HTTP\/1.1 [2-4]/)
    }
    expect((await send(`${url}/`)).status).toBe(200)
  })

  test('works in Express and in NestJS, behind their parsers of bodies', async () => {
    const locksmith = inMemory()
    await locksmith.acquire('a')
    @Module({})
    class AppModule {}
    const app = await NestFactory.create(AppModule, { logger: false })
    app.use('/admin/locks', createDashboard(locksmith, { allowRelease: true }))
    await app.listen(0, '127.0.0.1')
    try {
      const url = `http://127.0.0.1:${app.getHttpServer().address().port}/admin/locks`
      expect((await send(url)).headers.location).toBe('./locks/')
      expect((await send(`${url}/`)).text).toContain('<title>Locks</title>')
      const { newestToken } = (await send(`${url}/locks.json?name=a`)).body
      const headers = { ...FROM_PAGE, 'content-type': 'application/json' }
      const reply = await send(`${url}/release.json?name=a&newestToken=${newestToken}`, headers, 'POST')
      expect(reply).toMatchObject({ status: 200, body: { released: 1 } })
    } finally {
      await app.close()
    }
  })
})

describe('who may see it', () => {
  test('with a token, those who have it', async () => {
    const url = await serve(createDashboard(inMemory(), { token: TOKEN }))
    const ask = async (authorization?: string) =>
      (await send(`${url}/locks.json`, authorization === undefined ? {} : { authorization })).status
    expect([await ask(), await ask(`Bearer ${TOKEN}x`), await ask(TOKEN), await ask('Bearer ')]).toEqual([401, 401, 401, 401])
    expect(await ask(`Bearer ${TOKEN}`)).toBe(200)
    // It has no locks in it, and asks for the token.
    expect((await send(`${url}/`)).status).toBe(200)
  })

  test('a token has a header of its own beside the password for a proxy', async () => {
    const url = await serve(createDashboard(inMemory(), { token: TOKEN }))
    const ask = (token: string, authorization = 'Basic b3BzOnNlY3JldA==') =>
      send(`${url}/locks.json`, { authorization, 'x-halocksmith-token': token })
    expect((await ask(TOKEN)).status).toBe(200)
    // With 401 a browser would forget that password.
    for (const wrong of ['', `${TOKEN}x`]) expect(await ask(wrong)).toMatchObject({ status: 403, body: { needsToken: true } })
    expect((await ask('', `Bearer ${TOKEN}`)).status).toBe(200)
  })
})

describe('a release by force', () => {
  async function serveHeld(options = {}): Promise<{ locksmith: Locksmith; url: string; release: string }> {
    const locksmith = make()
    await locksmith.acquire('a b&c')
    const url = await serve(createDashboard(locksmith, { allowRelease: true, ...options }))
    const { held } = await locksmith.query()
    return { locksmith, url, release: `${url}/release.json?name=a+b%26c&newestToken=${held[0]?.fencingToken}` }
  }
  const countOf = async (locksmith: Locksmith) => (await locksmith.query()).held.length

  test.each<[string, Record<string, string>]>([
    ['the page itself', { 'sec-fetch-site': 'same-origin', origin: 'https://behind-a-proxy.example' }],
    ['a program that is no browser', {}],
    ['the page behind a proxy that writes the usual port', { origin: 'http://locks.example', host: 'locks.example:80' }],
  ])('comes from %s', async (_, headers) => {
    const { locksmith, release } = await serveHeld()
    expect((await send(release, { ...FROM_PAGE, ...headers }, 'POST')).body).toEqual({ released: 1 })
    expect(await countOf(locksmith)).toBe(0)
  })

  test.each<[string, object, Record<string, string>, status: number]>([
    ['knows the token', { token: TOKEN }, { 'x-halocksmith-token': TOKEN }, 200],
    ['has the token from a proxy', { token: TOKEN }, { authorization: `Bearer ${TOKEN}` }, 403],
    ['has a name that was let in', { hosts: ['locks.example'] }, { 'x-forwarded-host': 'locks.example:8080, locks.example' }, 200],
    ['says so itself', {}, { 'x-forwarded-host': 'locks.example:8080' }, 403],
    ['says so of another port', { hosts: ['locks.example'] }, { 'x-forwarded-host': 'locks.example' }, 403],
  ])('over HTTP behind a proxy that changes Host, a page that %s: %#', async (_, options, headers, status) => {
    const { release } = await serveHeld(options)
    const reply = await send(release, { ...FROM_PAGE, origin: 'http://locks.example:8080', ...headers }, 'POST')
    expect(reply.status).toBe(status)
    if (status === 403) expect(reply.body.error).toContain('proxy_set_header Host $http_host')
  })

  test.each<[string, Record<string, string>]>([
    ['a form of another site', { origin: 'http://other.example', 'x-halocksmith': '' }],
    ['a script of another site, over HTTP', { origin: 'http://other.example' }],
    ['a script of another site, over HTTPS', { origin: 'https://127.0.0.1', 'sec-fetch-site': 'cross-site' }],
    ['another port of this machine', { origin: 'http://127.0.0.1:1' }],
    ['a page without an origin', { origin: 'null' }],
    ['a neighbour of its site', { 'sec-fetch-site': 'same-site' }],
  ])('does not come from %s', async (_, headers) => {
    const { locksmith, release } = await serveHeld()
    expect((await send(release, { ...FROM_PAGE, ...headers }, 'POST')).status).toBe(403)
    expect(await countOf(locksmith)).toBe(1)
  })

  test('needs the option, the method and the token', async () => {
    const readOnly = await serveHeld({ allowRelease: false })
    expect((await send(readOnly.release, FROM_PAGE, 'POST')).status).toBe(403)
    expect((await send(`${readOnly.url}/locks.json`)).body.allowRelease).toBe(false)
    await readOnly.locksmith.forceRelease('a b&c')
    const { locksmith, release } = await serveHeld({ token: TOKEN })
    expect((await send(release, FROM_PAGE)).status).toBe(405)
    expect((await send(release, FROM_PAGE, 'POST')).status).toBe(401)
    expect(await countOf(locksmith)).toBe(1)
    expect((await send(release, { ...FROM_PAGE, authorization: `Bearer ${TOKEN}` }, 'POST')).status).toBe(200)
  })

  test('spares a holder who came while somebody thought about it', async () => {
    const { locksmith, release, url } = await serveHeld()
    await locksmith.forceRelease('a b&c')
    const next = await make().acquire('a b&c')
    expect((await send(release, FROM_PAGE, 'POST')).status).toBe(409)
    next.assertHeld()
    expect((await send(`${url}/release.json`, FROM_PAGE, 'POST')).status).toBe(400)
    expect((await send(`${url}/release.json?name=${'x'.repeat(600)}`, FROM_PAGE, 'POST')).status).toBe(400)
  })
})

describe('the server is asked', () => {
  test('once a second for any number of pages, and not when nobody looks', async () => {
    const locksmith = make()
    await locksmith.acquire('a')
    const url = await serve(createDashboard(locksmith))
    await send(`${url}/locks.json`)
    const { result: answers, calls } = await redis.countCommands(async () => {
      const untilMs = performance.now() + 2_500
      const pages = Array.from({ length: 5 }, async () => {
        let answers = 0
        for (; performance.now() < untilMs; answers++) await send(`${url}/locks.json`)
        return answers
      })
      return (await Promise.all(pages)).reduce((sum, count) => sum + count, 0)
    })
    expect(answers).toBeGreaterThan(20)
    expect(calls.scan).toBeGreaterThanOrEqual(1)
    expect(calls.scan).toBeLessThanOrEqual(3)
    const idle = await redis.countCommands(() => new Promise((resolve) => setTimeout(resolve, 1_500)))
    expect(idle.calls.scan).toBeUndefined()
  })

  test('and when it does not answer, what was seen last stays, and says so', async () => {
    const locksmith = make()
    await locksmith.acquire('a')
    const url = await serve(createDashboard(locksmith))
    const look = async () => (await send(`${url}/locks.json`)).body
    expect(await look()).toMatchObject({ names: 1, rows: [{ name: 'a' }] })
    await redis.server.kill()
    await eventually(async () => expect(await look()).toMatchObject({ names: 1, problem: expect.stringContaining('did not answer') }))
    await redis.server.start()
    await eventually(async () => expect((await look()).problem).toBeUndefined())
  })
})

test('names are found by all that is known of them, and sorted', async () => {
  const store = new MemoryStore()
  const [one, other] = [make({ store, name: 'Billing' }), make({ store })]
  await one.acquire('b', { metadata: { order: '8841' } })
  await other.acquire('a')
  await other.semaphore('c', 3).acquire({ permits: 2 })
  const waiting = one
    .acquire('c2')
    .then(() => one.acquire('a'))
    .catch(() => {})
  await waitersOf(one, 'a')
  const url = await serve(createDashboard(one))
  const look = async (query: string) => (await send(`${url}/locks.json?${query}`)).body.rows.map(({ name }: { name: string }) => name)
  expect(await look('search=BILL')).toEqual(['a', 'b', 'c2'])
  expect(await look('search=order%3D88')).toEqual(['b'])
  expect(await look(`search=${process.pid}&sort=name`)).toEqual(['a', 'b', 'c', 'c2'])
  expect(await look('search=nothing')).toEqual([])
  expect(await look('sort=waiting')).toEqual(['a', 'b', 'c', 'c2'])
  expect((await look('sort=held'))[0]).toBe('b')
  expect((await look('sort=waited'))[0]).toBe('a')
  await one.close()
  await waiting
  expect((await send(`${url}/locks.json`)).body.problem).toBeUndefined()
})
