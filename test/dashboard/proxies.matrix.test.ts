// Needs Chromium and nginx.

import { readFileSync } from 'node:fs'
import { createSecureServer } from 'node:http2'
import type { AddressInfo } from 'node:net'
import type { Page } from 'playwright-core'
import { describe, expect, test } from 'vitest'
import { createDashboard, type DashboardOptions } from '../../src/dashboard/index.js'
import type { HeldLock } from '../../src/index.js'
import { MemoryStore } from '../../src/memory.js'
import { useBrowser } from '../support/dashboard/browser.js'
import { mount, useHttpServer } from '../support/dashboard/http.js'
import { getGuideBlock, replaceInExample } from '../support/guides.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { PASSWORD, USER, useNginx } from '../support/servers/nginx.js'
import { useRedis } from '../support/servers/redis.js'
import { tlsFile } from '../support/servers/tls.js'
import { eventually } from '../support/util/until.js'

// The dashboard in a real browser behind a real proxy. test/dashboard/hosts.ci.test.ts covers the allowed hostnames.

const createTestLocksmith = useLocksmiths(useRedis())
const serve = useHttpServer()
const startNginx = useNginx()
const openPage = useBrowser()

const TOKEN = 'a-token-for-the-tests'
const HOST_DIRECTIVE = 'proxy_set_header Host $http_host'

const waitForText = (page: Page, text: string | RegExp) =>
  page.getByText(text).filter({ visible: true }).first().waitFor({ timeout: 30_000 })

/** Returns a held lock, and the URL of an application with a dashboard that can release it. */
async function serveHeld(options: DashboardOptions = {}): Promise<{ held: HeldLock; url: string }> {
  const locksmith = createTestLocksmith({ store: new MemoryStore() })
  const held = await locksmith.acquire('job')
  return { held, url: await serve(mount(createDashboard(locksmith, { allowRelease: true, ...options }))) }
}

async function release(page: Page): Promise<void> {
  await page.getByRole('link', { name: 'job' }).click()
  await page.getByRole('button', { name: 'Release' }).first().click()
  await page.getByRole('dialog').getByRole('button', { name: 'Release' }).click()
}

/** A release first waits until the grant is eight seconds old. */
const expectLost = (held: HeldLock) => eventually(() => expect(held.state).toBe('lost'), { timeoutMs: 30_000 })

describe('nginx with its default configuration', () => {
  test.each<[string, string]>([
    ['/locks/', ''],
    ['/locks/', '/'],
    ['/tools/locks/', '/locks/'],
  ])('serves the dashboard at %s, which explains the setting that a release needs (path %j)', async (path, base) => {
    const { held, url } = await serveHeld()
    const port = await startNginx(`location ${path} { proxy_pass ${url}${base}; }`)
    const page = await openPage(`http://tools.test:${port}${path}`)
    await release(page)
    await waitForText(page, HOST_DIRECTIVE)
    held.assertHeld()
  })

  test('allows a release once the Host header is forwarded, as in the manual', async () => {
    const { held, url } = await serveHeld()
    const location = getGuideBlock('dashboard', 'Reverse proxies', 'nginx')
    expect(location).toContain(HOST_DIRECTIVE)
    const port = await startNginx(replaceInExample(location, { 'http://127.0.0.1:7420': url }, 'the location'))
    await release(await openPage(`http://tools.test:${port}/locks/`))
    await expectLost(held)
  })

  test('allows a release with the token, without further configuration', async () => {
    const { held, url } = await serveHeld({ token: TOKEN })
    const port = await startNginx(`location /locks/ { proxy_pass ${url}; }`)
    await release(await openPage(`http://tools.test:${port}/locks/#token=${TOKEN}`))
    await expectLost(held)
  })

  test('allows a release over TLS, without further configuration', async () => {
    const { held, url } = await serveHeld({ hosts: ['tools.test'] })
    const port = await startNginx(`location /locks/ { proxy_pass ${url}; }`, { tls: true })
    await release(await openPage(`https://tools.test:${port}/locks/`, { ignoreHTTPSErrors: true }))
    await expectLost(held)
  })

  test('shows a hint if the URL lacks the trailing slash', async () => {
    const { url } = await serveHeld()
    const port = await startNginx(`location /locks { proxy_pass ${url}/; }`)
    await waitForText(await openPage(`http://tools.test:${port}/locks`), 'Add a trailing slash')
    const page = await openPage(`http://tools.test:${port}/locks/`)
    await waitForText(page, '1 lock')
    expect(await page.getByText('Add a trailing slash').isVisible()).toBe(false)
  })
})

describe('a proxy with basic authentication', () => {
  test.each([
    ['at the prompt', '', { httpCredentials: { username: USER, password: PASSWORD } }],
    ['in the URL', `${USER}:${PASSWORD}@`, {}],
  ])('works in front of a dashboard that requires a token, with credentials %s', async (_, login, options) => {
    const { held, url } = await serveHeld({ token: TOKEN })
    const port = await startNginx(`location /locks/ { proxy_pass ${url}; }`, { password: true })
    const page = await openPage(`http://${login}tools.test:${port}/locks/`, options)
    const field = page.getByLabel('Access token')
    await field.fill('a-wrong-one')
    await page.keyboard.press('Enter')
    await waitForText(page, 'Invalid access token.')
    await field.fill(TOKEN)
    await page.keyboard.press('Enter')
    await release(page)
    await expectLost(held)
  })

  test('can supply the token for all users', async () => {
    const { url } = await serveHeld({ token: TOKEN })
    const port = await startNginx(`location /locks/ { proxy_pass ${url}; proxy_set_header Authorization "Bearer ${TOKEN}"; }`, {
      password: true,
    })
    await waitForText(await openPage(`http://${USER}:${PASSWORD}@tools.test:${port}/locks/`), '1 lock')
  })
})

test('over HTTP/2, accepts only its configured hostname and can release a lock', async () => {
  const locksmith = createTestLocksmith({ store: new MemoryStore() })
  const held = await locksmith.acquire('job')
  const dashboard = createDashboard(locksmith, { allowRelease: true, hosts: ['locks.test'] })
  const [key, cert] = ['server.key', 'server.pem'].map((name) => readFileSync(tlsFile(name)))
  const versions = new Set<string>()
  const server = createSecureServer({ key, cert }, (request, response) => {
    versions.add(request.httpVersion)
    dashboard(request as never, response as never)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const { port } = server.address() as AddressInfo
  try {
    await waitForText(await openPage(`https://other.test:${port}/`, { ignoreHTTPSErrors: true }), 'Host other.test is not allowed')
    await release(await openPage(`https://locks.test:${port}/`, { ignoreHTTPSErrors: true }))
    await expectLost(held)
    expect([...versions]).toEqual(['2.0'])
  } finally {
    server.close()
  }
})

test('a cross-origin page can neither read nor release locks', async () => {
  const { held, url } = await serveHeld()
  const foreign = await serve((_, response) => response.setHeader('content-type', 'text/html').end('<p>elsewhere'))
  const page = await openPage(foreign.replace('127.0.0.1', 'other.test'))
  const fetchFromPage = (path: string, options: object) =>
    page.evaluate(`fetch(${JSON.stringify(url + path)}, ${JSON.stringify(options)}).then((reply) => reply.text(), () => 'refused')`)
  const query = `name=job&holder=${held.fencingToken}`
  expect(await fetchFromPage('/locks.json', {})).toBe('refused')
  for (const headers of [{}, { 'x-halocksmith': 'release' }, { 'x-halocksmith': 'release', 'x-halocksmith-token': '' }]) {
    expect(await fetchFromPage(`/release.json?${query}`, { method: 'POST', headers })).toBe('refused')
    await fetchFromPage(`/release.json?${query}`, { method: 'POST', headers, mode: 'no-cors' })
  }
  held.assertHeld()
})
