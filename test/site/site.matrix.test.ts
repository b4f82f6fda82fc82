// Needs VitePress and Chromium.

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { downloadEnv, run, userEnv } from '../package/run.js'
import { useBrowser } from '../support/dashboard/browser.js'
import { getAnchors } from '../tidy/links.js'
import { projectFiles, read } from '../tidy/project-files.js'

// Builds the site in a copy of the project that has nothing installed, and opens it in Chromium. The suites share that copy, and run in order.

/** GitHub Pages serves a project's site below its name. */
const BASE = '/halocksmith/'
const INPUTS = /^(site\/|docs\/|(README|CHANGELOG)\.md$|package\.json$|scripts\/nested-packages\.mjs$)/

const root = fileURLToPath(new URL('../..', import.meta.url))
const project = mkdtempSync(join(tmpdir(), 'halocksmith-site-'))
const manual = projectFiles().flatMap((file) => /^docs\/([a-z\d-]+)\.md$/.exec(file)?.[1] ?? [])
const open = useBrowser()

beforeAll(() => {
  for (const file of projectFiles().filter((file) => INPUTS.test(file))) cpSync(join(root, file), join(project, file))
})
afterAll(() => rmSync(project, { recursive: true, force: true }))

/** Resolves to the URL that the preview prints. */
function waitForUrl(preview: ChildProcess): Promise<string> {
  let output = ''
  return new Promise((resolve, reject) => {
    for (const stream of [preview.stdout, preview.stderr]) {
      stream?.on('data', (chunk) => {
        const url = /The site is at (\S+)\n/.exec((output += chunk))?.[1]
        if (url !== undefined) resolve(url)
      })
    }
    preview.on('close', () => reject(new Error(`the preview has exited:\n${output}`)))
  })
}

describe('the site', () => {
  let preview: ChildProcess
  let exited: Promise<unknown>
  let url: string

  beforeAll(async () => {
    const env = { ...userEnv(), ...downloadEnv() }
    preview = spawn(process.execPath, ['site/main.mjs', '--serve', '--base', BASE], { cwd: project, env })
    exited = once(preview, 'exit')
    url = await waitForUrl(preview)
  })
  afterAll(async () => {
    preview.kill('SIGKILL')
    await exited
  })

  /** Buttons work only after Vue has taken over the rendered page. */
  async function openPage(path: string, options?: Parameters<typeof open>[1]): Promise<Page> {
    const page = await open(`${url}${path}`, options)
    await page.waitForFunction("document.querySelector('#app').__vue_app__ !== undefined")
    return page
  }
  const waitForTitle = (page: Page, name: RegExp) => page.getByRole('heading', { level: 1, name }).waitFor()

  test('starts with the README, on a loopback address and below the base path', async () => {
    expect(new URL(url)).toMatchObject({ hostname: '127.0.0.1', pathname: BASE })
    await waitForTitle(await openPage(''), /^halocksmith/)
  })

  test('shows a reason, the installation and both commands for a clone on the first screen', async () => {
    const viewport = { width: 1366, height: 800 }
    const page = await openPage('', { viewport })
    for (const text of ['guard()', 'npm ci && npm run demo', 'npm ci && npm test', 'node first.mjs']) {
      const box = await page.getByText(text).first().boundingBox()
      expect(box && box.y + box.height, text).toBeLessThan(viewport.height)
    }
  })

  test('leads from a search for "429" to the page on rate limits', async () => {
    const page = await openPage('')
    await page.getByRole('button', { name: 'Search' }).click()
    await page.getByRole('searchbox').fill('429')
    await page
      .getByRole('option')
      .getByRole('link', { name: /^Rate limits/ })
      .first()
      .click()
    await waitForTitle(page, /^Rate limits/)
    expect(new URL(page.url()).pathname).toBe(`${BASE}docs/rate-limits.html`)
  })

  test('lists every page in the sidebar', async () => {
    const page = await openPage('')
    const links = await page.locator('.VPSidebar a').evaluateAll((links) => links.map((link) => link.getAttribute('href')))
    expect(manual.filter((name) => !links.includes(`${BASE}docs/${name}.html`))).toEqual([])
    await page.locator('.VPSidebar').getByRole('heading', { name: 'Locks', exact: true }).click()
    await page.locator('.VPSidebar').getByRole('link', { name: 'Workflows' }).click()
    await waitForTitle(page, /^Workflows/)
  })

  test.for([
    ['fencing', 'lease'],
    ['rate-limits', 'sliding-window'],
    ['workflows', 'workflow'],
  ])('shows %s.md with %s.svg, without widening a phone screen', async ([name, diagram]) => {
    const viewport = { width: 375, height: 667 }
    const page = await openPage(`docs/${name}.html`, { viewport })
    const image = page.locator(`main img[src*="/${diagram}."]`)
    expect(await image.evaluate((image: any) => image.decode().then(() => image.naturalWidth))).toBeGreaterThan(0)
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(viewport.width)
  })

  test('gives every heading the anchor that it has on GitHub', async () => {
    for (const file of ['CHANGELOG', ...manual.map((name) => `docs/${name}`)]) {
      const html = await (await fetch(`${url}${file}.html`)).text()
      const anchors = Array.from(html.matchAll(/<h\d id="(.*?)"/g), ([, id]) => id)
      expect(anchors, file).toEqual(getAnchors(read(`${file}.md`)))
    }
  })

  test('offers the alert rules as a download', async () => {
    expect(await (await fetch(`${url}docs/alerts.yml`)).text()).toBe(read('docs/alerts.yml'))
  })
})

describe('npm run docs:site', () => {
  /** Replaces the manual with a single page, and builds it. */
  function build(text: string): Promise<string> {
    rmSync(join(project, 'docs'), { recursive: true })
    mkdirSync(join(project, 'docs'))
    const files = { 'README.md': '# Start', 'CHANGELOG.md': '# Changelog', 'docs/README.md': '# Manual', 'docs/api.md': `# API\n\n${text}` }
    for (const [file, content] of Object.entries(files)) writeFileSync(join(project, file), content)
    return run(project, 'npm', 'run', 'docs:site')
  }

  test('highlights a block marked "js run", and shows text as GitHub does', async () => {
    const lines = ['A user:id:7 in `{{ braces }}`, a <name> and a {tag}', '```js run', 'const answer = 42', '```']
    await build(lines.join('\n'))
    const page = await open('about:blank', { javaScriptEnabled: false })
    await page.setContent(readFileSync(join(project, 'site/dist/docs/api.html'), 'utf8'))
    expect(await page.locator('main p').textContent()).toBe('A user:id:7 in {{ braces }}, a <name> and a {tag}')
    expect(await page.locator('main pre span[style]').allTextContents()).toContain('const')
  })

  test('fails, and names each link to a missing page, anchor or file', async () => {
    const links = ['gone.md', '../README.md#gone', '#gone', 'gone.yml', '../README.md#start', '#api', 'https://host.test/gone']
    const error = await build(links.map((link) => `[a](${link})`).join(' ')).catch((error) => error)
    expect(String(error).match(/(?<=^docs\/api\.html: ).*/gm)).toEqual(['./gone.html', './../#gone', '#gone', 'gone.yml'])
    expect(existsSync(join(project, 'site/dist'))).toBe(false)
  })
})
