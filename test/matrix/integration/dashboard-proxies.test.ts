import { readFileSync } from 'node:fs'
import { createSecureServer } from 'node:http2'
import type { AddressInfo } from 'node:net'
import type { Page } from 'playwright-core'
import { describe, expect, test } from 'vitest'
import { createDashboard, type DashboardOptions } from '../../../src/dashboard/index.js'
import type { HeldLock } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { useBrowser } from '../../support/dashboard/browser.js'
import { useServing } from '../../support/dashboard/serving.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { PASSWORD, USER, useNginx } from '../../support/servers/nginx.js'
import { useRedis } from '../../support/servers/redis.js'
import { tlsFile } from '../../support/servers/tls.js'
import { eventually } from '../../support/util/until.js'

// The page in a real browser behind a real proxy. dashboard-hosts.test.ts has by which names it can be reached.

const make = useLocksmiths(useRedis())
const serve = useServing()
const start = useNginx()
const open = useBrowser()

const TOKEN = 'a-token-for-the-tests'
const ADVICE = 'proxy_set_header Host $http_host'

const sees = (page: Page, text: string | RegExp) => page.getByText(text).filter({ visible: true }).first().waitFor({ timeout: 30_000 })

/** A lock, and the address of a dashboard that can release it. */
async function serveHeld(options: DashboardOptions = {}): Promise<{ held: HeldLock; url: string }> {
  const locksmith = make({ store: new MemoryStore() })
  const held = await locksmith.acquire('job')
  return { held, url: await serve(createDashboard(locksmith, { allowRelease: true, ...options })) }
}

async function release(page: Page): Promise<void> {
  await page.getByRole('link', { name: 'job' }).click()
  await page.getByRole('button', { name: 'Release' }).first().click()
  await page.getByRole('dialog').getByRole('button', { name: 'Release' }).click()
}

const isLost = (held: HeldLock) => eventually(() => expect(held.state).toBe('lost'))

describe('nginx as it is installed', () => {
  test.each<[string, string]>([
    ['/locks/', ''],
    ['/locks/', '/'],
    ['/tools/locks/', '/locks/'],
  ])('shows the page at %s, and says what a release needs (path %j)', async (path, base) => {
    const { held, url } = await serveHeld()
    const port = await start(`location ${path} { proxy_pass ${url}${base}; }`)
    const page = await open(`http://tools.test:${port}${path}`)
    await release(page)
    await sees(page, ADVICE)
    held.assertHeld()
  })

  test('lets the page release a lock after that', async () => {
    const { held, url } = await serveHeld()
    const port = await start(`location /locks/ { proxy_pass ${url}; ${ADVICE}; }`)
    await release(await open(`http://tools.test:${port}/locks/`))
    await isLost(held)
  })

  test('needs no change for whoever has the token', async () => {
    const { held, url } = await serveHeld({ token: TOKEN })
    const port = await start(`location /locks/ { proxy_pass ${url}; }`)
    await release(await open(`http://tools.test:${port}/locks/#token=${TOKEN}`))
    await isLost(held)
  })

  test('needs no change over TLS', async () => {
    const { held, url } = await serveHeld({ hosts: ['tools.test'] })
    const port = await start(`location /locks/ { proxy_pass ${url}; }`, { tls: true })
    await release(await open(`https://tools.test:${port}/locks/`, { ignoreHTTPSErrors: true }))
    await isLost(held)
  })

  test('an address without the slash that the page needs says so', async () => {
    const { url } = await serveHeld()
    const port = await start(`location /locks { proxy_pass ${url}/; }`)
    await sees(await open(`http://tools.test:${port}/locks`), 'a slash at its end')
    const page = await open(`http://tools.test:${port}/locks/`)
    await sees(page, '1 name')
    expect(await page.getByText('a slash at its end').isVisible()).toBe(false)
  })
})

describe('a proxy that asks for a password', () => {
  test.each([
    ['typed', '', { httpCredentials: { username: USER, password: PASSWORD } }],
    ['in the address', `${USER}:${PASSWORD}@`, {}],
  ])('stands before a page that asks for a token: %s', async (_, login, options) => {
    const { held, url } = await serveHeld({ token: TOKEN })
    const port = await start(`location /locks/ { proxy_pass ${url}; }`, { password: true })
    const page = await open(`http://${login}tools.test:${port}/locks/`, options)
    const field = page.getByLabel('This page needs a token.')
    await field.fill('a-wrong-one')
    await page.keyboard.press('Enter')
    await sees(page, 'The token is not the right one.')
    await field.fill(TOKEN)
    await page.keyboard.press('Enter')
    await release(page)
    await isLost(held)
  })

  test('can log everybody in with the token', async () => {
    const { url } = await serveHeld({ token: TOKEN })
    const port = await start(`location /locks/ { proxy_pass ${url}; proxy_set_header Authorization "Bearer ${TOKEN}"; }`, {
      password: true,
    })
    await sees(await open(`http://${USER}:${PASSWORD}@tools.test:${port}/locks/`), '1 name')
  })
})

test('over HTTP/2 it is reached by its name alone, and can release a lock', async () => {
  const locksmith = make({ store: new MemoryStore() })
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
    await sees(await open(`https://other.test:${port}/`, { ignoreHTTPSErrors: true }), 'not known by the name other.test')
    await release(await open(`https://locks.test:${port}/`, { ignoreHTTPSErrors: true }))
    await isLost(held)
    expect([...versions]).toEqual(['2.0'])
  } finally {
    server.close()
  }
})

test('a page of another site can neither read the locks nor release one', async () => {
  const { held, url } = await serveHeld()
  const foreign = await serve((_, response) => response.setHeader('content-type', 'text/html').end('<p>elsewhere'))
  const page = await open(foreign.replace('127.0.0.1', 'other.test'))
  const code = (path: string, options: object) =>
    page.evaluate(`fetch(${JSON.stringify(url + path)}, ${JSON.stringify(options)}).then((reply) => reply.text(), () => 'refused')`)
  const query = `name=job&newestToken=${held.fencingToken}`
  expect(await code('/locks.json', {})).toBe('refused')
  for (const headers of [{}, { 'x-halocksmith': 'release' }, { 'x-halocksmith': 'release', 'x-halocksmith-token': '' }]) {
    expect(await code(`/release.json?${query}`, { method: 'POST', headers })).toBe('refused')
    await code(`/release.json?${query}`, { method: 'POST', headers, mode: 'no-cors' })
  }
  held.assertHeld()
})
