// In a real browser: every figure is true at a stated time, and agrees with what then happens.

import { setTimeout as delay } from 'node:timers/promises'
import type { Page } from 'playwright-core'
import { describe, expect, test } from 'vitest'
import { createDashboard } from '../../src/dashboard/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { findLowContrastText, getRow, isInViewport, linkTo, PHONE, useBrowser, waitForText } from '../support/dashboard/browser.js'
import { useHttpServer } from '../support/dashboard/http.js'
import { useLocksmiths, waitForWaiters } from '../support/locksmiths.js'
import { useRedis } from '../support/servers/redis.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const serve = useHttpServer()
const open = useBrowser()

const ignore = () => {}
const serveLocks = async (locksmith = makeLocksmith()) => `${await serve(createDashboard(locksmith, { allowRelease: true }))}/`

describe('in an outage', () => {
  /** Resolves to a proxy in front of the dashboard's server, one in front of its store, and the page's URL. */
  async function serveThroughProxies() {
    const store = await TcpProxy.start(redis.port)
    const url = await serveLocks(makeLocksmith({ url: `redis://127.0.0.1:${store.port}`, onWarning: ignore }))
    const server = await TcpProxy.start(Number(new URL(url).port))
    return { store, server, url: `http://127.0.0.1:${server.port}/` }
  }

  function cut(proxy: TcpProxy): void {
    proxy.refuse()
    proxy.resetConnections()
  }

  const getAgeSeconds = async (page: Page) => {
    const [, minutes = 0, seconds = 0] = /, (?:(\d+) min )?(?:(\d+) s )?old$/.exec(await page.locator('#data-time').innerText()) ?? []
    return 60 * Number(minutes) + Number(seconds)
  }

  test.each([
    ['the store refuses connections', 'store', cut],
    ['the store is silent', 'store', (proxy: TcpProxy) => proxy.blackHole()],
    ['the server is silent', 'server', (proxy: TcpProxy) => proxy.blackHole()],
  ] as const)('if %s, the clocks stop, and the age of the data stays in view', async (_, part, fail) => {
    const readers = makeLocksmith().readWriteLock('config').read
    for (let i = 0; i < 12; i++) await readers.acquire()
    const proxies = await serveThroughProxies()
    const page = await open(proxies.url + linkTo('config'), PHONE)
    await waitForText(page, '12 holders')
    await page.locator('#waiters').scrollIntoViewIfNeeded()
    fail(proxies[part])
    await waitForText(page, 'disconnected')

    // After midnight, the times get a date.
    const readFigures = async () => (await page.locator('#holding').innerText()).replaceAll(/since \w+ \d+,/g, 'since')
    const [before, ageSeconds] = [await readFigures(), await getAgeSeconds(page)]
    await expect.poll(() => getAgeSeconds(page), { timeout: 30_000 }).toBeGreaterThan(ageSeconds + 3)
    expect(await readFigures()).toEqual(before)
    for (const selector of ['#data-time', '#error']) expect(await isInViewport(page.locator(selector))).toBe(true)
    expect(await findLowContrastText(page)).toEqual([])
    if (part === 'store') {
      await page.reload()
      await waitForText(page, '12 holders')
      expect(await getAgeSeconds(page)).toBeGreaterThan(ageSeconds + 2)
    }

    proxies[part].heal()
    if (fail === cut) await proxies[part].accept()
    await waitForText(page, /^live$/)
    expect(await page.locator('#data-time').innerText()).not.toContain('old')
  })

  test("does not show one lock under another's address", async () => {
    const worker = makeLocksmith()
    await Promise.all([worker.acquire('a'), worker.acquire('b')])
    const { server, url } = await serveThroughProxies()
    const page = await open(url + linkTo('a'))
    await page.getByRole('button', { name: 'Force release' }).waitFor()
    cut(server)
    await page.goto(url + linkTo('b'))
    await waitForText(page, 'Cannot reach the dashboard server.')
    await expect.poll(() => page.title(), { timeout: 30_000 }).toBe('b · Locks')
    expect(await page.getByRole('main').innerText()).not.toMatch(/holder|Force release/)

    await server.accept()
    await page.getByRole('heading', { name: 'b', exact: true }).waitFor()
  })
})

test("the wait of a process's backlog does not restart when the lock changes hands", async () => {
  const worker = makeLocksmith()
  const page = await open(await serveLocks())
  for (let i = 0; i < 300; i++) worker.using('backlog', () => delay(200)).catch(ignore)
  // A grant, and with it a position in the store's queue, lasts for five seconds of handoffs.
  await getRow(page, 'backlog')
    .locator('.queue')
    .getByText(/^for ([89]|\d\d) s$/)
    .waitFor()
})

test('"next in" is when the first waiting call starts', async () => {
  const worker = makeLocksmith()
  const limiter = createRateLimiter(worker, 'api', { windowMs: 600_000, maxCalls: 2 })
  for (let i = 0; i < 10; i++) limiter.using({ waitMs: Number.POSITIVE_INFINITY }, ignore).catch(ignore)
  const page = await open(await serveLocks())
  await getRow(page, 'api').getByText('8', { exact: true }).waitFor()
  expect(await getRow(page, 'api').innerText()).toMatch(/next in (9|10) min/)
  await worker.close()
  await makeLocksmith().forceRelease('api:calls')
})

test('"not moving" marks neither a leader nor the read lock of an owner', async () => {
  const [holder, waiter] = [makeLocksmith(), makeLocksmith({ onWarning: ignore })]
  const lead = ({ signal }: { signal: AbortSignal }) => new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()))
  for (const candidate of [holder, waiter]) void candidate.lead('scheduler', lead)
  await waitForWaiters(holder, 'scheduler')
  await holder.readWriteLock('config').read.acquire({ owner: 'run-1', ttlMs: 600_000 })
  await holder.acquire('stuck')
  for (const name of ['config', 'stuck']) waiter.acquire(name, { waitMs: Number.POSITIVE_INFINITY }).catch(ignore)

  const page = await open(await serveLocks())
  await getRow(page, 'stuck').getByText('not moving').waitFor()
  expect(await page.getByText('not moving').count()).toBe(1)
  expect(await getRow(page, 'scheduler').innerText()).toContain('leader election')
})
