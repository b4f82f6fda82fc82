/** Drives Debian's Chromium for the dashboard's browser tests. */

import { accessSync, constants } from 'node:fs'
import { delimiter, join } from 'node:path'
import { type Browser, type BrowserContextOptions, chromium, type Locator, type Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, beforeEach, expect } from 'vitest'

function findChromium(): string | undefined {
  const dirs = (process.env.PATH ?? '').split(delimiter)
  return dirs
    .map((dir) => join(dir, 'chromium'))
    .find((path) => {
      try {
        accessSync(path, constants.X_OK)
        return true
      } catch {
        return false
      }
    })
}

/**
 * Returns a function that opens pages, which are closed after each test. A test fails if a page script throws or if the browser blocks
 * something. The tests are skipped if Chromium is not installed.
 */
export function useBrowser(): (url: string, options?: BrowserContextOptions) => Promise<Page> {
  const executablePath = findChromium()
  if (executablePath === undefined) beforeEach(({ skip }) => skip('chromium is not on the PATH: apt-get install chromium'))
  let browser: Browser | undefined
  const pageErrors: string[] = []
  beforeAll(async () => {
    if (executablePath === undefined) return
    // Chromium's sandbox does not run as root.
    const args = process.getuid?.() === 0 ? ['--no-sandbox'] : []
    // Resolve *.test to the loopback address, so that tests can use other host names.
    browser = await chromium.launch({ executablePath, args: [...args, '--host-resolver-rules=MAP *.test 127.0.0.1'] })
  })
  afterEach(async () => {
    for (const context of browser?.contexts() ?? []) await context.close()
    expect(pageErrors.splice(0)).toEqual([])
  })
  afterAll(() => browser?.close())
  return async (url, options) => {
    const page = await (browser as Browser).newPage(options)
    page.on('pageerror', ({ message }) => pageErrors.push(message))
    page.on('console', (line) => {
      // The console also lists failed requests, which some tests cause on purpose.
      if (line.type() === 'error' && !/^(Failed to load resource|Access to fetch)/.test(line.text())) pageErrors.push(line.text())
    })
    await page.goto(url)
    return page
  }
}

export const getRow = (page: Page, name: string) => page.getByRole('row').filter({ has: page.getByRole('link', { name, exact: true }) })

/** Resolves when the text is visible. The page polls once a second, or less often on a busy machine. */
export const waitForText = (page: Page, text: string | RegExp) =>
  page.getByText(text).filter({ visible: true }).first().waitFor({ timeout: 30_000 })

export const linkTo = (name: string) => `#${new URLSearchParams({ name })}`

export const PHONE = { viewport: { width: 360, height: 740 } }

/** Whether a user sees all of an element without scrolling. */
export async function isInViewport(locator: Locator): Promise<boolean> {
  const box = await locator.boundingBox()
  return box !== null && box.y >= 0 && box.y + box.height <= (locator.page().viewportSize()?.height ?? 0)
}

/** Returns the visible text whose contrast ratio is below the WCAG minimum of 4.5. */
export function findLowContrastText(page: Page): Promise<string[]> {
  return page.evaluate(`(() => {
    const channels = (color) => color.match(/[\\d.]+/g).map(Number)
    const luminance = (color) => {
      const [r, g, b] = channels(color).map((value) => (value /= 255) <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4)
      return 0.2126 * r + 0.7152 * g + 0.0722 * b
    }
    const getBackground = (element) => {
      for (let current = element; current; current = current.parentElement) {
        const { backgroundColor } = getComputedStyle(current)
        if (channels(backgroundColor)[3] !== 0) return backgroundColor
      }
      return 'rgb(255, 255, 255)'
    }
    const withText = [...document.querySelectorAll('body *')].filter((element) => element.checkVisibility() &&
      [...element.childNodes].some((child) => child.nodeType === Node.TEXT_NODE && child.data.trim() !== ''))
    return withText.flatMap((element) => {
      const [dark, light] = [getComputedStyle(element).color, getBackground(element)].map(luminance).sort((a, b) => a - b)
      const contrast = (light + 0.05) / (dark + 0.05)
      return contrast < 4.5 ? [element.textContent.trim() + ': ' + contrast.toFixed(1)] : []
    })
  })()`)
}
