// Builds the manual as a website, in site/dist. Installs its tools into site/node_modules first, if they are missing.
//
//   npm run docs:site [-- --base /halocksmith/]      --base is the path under which the site will be served
//   npm run docs:preview                             also serves the site on a loopback port

import { cpSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { installPackages } from '../scripts/nested-packages.mjs'
import { findBrokenLinks } from './broken-links.mjs'

const site = fileURLToPath(new URL('.', import.meta.url))
const root = join(site, '..')
const pagesDir = join(site, 'pages')
const outDir = join(site, 'dist')

const { values } = parseArgs({ options: { base: { type: 'string', default: '/' }, serve: { type: 'boolean' } } })
const base = `/${values.base}/`.replace(/\/+/g, '/')

if (!installPackages(site, console.error)) process.exit(2)
const { build } = await import('vitepress')

copyPages()
// VitePress links Vue into the node_modules of the working directory, unless it is there already.
process.chdir(site)
await build(site, { base, outDir })

const brokenLinks = findBrokenLinks(outDir, base)
if (brokenLinks.length > 0) {
  console.error(`The site has broken links:\n${brokenLinks.join('\n')}`)
  rmSync(outDir, { recursive: true })
  process.exit(1)
}

if (values.serve) await serve()
else console.log(`The site is in ${outDir}`)

/**
 * Copies the pages that the package contains, in the same layout, so that their relative links stay valid. VitePress cannot build them
 * in place, because it resolves its own dependencies from each page's directory.
 */
function copyPages() {
  rmSync(pagesDir, { recursive: true, force: true })
  const manual = readdirSync(join(root, 'docs'), { withFileTypes: true }).filter((entry) => entry.isFile())
  for (const file of ['README.md', 'CHANGELOG.md', ...manual.map(({ name }) => `docs/${name}`)]) {
    // VitePress publishes pages and their pictures. A download, such as alerts.yml, must be in public/.
    const target = /\.(md|png|svg)$/.test(file) ? file.replace('README.md', 'index.md') : `public/${file}`
    cpSync(join(root, file), join(pagesDir, target))
  }
}

/** Uses Vite's server, because that of VitePress listens on all interfaces. If the port is in use, Vite takes the next one. */
async function serve() {
  const { preview } = await import('vite')
  const { resolvedUrls } = await preview({ root: site, base, appType: 'mpa', build: { outDir }, preview: { host: '127.0.0.1' } })
  console.log(`The site is at ${resolvedUrls.local[0]}`)
}
