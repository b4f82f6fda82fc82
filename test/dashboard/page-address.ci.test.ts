// In a real browser: the address holds the view, any token leads to the data or the form, and text is found as it is shown.

import type { Page } from 'playwright-core'
import { describe, expect, test } from 'vitest'
import { createDashboard, type DashboardOptions } from '../../src/dashboard/index.js'
import { MemoryStore } from '../../src/memory.js'
import { getRow, useBrowser, waitForText } from '../support/dashboard/browser.js'
import { useHttpServer } from '../support/dashboard/http.js'
import { useLocksmiths } from '../support/locksmiths.js'

const makeLocksmith = useLocksmiths()
const serve = useHttpServer()
const open = useBrowser()

async function serveLocks(names: readonly string[], options: DashboardOptions = {}) {
  const locksmith = makeLocksmith({ store: new MemoryStore(), name: 'billing' })
  for (const name of names) await locksmith.acquire(name)
  return { locksmith, url: `${await serve(createDashboard(locksmith, options))}/admin/locks/` }
}

const expectNames = (page: Page, names: readonly string[]) =>
  expect.poll(() => page.locator('#rows a').allTextContents(), { timeout: 30_000 }).toEqual(names)

test('a reload, Back and a shared link restore the search and the order', async () => {
  const { locksmith, url } = await serveLocks(['order:299', 'order:2990', 'order:3'])
  locksmith.acquire('order:2990').catch(() => {})
  const page = await open(url)
  await page.getByRole('searchbox').fill('order:299')
  await expectNames(page, ['order:2990', 'order:299'])
  await page.getByLabel('Sort by').selectOption('name')
  async function expectView(page: Page): Promise<void> {
    await page.getByRole('searchbox').waitFor()
    expect([await page.getByRole('searchbox').inputValue(), await page.getByLabel('Sort by').inputValue()]).toEqual(['order:299', 'name'])
    await expectNames(page, ['order:299', 'order:2990'])
  }
  await expectView(page)

  await page.reload()
  await expectView(page)
  await expectView(await open(page.url()))
  await page.getByRole('link', { name: 'order:2990' }).click()
  await waitForText(page, '1 waiter')
  const shared = await open(page.url())
  await shared.getByRole('link', { name: 'All locks' }).click()
  await expectView(shared)
  await page.goBack()
  await expectView(page)
  await page.getByRole('link', { name: 'Locks', exact: true }).click()
  await expectNames(page, ['order:2990', 'order:299', 'order:3'])
})

describe('a token', () => {
  const TOKEN = 'q3Zk+Yb7/Tn0aLw9xV2c+A==&"#%'

  test('that is wrong leads to the form, whatever it contains', async () => {
    const { url } = await serveLocks(['x'], { token: TOKEN })
    for (const wrong of ['token-with-a-€', '\u200btoken', 'x'.repeat(20_000)]) {
      const page = await open(url)
      await page.getByLabel('Access token').fill(wrong)
      await page.keyboard.press('Enter')
      await waitForText(page, 'Invalid access token.')
      await page.reload()
      await page.getByLabel('Access token').fill(` ${TOKEN}\u00a0`)
      await page.keyboard.press('Enter')
      await getRow(page, 'x').waitFor()
    }
  })

  test.each([`#name=x&token=${TOKEN}`, `#token=${TOKEN}&name=x`, `#${new URLSearchParams({ token: TOKEN, name: 'x' })}`])(
    'in the link %s signs in, and leaves the view in the address',
    async (fragment) => {
      const { url } = await serveLocks(['x'], { token: TOKEN })
      const page = await open(url + fragment)
      await waitForText(page, '1 holder')
      expect(page.url()).toBe(`${url}#name=x`)
    },
  )
})

test('the search finds text as the page shows it', async () => {
  const [accented, reversed] = ['Cafe\u0301', 'a\u202eb']
  const { locksmith, url } = await serveLocks([accented, reversed])
  await locksmith.acquire('cart', { owner: 'run-1', ttlMs: 600_000, metadata: { customer: '7', step: 'pdf' } })
  const page = await open(url)
  const all = [accented, 'a\\u202eb', 'cart']
  for (const [search, names] of [
    ['Café', [accented]],
    [`PID ${process.pid}`, all],
    ['a\\u202eb', ['a\\u202eb']],
    ['owner run-1', ['cart']],
    [`, PID ${process.pid})`, all],
    ['customer=7 step=pdf', ['cart']],
  ] as const) {
    await page.getByRole('searchbox').fill(search)
    await expectNames(page, names)
  }
})

test('names that differ in spaces or joiners look different, and Persian and emoji stay readable', async () => {
  const readable = [
    'می\u200cخواهم',
    '👩\u200d💻',
    '👩🏽\u200d❤️\u200d👨',
    '🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}',
    'a b',
    'ab',
  ]
  const confusable = ['a  b', 'a\u00a0b', ' ab', 'ab ', 'a\u200cb', 'a\u200db']
  const { url } = await serveLocks([...readable, ...confusable])
  const page = await open(url)
  await waitForText(page, '12 locks')
  const escaped = ['a \\u0020b', 'a\\u00a0b', '\\u0020ab', 'ab\\u0020', 'a\\u200cb', 'a\\u200db']
  expect((await page.locator('#rows a').allInnerTexts()).sort()).toEqual([...readable, ...escaped].sort())
})
