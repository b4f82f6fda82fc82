import type { Page } from 'playwright-core'
import { describe, expect, test } from 'vitest'
import { createDashboard } from '../../../src/dashboard/index.js'
import type { Locksmith } from '../../../src/index.js'
import { faintTexts, useBrowser } from '../../support/dashboard/browser.js'
import { exampleReply } from '../../support/dashboard/example.js'
import { proxyTo, useServing } from '../../support/dashboard/serving.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { free, useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'
import { eventually } from '../../support/util/until.js'

// The page in a real browser, with a server. dashboard.test.ts has what the handler answers.

const redis = useRedis()
const make = useLocksmiths(redis)
const serve = useServing()
const open = useBrowser()

const row = (page: Page, name: string) => page.getByRole('row').filter({ has: page.getByRole('link', { name, exact: true }) })
/** Resolves when the text is there: the page looks once a second, and on a busy machine less often. */
const sees = (page: Page, text: string | RegExp) => page.getByText(text).filter({ visible: true }).first().waitFor({ timeout: 30_000 })
const linkTo = (name: string) => `#${new URLSearchParams({ name })}`

async function serveLocks(options = {}): Promise<{ locksmith: Locksmith; url: string }> {
  const locksmith = make({ name: 'dashboard' })
  return { locksmith, url: `${await serve(createDashboard(locksmith, options))}/` }
}

test('a lock appears, a waiter joins, the holder goes', async () => {
  const { url } = await serveLocks()
  const page = await open(url)
  await sees(page, 'Nobody holds a lock')
  const [first, second] = [make({ name: 'first' }), make({ name: 'second' })]
  const held = await first.acquire('invoice:42', { metadata: { order: '8841' } })
  await row(page, 'invoice:42').getByText('first').waitFor()
  expect(await row(page, 'invoice:42').innerText()).toMatch(new RegExp(`process ${process.pid}\\s+order=8841`))
  const next = second.acquire('invoice:42')
  await row(page, 'invoice:42').getByText('1', { exact: true }).waitFor()
  await page.getByRole('link', { name: 'invoice:42' }).click()
  await sees(page, '1 waiting')
  await sees(page, String(held.fencingToken))
  await held.release()
  await sees(page, 'Nobody waits')
  const { fencingToken } = await next
  await sees(page, String(fencingToken))
  expect(await page.locator('#holding').innerText()).toContain('second')
  await (await next).release()
  await sees(page, 'Nobody holds it')
  await page.getByRole('link', { name: 'All locks' }).click()
  await sees(page, 'Nobody holds a lock')
})

describe('a lock in a file', () => {
  test('lasts while its process lives', async () => {
    const locksmith = make({ url: `file:${tempFolder()}` })
    await locksmith.acquire('invoice:42')
    const page = await open(`${await serve(createDashboard(locksmith))}/${linkTo('invoice:42')}`)
    await sees(page, 'while it lives')
  })
})

test('the chart has a line for holders and one for waiters, as the picture in the docs shows', async () => {
  const { url } = await serveLocks()
  const page = await open('about:blank', { viewport: { width: 900, height: 590 } })
  const reply = exampleReply()
  await page.route('**/locks.json?*', (route) => route.fulfill({ json: reply }))
  await page.goto(url)
  await row(page, 'invoice:8841').waitFor()
  const lines = await page.locator('#chart path').evaluateAll((paths) => paths.map((path) => path.getAttribute('d') ?? ''))
  expect(lines.map((line) => line.match(/[\d.]+[ ,][\d.]+/g)?.length)).toEqual([reply.history.length, reply.history.length])
  // See `npm run docs:dashboard`.
  const { HALOCKSMITH_PICTURE: path } = process.env
  if (path !== undefined) await page.screenshot({ path })
})

describe('a release by force', () => {
  test('asks first, and lets the next one in', async () => {
    const { locksmith, url } = await serveLocks({ allowRelease: true })
    const held = await make({ name: 'hung' }).acquire('job')
    const next = locksmith.acquire('job')
    await waitersOf(locksmith, 'job')
    const page = await open(url + linkTo('job'))
    const button = page.getByRole('button', { name: 'Release by force' })
    await button.click()
    expect(await page.getByRole('dialog').innerText()).toMatch(/Release job\?[\s\S]*hung \(.*\) has held it for/)
    await page.getByRole('button', { name: 'Cancel' }).click()
    held.assertHeld()
    await button.click()
    await page.getByRole('button', { name: 'Release', exact: true }).click()
    await sees(page, 'Released. 1 holder was told.')
    await next
    await eventually(async () => expect(held.state).toBe('lost'))
  })

  test('takes a lock from one of several holders, and says that the others keep it', async () => {
    const { locksmith, url } = await serveLocks({ allowRelease: true })
    const slots = locksmith.semaphore('encode', 3)
    const held = [await slots.acquire(), await slots.acquire(), await slots.acquire()]
    const page = await open(url + linkTo('encode'))
    await page.getByRole('button', { name: 'Release all 3 by force' }).waitFor()
    // The longest holder is the first.
    await page.getByRole('listitem').getByRole('button', { name: 'Release' }).nth(1).click()
    expect(await page.getByRole('dialog').innerText()).toMatch(/has held it for .*, and 2 others keep it\./)
    await page.getByRole('dialog').getByRole('button', { name: 'Release' }).click()
    await sees(page, 'Released. 1 holder was told.')
    await eventually(async () => expect(held.map(({ state }) => state)).toEqual(['held', 'lost', 'held']))
  })

  test('is not offered without the option', async () => {
    const { locksmith, url } = await serveLocks()
    await locksmith.acquire('job')
    const page = await open(url + linkTo('job'))
    await sees(page, '1 holder')
    expect(await page.getByRole('button', { name: 'Release by force' }).count()).toBe(0)
  })
})

test('the server goes away and comes back', async () => {
  const { locksmith, url } = await serveLocks()
  await locksmith.acquire('a')
  const page = await open(url)
  await row(page, 'a').waitFor()
  await redis.server.kill()
  await page.getByRole('alert').getByText('may be out of date').waitFor({ timeout: 30_000 })
  expect(await row(page, 'a').count()).toBe(1)
  await redis.server.start()
  await page.getByRole('alert').waitFor({ state: 'hidden', timeout: 30_000 })
  await sees(page, 'live')
})

test('it does not say that nobody holds a lock when it does not know', async () => {
  const { locksmith, url } = await serveLocks()
  await locksmith.acquire('a')
  await redis.server.kill()
  const page = await open(url)
  await page.getByRole('alert').getByText('The locks are not known').waitFor({ timeout: 30_000 })
  expect(await page.locator('main').innerText()).not.toMatch(/nobody|holding/i)
  await redis.server.start()
  await sees(page, /holding/)
})

test("other people's text stays text", async () => {
  const { locksmith, url } = await serveLocks()
  const markup = '<img src=x onerror="document.title=1"><script>document.title=1</script>'
  const names = [markup, '\u202egnp.exe', 'a\u0000b\u001b[31m', 'שלום עולם', 'x'.repeat(512), '', '__proto__', 'a&name=b#c%20+d']
  for (const name of names) await make({ name: markup }).acquire(name, { metadata: { [markup]: markup } })
  const page = await open(url)
  await sees(page, `${names.length} names`)
  expect(await page.locator('main img, main script').count()).toBe(0)
  const shown = await page.getByRole('row').getByRole('link').allInnerTexts()
  expect(shown).toEqual(
    expect.arrayContaining([markup, '\\u202egnp.exe', 'a\\u0000b\\u001b[31m', 'שלום עולם', '(empty name)', '__proto__']),
  )
  for (const [i, name] of names.entries()) {
    await page.goto(url + linkTo(name))
    await sees(page, '1 holder')
    if (i === 0) expect(await page.locator('#holding').innerText()).toContain(markup)
    expect(await page.evaluate('document.documentElement.scrollWidth - innerWidth')).toBeLessThanOrEqual(0)
  }
  expect(await page.title()).toContain('Locks')
  await locksmith.close()
})

test('ten thousand names', async () => {
  const { locksmith, url } = await serveLocks()
  const names = Array.from({ length: 10_000 }, (_, i) => `order:${i}`)
  await Promise.all(names.map((name) => locksmith.acquire(name, { ttlMs: 600_000 })))
  const page = await open(url)
  await sees(page, '10,000 names; the first 200 are shown')
  await page.getByRole('searchbox').fill('order:7777')
  await sees(page, '1 of 10,000 names')
  expect(await page.getByRole('row').getByRole('link').allInnerTexts()).toEqual(['order:7777'])
})

test('with the keyboard alone', async () => {
  const { locksmith, url } = await serveLocks({ allowRelease: true })
  await locksmith.acquire('alpha')
  await locksmith.acquire('omega')
  const page = await open(url)
  await row(page, 'omega').waitFor()
  const focused = () => page.evaluate<string>('document.activeElement.textContent')
  await page.keyboard.press('/')
  await page.keyboard.type('omega')
  await row(page, 'alpha').waitFor({ state: 'detached' })
  for (const expected of [/Most waiters/, /^omega$/]) {
    await page.keyboard.press('Tab')
    expect(await focused()).toMatch(expected)
  }
  // It stays where it is while the list is renewed.
  await new Promise((resolve) => setTimeout(resolve, 1_500))
  expect(await focused()).toBe('omega')
  await page.keyboard.press('Enter')
  await sees(page, '1 holder')
  expect(await focused()).toBe('omega')
  await page.keyboard.press('Tab')
  await page.keyboard.press('Enter')
  expect(await focused()).toBe('Cancel')
  await page.keyboard.press('Escape')
  expect(await focused()).toBe('Release by force')
  await page.keyboard.press('Enter')
  await page.keyboard.press('Tab')
  await page.keyboard.press('Enter')
  await free(locksmith, 'omega')
  await sees(page, 'Nobody holds it')
})

test.each([
  ['light', 1_000],
  ['dark', 1_000],
  ['light', 360],
  ['dark', 360],
] as const)('can be read in %s, %i px wide', async (colorScheme, width) => {
  const { locksmith, url } = await serveLocks({ allowRelease: true })
  const waiting = Promise.allSettled([locksmith, make()].map((one) => one.acquire('a', { metadata: { key: 'value' } })))
  await waitersOf(locksmith, 'a')
  const page = await open(url, { colorScheme, viewport: { width, height: 740 } })
  for (const look of ['', linkTo('a')]) {
    await page.goto(url + look)
    await sees(page, /1 (waiting|name)$/)
    expect(await faintTexts(page)).toEqual([])
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width)
  }
  // Shown as cards it is a table all the same.
  await page.goto(url)
  expect(await page.getByRole('table').getByRole('row').first().getByRole('columnheader').count()).toBe(4)
  await Promise.all([locksmith.close(), page.close()])
  await make().forceRelease('a')
  await waiting
})

test('a token is asked for, or comes with the address and does not stay in it', async () => {
  const token = 'a-token-for-the-tests'
  const { locksmith, url } = await serveLocks({ token })
  await locksmith.acquire('a')
  const page = await open(url)
  await page.getByLabel('This page needs a token.').fill('a-wrong-one')
  await page.keyboard.press('Enter')
  await sees(page, 'The token is not the right one.')
  await page.getByLabel('This page needs a token.').fill(token)
  await page.keyboard.press('Enter')
  await row(page, 'a').waitFor()
  await page.reload()
  await row(page, 'a').waitFor()
  const other = await open(`${url}#token=${token}`)
  await row(other, 'a').waitFor()
  expect(other.url()).toBe(url)
})

test('behind a proxy that hides its name it says what to change', async () => {
  const locksmith = make()
  await locksmith.acquire('a')
  const url = await serve(createDashboard(locksmith, { hosts: ['locks.test'], allowRelease: true }))
  const byName = (address: string, name: string) => address.replace('127.0.0.1', name)
  await sees(await open(url), /process \d+/)
  const hiding = await serve(proxyTo(url))
  for (const name of ['locks.test', 'other.test']) await sees(await open(byName(hiding, name)), 'proxy_set_header Host $http_host')
  const telling = await serve(proxyTo(url, ({ host }) => ({ host })))
  await sees(await open(byName(telling, 'other.test')), 'not known by the name other.test')
  const page = await open(`${byName(telling, 'locks.test')}/${linkTo('a')}`)
  await page.getByRole('button', { name: 'Release' }).first().click()
  await page.getByRole('dialog').getByRole('button', { name: 'Release' }).click()
  await sees(page, 'Released.')
})

test('nobody asks while it is paused or hidden', async () => {
  const { locksmith, url } = await serveLocks()
  await locksmith.acquire('a')
  const page = await open(url)
  await row(page, 'a').waitFor()
  let requests = 0
  page.on('request', () => {
    requests += 1
  })
  await page.getByRole('button', { name: 'Pause' }).click()
  await sees(page, 'paused')
  requests = 0
  await new Promise((resolve) => setTimeout(resolve, 2_500))
  expect(requests).toBe(0)
  await page.getByRole('button', { name: 'Resume' }).click()
  await eventually(async () => expect(requests).toBeGreaterThan(1))
})
