import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const ORIGIN = 'https://site.invalid'

/**
 * Checks the links of the built pages, including those of the sidebar. The check of VitePress ignores anchors and downloads.
 * External links are not checked.
 *
 * @param {string} dir the built site
 * @param {string} base the path under which it is served, with a slash at each end
 * @returns {string[]} a line for each broken link, with the first page that has it
 */
export function findBrokenLinks(dir, base) {
  const files = readdirSync(dir, { recursive: true }).map((file) => file.replaceAll('\\', '/'))
  const pages = new Map(files.filter((file) => file.endsWith('.html')).map((file) => [file, readFileSync(join(dir, file), 'utf8')]))

  function exists({ pathname, hash }) {
    const file = decodeURIComponent(pathname).replace(/\/$/, '/index.html').slice(base.length)
    if (!pathname.startsWith(base) || !files.includes(file)) return false
    return hash === '' || pages.get(file)?.includes(` id="${decodeURIComponent(hash.slice(1))}"`)
  }

  const broken = new Map()
  for (const [page, html] of pages) {
    for (const [, href] of html.matchAll(/<a\s(?:[^>]*\s)?href="([^"]*)"/g)) {
      const url = new URL(href, `${ORIGIN}${base}${page}`)
      if (url.origin === ORIGIN && !broken.has(url.href) && !exists(url)) broken.set(url.href, `${page}: ${href}`)
    }
  }
  return [...broken.values()]
}
