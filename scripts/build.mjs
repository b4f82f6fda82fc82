// @ts-check
// Builds dist/: the modules of Lua scripts and of the dashboard's page, types (tsc), CommonJS code (rolldown), then the ES module facades.
//
//   node scripts/build.mjs [--quiet]
//
// Nothing is done when dist/ was made of just what is there now: npm builds at `npm ci` and whenever it packs, and most scripts of
// package.json build before they use dist/. To build all the same, remove dist/.
//
// The work is done in a folder of its own which replaces dist/ at the end, so that neither a failed build nor two at once leave half a
// dist/ to somebody who is using it.

import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { writeFacades } from './facades.mjs'
import { writeScripts } from './generate-lua.mjs'
import { writePage } from './generate-page.mjs'

/** What dist/ is made of, beside src/; package.json also says by which versions of the tools. */
const SETTINGS = ['package.json', 'tsconfig.json', 'scripts/build.mjs', 'scripts/bundle.mjs', 'scripts/facades.mjs']

const root = fileURLToPath(new URL('..', import.meta.url))
const dist = join(root, 'dist')
/** Has the digest of what dist/ was made of. It is not in dist/, which is packed whole: yarn 1 packs everything when `files` has exceptions. */
const note = join(root, 'dist.made-of')
const startedMs = performance.now()

writeScripts(join(root, 'src/store/redis'))
writePage(join(root, 'src/dashboard'))

const digest = digestOfInputs()
const main = join(dist, 'main.cjs')
if (existsSync(main) && existsSync(note) && readFileSync(note, 'utf8') === digest) {
  // For those who compare times, such as the benchmark.
  utimesSync(main, new Date(), new Date())
  say('dist/ is up to date')
} else {
  await build()
  say(`built dist/ in ${((performance.now() - startedMs) / 1000).toFixed(1)} s`)
}

async function build() {
  const work = join(root, `dist.${process.pid}`)
  process.on('exit', () => rmSync(work, { recursive: true, force: true }))
  const { status } = spawnSync(process.execPath, [compiler(), '-p', root, '--outDir', work, '--emitDeclarationOnly'], { stdio: 'inherit' })
  if (status !== 0) process.exit(status ?? 1)

  // Imported only now, so that `compiler` can explain missing development dependencies.
  const { bundle } = await import('./bundle.mjs')
  await bundle(root, work)
  writeFacades(root, work)
  const old = `${work}.old`
  rmSync(note, { force: true })
  if (existsSync(dist)) renameSync(dist, old)
  renameSync(work, dist)
  writeFileSync(note, digest)
  rmSync(old, { recursive: true, force: true })
}

/** Where Node finds it, which in a workspace is further up. */
function compiler() {
  try {
    return join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin/tsc')
  } catch {
    return fail(`dist/ has to be built, and TypeScript is missing: npm ci in ${root} installs it, and builds`)
  }
}

function digestOfInputs() {
  const sources = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' }).map((path) => join('src', path))
  const hash = createHash('sha256')
  for (const path of [...SETTINGS, ...sources.sort()]) {
    if (statSync(join(root, path)).isFile()) hash.update(`${path}\0`).update(readFileSync(join(root, path)))
  }
  return hash.digest('hex')
}

/** @param {string} line */
function say(line) {
  if (!process.argv.includes('--quiet')) console.log(line)
}

/**
 * @param {string} reason
 * @returns {never}
 */
function fail(reason) {
  console.error(reason)
  process.exit(1)
}
