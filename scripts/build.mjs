// @ts-check
// Builds dist/: generates the Lua, dashboard page and version modules, then emits types (tsc), CommonJS code (rolldown) and the ES module
// facades.
//
//   node scripts/build.mjs [--quiet]
//
// The build is skipped if its inputs are unchanged, because npm builds on `npm ci` and on every pack, and most package.json scripts build
// before they use dist/. Remove dist/ to force a build.
//
// Output goes to a temporary directory that replaces dist/ at the end, so that a failed or concurrent build never exposes a partial dist/.

import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { writeFacades } from './facades.mjs'
import { writeScripts } from './generate-lua.mjs'
import { writePage } from './generate-page.mjs'
import { pruneDeclarations } from './prune-declarations.mjs'
import { writeIfChanged } from './write-if-changed.mjs'

/** Build inputs other than src/. package.json covers the versions of the tools. */
const CONFIG_FILES = [
  'package.json',
  'tsconfig.json',
  'scripts/build.mjs',
  'scripts/bundle.mjs',
  'scripts/facades.mjs',
  'scripts/prune-declarations.mjs',
]

const root = fileURLToPath(new URL('..', import.meta.url))
const dist = join(root, 'dist')
/** Stores the digest of the inputs. It is outside dist/, which must be packed whole: yarn 1 packs everything if `files` has negations. */
const digestFile = join(root, 'dist.made-of')
const startedMs = performance.now()

writeScripts(join(root, 'src/store/redis'))
writePage(join(root, 'src/dashboard'))
writeVersion()

const digest = hashInputs()
const main = join(dist, 'main.cjs')
if (existsSync(main) && existsSync(digestFile) && readFileSync(digestFile, 'utf8') === digest) {
  // For tools that compare modification times, such as the benchmark.
  utimesSync(main, new Date(), new Date())
  log('dist/ is up to date')
} else {
  await build()
  log(`built dist/ in ${((performance.now() - startedMs) / 1000).toFixed(1)} s`)
}

function writeVersion() {
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  writeIfChanged(join(root, 'src/version.generated.ts'), `export const VERSION: string = '${version}'\n`)
}

async function build() {
  const tempDir = join(root, `dist.${process.pid}`)
  process.on('exit', () => rmSync(tempDir, { recursive: true, force: true }))
  const { status } = spawnSync(process.execPath, [findCompiler(), '-p', root, '--outDir', tempDir, '--emitDeclarationOnly'], {
    stdio: 'inherit',
  })
  if (status !== 0) process.exit(status ?? 1)

  // Imported late, so that `findCompiler` can report missing development dependencies first.
  const { bundle } = await import('./bundle.mjs')
  await bundle(root, tempDir)
  writeFacades(root, tempDir)
  pruneDeclarations(tempDir)
  const oldDir = `${tempDir}.old`
  rmSync(digestFile, { force: true })
  if (existsSync(dist)) renameSync(dist, oldDir)
  renameSync(tempDir, dist)
  writeFileSync(digestFile, digest)
  rmSync(oldDir, { recursive: true, force: true })
}

/** Uses Node's module resolution, because a workspace may hoist TypeScript to a parent directory. */
function findCompiler() {
  try {
    return join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin/tsc')
  } catch {
    // With NODE_ENV=production, a plain `npm ci` omits the development dependencies.
    return fail(`cannot build dist/: TypeScript is not installed. Run "npm ci --include=dev" in ${root}`)
  }
}

function hashInputs() {
  const sources = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' }).map((path) => join('src', path))
  const hash = createHash('sha256')
  for (const path of [...CONFIG_FILES, ...sources.sort()]) {
    if (statSync(join(root, path)).isFile()) hash.update(`${path}\0`).update(readFileSync(join(root, path)))
  }
  return hash.digest('hex')
}

/** @param {string} line */
function log(line) {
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
