import pg from 'pg'
import { describe, expect, test } from 'vitest'
import { createDashboard } from '../../src/dashboard/index.js'
import { guard } from '../../src/fence/index.js'
import { createLocksmith, type Locksmith } from '../../src/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { findLowContrastText, getRow, linkTo, useBrowser, waitForText } from '../support/dashboard/browser.js'
import { exampleReply } from '../support/dashboard/example.js'
import { proxyTo, useHttpServer } from '../support/dashboard/http.js'
import { beginGracePeriod } from '../support/faults/grace-period.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { useLocksmiths, waitForWaiters, waitUntilFree } from '../support/locksmiths.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { eventually } from '../support/util/until.js'

// The dashboard page in a real browser, with a Redis server. The HTTP handler has its own tests.

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const serve = useHttpServer()
const open = useBrowser()

async function serveLocks(options = {}): Promise<{ locksmith: Locksmith; url: string }> {
  const locksmith = makeLocksmith({ name: 'dashboard' })
  return { locksmith, url: `${await serve(createDashboard(locksmith, options))}/` }
}

test('updates as a lock is acquired, a waiter joins and the holder releases', async () => {
  const { url } = await serveLocks()
  const page = await open(url)
  await waitForText(page, 'No locks are held')
  const [first, second] = [makeLocksmith({ name: 'first' }), makeLocksmith({ name: 'second' })]
  const held = await first.acquire('invoice:42', { metadata: { order: '8841' } })
  await getRow(page, 'invoice:42').getByText('first').waitFor()
  expect(await getRow(page, 'invoice:42').innerText()).toMatch(new RegExp(`PID ${process.pid}\\s+order=8841`))
  const next = second.acquire('invoice:42')
  await getRow(page, 'invoice:42').getByText('1', { exact: true }).waitFor()
  await page.getByRole('link', { name: 'invoice:42' }).click()
  await waitForText(page, '1 waiter')
  await waitForText(page, String(held.fencingToken))
  await held.release()
  await waitForText(page, 'No waiters')
  const { fencingToken } = await next
  await waitForText(page, String(fencingToken))
  expect(await page.locator('#holding').innerText()).toContain('second')
  await (await next).release()
  await waitForText(page, 'No holders')
  await page.getByRole('link', { name: 'All locks' }).click()
  await waitForText(page, 'No locks are held')
})

test('explains a grace period on both pages, until it ends', async () => {
  await beginGracePeriod({ url: redis.url }, () => redis.server.restart({ keepData: true }))
  const { url } = await serveLocks()
  makeLocksmith({ name: 'billing', onWarning() {} })
    .acquire('invoice:42')
    .catch(() => {})
  const page = await open(url)
  const reason = /New locks wait, because the server was restarted .* ends in \d+ s/
  await waitForText(page, reason)
  await getRow(page, 'invoice:42').waitFor()
  expect(await findLowContrastText(page)).toEqual([])
  await page.getByRole('link', { name: 'invoice:42' }).click()
  await waitForText(page, 'No waiters')
  await waitForText(page, reason)

  await redis.flush()
  await page.getByText(reason).waitFor({ state: 'hidden' })
})

test('shows the store, and how much of a semaphore is in use', async () => {
  const { locksmith, url } = await serveLocks()
  const encoders = locksmith.semaphore('encoders', 5)
  const locks = [await encoders.acquire({ permits: 3 }), await encoders.acquire({ permits: 2 })]
  const page = await open(url)
  await getRow(page, 'encoders').getByText('5 of 5 permits in use').waitFor()
  expect(await page.locator('#store').innerText()).toContain(`Redis 127.0.0.1:${redis.port}`)
  await page.getByRole('link', { name: 'encoders' }).click()
  await waitForText(page, '2 holders, 5 of 5 permits in use')
  await Promise.all(locks.map((lock) => lock.release()))
})

test('names the owner of a lock before its process, and lists waiting runs instead of their turns', async () => {
  const { url } = await serveLocks({ allowRelease: true })
  const [api, ttlMs] = [makeLocksmith({ name: 'api' }), 3_600_000]
  await api.acquire('cart:7', { owner: 'run-42', ttlMs })
  const waiting = api.acquire('cart:7', { owner: 'run-43', ttlMs, waitMs: ttlMs, idempotent: true })
  await waitForWaiters(api, 'cart:7')
  const [turn] = (await api.query({ prefix: 'idempotent:' })).held
  const last = api.acquire('cart:7', { owner: 'run-44', ttlMs, waitMs: ttlMs, idempotent: true })
  const page = await open(url)
  expect(await getRow(page, 'cart:7').innerText()).toMatch(/owner run-42\s+acquired by api \(/)
  expect(await page.locator('#rows').innerText()).not.toContain('idempotent:')
  expect(await page.locator('#held').innerText()).toBe('1')
  await page.goto(url + linkTo(turn!.name))
  await waitForText(page, 'Attempts of owner run-43 to acquire cart:7 take turns under this lock.')
  await page.locator('#turn').getByRole('link').click()
  await waitForText(page, 'owner run-44')
  expect(await page.locator('#turn').isVisible()).toBe(false)
  expect(await page.locator('#holding').innerText()).toMatch(/^owner run-42.*acquired by\s+api \(/s)
  expect(await page.locator('#queue').innerText()).toMatch(/owner run-43.*requested by\s+api \(/s)
  await page.getByRole('button', { name: 'Force release' }).click()
  expect(await page.getByRole('dialog').innerText()).toMatch(/owner run-42\s+held for .* meant to outlive its process/s)
  await page.locator('#confirm-release').click()
  await (await waiting).release()
  await (await last).release()
})

describe('on a store with guard()', () => {
  const postgres = usePostgres()

  test('points to an open transaction before and after a forced release', async ({ onTestFinished }) => {
    const connect = () => createLocksmith({ url: postgres.url, onWarning() {} })
    const [holder, waiter, client] = [connect(), connect(), new pg.Client(postgres.url)]
    onTestFinished(async () => void (await Promise.all([client.end(), holder.close(), waiter.close()])))
    const page = await open(`${await serve(createDashboard(waiter, { allowRelease: true }))}/${linkTo('stock')}`)
    await waitForText(page, 'If requests for it still time out')

    const lock = await holder.acquire('stock')
    await client.connect()
    await client.query('BEGIN')
    await guard(lock, client)
    await page.getByRole('button', { name: 'Force release' }).click()
    expect(await page.locator('#wait-hint').isVisible()).toBe(false)
    expect(await page.locator('#warning').innerText()).toContain('guard() still blocks the lock until it ends')
    const waiting = waiter.using('stock', ({ fencingToken }) => fencingToken)
    await page.locator('#confirm-release').click()
    await waitForText(page, 'may block the lock without being listed')
    expect(await findLowContrastText(page)).toEqual([])
    await page.getByRole('link', { name: 'All locks' }).click()
    await waitForText(page, 'an open transaction may block it')
    expect(await getRow(page, 'stock').innerText()).toContain('not moving')
    expect(await findLowContrastText(page)).toEqual([])
    await page.getByRole('link', { name: 'stock' }).click()
    await page.getByRole('link', { name: 'docs/errors.md#an-open-transaction' }).click()
    await waitForText(page, 'pg_terminate_backend')

    await client.query('ROLLBACK')
    expect(await waiting).toBeGreaterThan(lock.fencingToken)
  })
})

describe('a rate limiter', () => {
  test('names the lock of its slots while a call hangs', async () => {
    const { locksmith, url } = await serveLocks()
    const page = await open(url + linkTo('llm'))
    const { using } = createRateLimiter(locksmith, 'llm', { windowMs: 1_000, maxCalls: 5, concurrency: 1 })
    await using(() => waitForText(page, 'If the calls hang, force-release the lock llm:concurrency.'))
    await page.locator('#wait-hint').waitFor({ state: 'hidden' })
  })

  test('offers to release the slots of calls that hang, instead of a reset', async () => {
    const { locksmith, url } = await serveLocks({ allowRelease: true })
    const limits = { windowMs: 600_000, maxCalls: 5, concurrency: 1 }
    createRateLimiter(locksmith, 'llm', limits)
      .using(() => new Promise(() => {}))
      .catch(() => {})
    const page = await open(url)
    await waitForText(page, '1 of 1 slot')
    const waiting = createRateLimiter(makeLocksmith(), 'llm', limits).using({ waitMs: 60_000 }, () => 'started')
    await waitForText(page, 'not moving')
    await page.getByRole('link', { name: 'llm' }).click()
    await page.locator('#wait-hint').getByRole('link', { name: 'llm:concurrency' }).waitFor()
    expect(await page.locator('#reset').isVisible()).toBe(false)

    await page.getByRole('button', { name: 'Force release slots' }).click()
    await waitForText(page, 'Force-release llm:concurrency?')
    await page.locator('#confirm-release').click()
    expect(await waiting).toBe('started')
  })

  /** Uses up the quota, and leaves one call waiting. */
  async function exhaust(locksmith: Locksmith): Promise<{ waiting: Promise<string> }> {
    const { using } = createRateLimiter(locksmith, 'llm', { windowMs: 600_000, maxCalls: 5 })
    for (let i = 0; i < 5; i++) await using(() => {})
    const waiting = using({ waitMs: Number.POSITIVE_INFINITY }, () => 'started')
    await waitForWaiters(locksmith, 'llm:calls')
    return { waiting }
  }

  test('is one row beside a lock of the same name, and is reset after confirmation', async () => {
    const { locksmith, url } = await serveLocks({ allowRelease: true })
    const lock = await locksmith.acquire('llm')
    const { waiting } = await exhaust(locksmith)
    const page = await open(url)
    const limiterRow = getRow(page, 'llm').filter({ hasText: 'rate limiter' })
    expect(await limiterRow.innerText()).toMatch(/5 of 5 calls\s+next in \d+ min.*\s+1\s+for /)
    expect(await page.locator('#rows tr').count()).toBe(2)
    expect(await page.locator('#held').innerText()).toBe('1')
    await limiterRow.getByRole('link').click()
    await waitForText(page, 'An ordinary lock has the same name')
    expect(await page.locator('#gauges').innerText()).toMatch(/calls\s+5 of 5/)
    expect(await page.locator('#limiter-state').innerText()).toMatch(/^1 waiting, next in /)
    expect(await findLowContrastText(page)).toEqual([])
    await page.getByRole('button', { name: 'Reset rate limiter' }).click()
    expect(await page.getByRole('dialog').innerText()).toMatch(
      /Reset the rate limiter llm\?\s+This frees its used quota and ends any pause/,
    )
    await page.getByRole('button', { name: 'Reset', exact: true }).click()
    expect(await waiting).toBe('started')
    await page.locator('#gauges').getByText('1 of 5').waitFor()
    expect(await page.locator('#gauges progress').getAttribute('value')).toBe('0.2')
    lock.assertHeld()
    await locksmith.forceRelease('llm:calls')
  })

  test('shows a pause, in dark mode too', async () => {
    const { locksmith, url } = await serveLocks()
    await createRateLimiter(locksmith, 'llm', { windowMs: 60_000, maxCalls: 5 }).pause(600_000)
    const page = await open(url, { colorScheme: 'dark' })
    expect(await getRow(page, 'llm').innerText()).toMatch(/0 of 5 calls\s+paused for \d+ min/)
    expect(await findLowContrastText(page)).toEqual([])
    await page.getByRole('link', { name: 'llm' }).click()
    await waitForText(page, 'its pause ends in')
    expect(await page.getByRole('button', { name: 'Reset rate limiter' }).count()).toBe(0)
    await locksmith.forceRelease('llm:calls')
  })

  test('offers a reset instead of a force release on the page of its quota', async () => {
    const { locksmith, url } = await serveLocks({ allowRelease: true })
    const { waiting } = await exhaust(locksmith)
    const page = await open(url + linkTo('llm:calls'))
    await waitForText(page, 'This lock is part of the rate limiter llm.')
    expect(await page.locator('#holding').innerText()).toMatch(/owner\s+rate-limit/)
    expect(await page.getByRole('main').getByRole('button').allInnerTexts()).toEqual(['Reset rate limiter'])
    await page.getByRole('button', { name: 'Reset rate limiter' }).click()
    await page.getByRole('button', { name: 'Reset', exact: true }).click()
    expect(await waiting).toBe('started')
    await locksmith.forceRelease('llm:calls')
  })
})

describe('a lock in the SQLite store', () => {
  test('is shown as bound to its process', async () => {
    const locksmith = makeLocksmith({ url: `file:${createTempDir()}` })
    await locksmith.acquire('invoice:42')
    const page = await open(`${await serve(createDashboard(locksmith))}/${linkTo('invoice:42')}`)
    await waitForText(page, 'until the process exits')
  })
})

test('the chart has one line for holders and one for waiters, as in the picture in the docs', async () => {
  const { url } = await serveLocks()
  const page = await open('about:blank', { viewport: { width: 900, height: 590 } })
  const reply = exampleReply()
  await page.route('**/locks.json?*', (route) => route.fulfill({ json: reply }))
  await page.goto(url)
  await getRow(page, 'invoice:8841').waitFor()
  const lines = await page.locator('#chart path').evaluateAll((paths) => paths.map((path) => path.getAttribute('d') ?? ''))
  expect(lines.map((line) => line.match(/[\d.]+[ ,][\d.]+/g)?.length)).toEqual([reply.history.length, reply.history.length])
  // See `npm run docs:dashboard`.
  const { HALOCKSMITH_PICTURE: path } = process.env
  if (path !== undefined) await page.screenshot({ path })
})

describe('force release', () => {
  test('asks for confirmation, then grants the lock to the next waiter', async () => {
    const { locksmith, url } = await serveLocks({ allowRelease: true })
    const held = await makeLocksmith({ name: 'hung' }).acquire('job')
    const next = locksmith.acquire('job')
    await waitForWaiters(locksmith, 'job')
    const page = await open(url + linkTo('job'))
    const button = page.getByRole('button', { name: 'Force release' })
    await button.click()
    expect(await page.getByRole('dialog').innerText()).toMatch(/Force-release job\?\s+hung\s+held for .*PID/s)
    await page.getByRole('button', { name: 'Cancel' }).click()
    held.assertHeld()
    await button.click()
    await page.getByRole('button', { name: 'Release', exact: true }).click()
    await waitForText(page, 'Released 1 holder of')
    await next
    await eventually(async () => expect(held.state).toBe('lost'))
  })

  test('releases one of several holders, and says that the others keep the lock', async () => {
    const { locksmith, url } = await serveLocks({ allowRelease: true })
    const slots = locksmith.semaphore('encode', 3)
    const held = [await slots.acquire(), await slots.acquire(), await slots.acquire()]
    const page = await open(url + linkTo('encode'))
    await page.getByRole('button', { name: 'Force release all 3' }).waitFor()
    await page
      .getByRole('listitem')
      .filter({ hasText: String(held[1]?.fencingToken) })
      .getByRole('button', { name: 'Release' })
      .click()
    expect(await page.getByRole('dialog').innerText()).toMatch(/held for .*2 other holders keep the lock\./s)
    await page.getByRole('dialog').getByRole('button', { name: 'Release' }).click()
    await waitForText(page, 'Released 1 holder of')
    await eventually(async () => expect(held.map(({ state }) => state)).toEqual(['held', 'lost', 'held']))
  })

  test('is not offered without the option', async () => {
    const { locksmith, url } = await serveLocks()
    await locksmith.acquire('job')
    const page = await open(url + linkTo('job'))
    await waitForText(page, '1 holder')
    expect(await page.getByRole('button', { name: 'Force release' }).count()).toBe(0)
  })
})

test('shows an alert during a server outage and recovers afterwards', async () => {
  const { locksmith, url } = await serveLocks()
  await locksmith.acquire('a')
  const page = await open(url)
  await getRow(page, 'a').waitFor()
  await redis.server.kill()
  await page.getByRole('alert').getByText('is out of date').waitFor({ timeout: 30_000 })
  expect(await getRow(page, 'a').count()).toBe(1)
  await redis.server.start()
  await page.getByRole('alert').waitFor({ state: 'hidden', timeout: 30_000 })
  await waitForText(page, 'live')
})

test('does not claim that no locks are held while the state is unknown', async () => {
  const { locksmith, url } = await serveLocks()
  await locksmith.acquire('a')
  await redis.server.kill()
  const page = await open(url)
  await page.getByRole('alert').getByText('Cannot load the locks').waitFor({ timeout: 30_000 })
  expect(await page.locator('main').innerText()).not.toMatch(/no locks|holders/i)
  await redis.server.start()
  await waitForText(page, /holders/)
})

test('renders untrusted names, labels and metadata as text', async () => {
  const { locksmith, url } = await serveLocks()
  const markup = '<img src=x onerror="document.title=1"><script>document.title=1</script>'
  const names = [markup, '\u202egnp.exe', 'a\u0000b\u001b[31m', 'שלום עולם', 'x'.repeat(512), '', '__proto__', 'a&name=b#c%20+d']
  for (const name of names) await makeLocksmith({ name: markup }).acquire(name, { metadata: { [markup]: markup } })
  const page = await open(url)
  await waitForText(page, `${names.length} locks`)
  expect(await page.locator('main img, main script').count()).toBe(0)
  const linkTexts = await page.getByRole('row').getByRole('link').allInnerTexts()
  expect(linkTexts).toEqual(
    expect.arrayContaining([markup, '\\u202egnp.exe', 'a\\u0000b\\u001b[31m', 'שלום עולם', '(empty name)', '__proto__']),
  )
  for (const [i, name] of names.entries()) {
    await page.goto(url + linkTo(name))
    await waitForText(page, '1 holder')
    if (i === 0) expect(await page.locator('#holding').innerText()).toContain(markup)
    expect(await page.evaluate('document.documentElement.scrollWidth - innerWidth')).toBeLessThanOrEqual(0)
  }
  expect(await page.title()).toContain('Locks')
  await locksmith.close()
})

test('lists and searches 10,000 names', async () => {
  const { locksmith, url } = await serveLocks()
  const names = Array.from({ length: 10_000 }, (_, i) => `order:${i}`)
  await Promise.all(names.map((name) => locksmith.acquire(name, { ttlMs: 600_000 })))
  const page = await open(url)
  await waitForText(page, '10,000 locks. Showing the first 200')
  await page.getByRole('searchbox').fill('order:7777')
  await waitForText(page, '1 of 10,000 locks')
  expect(await page.getByRole('row').getByRole('link').allInnerTexts()).toEqual(['order:7777'])
})

test('can be operated with the keyboard alone', async () => {
  const { locksmith, url } = await serveLocks({ allowRelease: true })
  await locksmith.acquire('alpha')
  await locksmith.acquire('omega')
  const page = await open(url)
  await getRow(page, 'omega').waitFor()
  const focused = () => page.evaluate<string>('document.activeElement.textContent')
  await page.keyboard.press('/')
  await page.keyboard.type('omega')
  await getRow(page, 'alpha').waitFor({ state: 'detached' })
  for (const expected of [/Most waiters/, /^omega$/]) {
    await page.keyboard.press('Tab')
    expect(await focused()).toMatch(expected)
  }
  // The focus survives a refresh of the list.
  await new Promise((resolve) => setTimeout(resolve, 1_500))
  expect(await focused()).toBe('omega')
  await page.keyboard.press('Enter')
  await waitForText(page, '1 holder')
  expect(await focused()).toBe('omega')
  await page.keyboard.press('Tab')
  await page.keyboard.press('Enter')
  expect(await focused()).toBe('Cancel')
  await page.keyboard.press('Escape')
  expect(await focused()).toBe('Force release')
  await page.keyboard.press('Enter')
  await page.keyboard.press('Tab')
  await page.keyboard.press('Enter')
  // A release first waits until the grant is eight seconds old.
  await waitUntilFree(locksmith, 'omega', 30_000)
  await waitForText(page, 'No holders')
})

test.each([
  ['light', 1_000],
  ['dark', 1_000],
  ['light', 360],
  ['dark', 360],
] as const)('is readable in %s mode at a width of %i px', async (colorScheme, width) => {
  const { locksmith, url } = await serveLocks({ allowRelease: true })
  const waiting = Promise.allSettled(
    [locksmith, makeLocksmith()].map((contender) => contender.acquire('a', { metadata: { key: 'value' } })),
  )
  await waitForWaiters(locksmith, 'a')
  const page = await open(url, { colorScheme, viewport: { width, height: 740 } })
  for (const [hash, text] of Object.entries({ '': /1 lock$/, [linkTo('a')]: /1 waiter$/ })) {
    await page.goto(url + hash)
    await waitForText(page, text)
    expect(await findLowContrastText(page)).toEqual([])
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width)
  }
  // The card layout keeps its table roles.
  await page.goto(url)
  await getRow(page, 'a').waitFor()
  expect(await page.getByRole('table').getByRole('row').first().getByRole('columnheader').count()).toBe(4)
  await Promise.all([locksmith.close(), page.close()])
  await makeLocksmith().forceRelease('a')
  await waiting
})

test('prompts for the token, or reads it from the URL and removes it there', async () => {
  const token = 'a-token-for-the-tests'
  const { locksmith, url } = await serveLocks({ token })
  await locksmith.acquire('a')
  const page = await open(url)
  await page.getByLabel('Access token').fill('a-wrong-one')
  await page.keyboard.press('Enter')
  await waitForText(page, 'Invalid access token.')
  await page.getByLabel('Access token').fill(token)
  await page.keyboard.press('Enter')
  await getRow(page, 'a').waitFor()
  await page.reload()
  await getRow(page, 'a').waitFor()
  const other = await open(`${url}#token=${token}`)
  await getRow(other, 'a').waitFor()
  expect(other.url()).toBe(url)
})

test('explains the fix behind a proxy that hides the host name', async () => {
  const locksmith = makeLocksmith()
  await locksmith.acquire('a')
  const url = await serve(createDashboard(locksmith, { hosts: ['locks.test'], allowRelease: true }))
  const byName = (address: string, name: string) => address.replace('127.0.0.1', name)
  await waitForText(await open(url), /PID \d+/)
  const hidingProxy = await serve(proxyTo(url))
  for (const name of ['locks.test', 'other.test'])
    await waitForText(await open(byName(hidingProxy, name)), 'proxy_set_header Host $http_host')
  const forwardingProxy = await serve(proxyTo(url, ({ host }) => ({ host })))
  await waitForText(await open(byName(forwardingProxy, 'other.test')), 'Host other.test is not allowed')
  const page = await open(`${byName(forwardingProxy, 'locks.test')}/${linkTo('a')}`)
  await page.getByRole('button', { name: 'Release' }).first().click()
  await page.getByRole('dialog').getByRole('button', { name: 'Release' }).click()
  await waitForText(page, 'Released 1 holder of')
})

test('stops polling while the view is frozen', async () => {
  const { locksmith, url } = await serveLocks()
  await locksmith.acquire('a')
  const page = await open(url)
  await getRow(page, 'a').waitFor()
  let requests = 0
  page.on('request', () => {
    requests += 1
  })
  await page.getByRole('button', { name: 'Freeze view' }).click()
  await waitForText(page, 'frozen')
  requests = 0
  await new Promise((resolve) => setTimeout(resolve, 2_500))
  expect(requests).toBe(0)
  await page.getByRole('button', { name: 'Unfreeze' }).click()
  await eventually(async () => expect(requests).toBeGreaterThan(1))
})
