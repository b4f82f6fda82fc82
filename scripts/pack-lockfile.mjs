// @ts-check
// Packs the built `halocksmith/lockfile` as the package halocksmith-lockfile, and prints the name of the packed file.
//
//   npm run pack:lockfile [-- <directory>]       by default, the file is written to the project's root

import { spawnSync } from 'node:child_process'
import { copyFileSync, cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

const NAME = 'halocksmith-lockfile'
const CODE_FILES = ['index.js', 'index.mjs', 'main.cjs']
/** The other declarations in dist/lockfile/ are internal. */
const TYPE_FILES = ['index.d.ts', 'index.d.mts', 'main.d.cts', 'types.d.ts']
const INHERITED_FIELDS = ['version', 'license', 'author', 'repository', 'homepage', 'bugs', 'type', 'sideEffects']

const root = fileURLToPath(new URL('..', import.meta.url))
const built = join(root, 'dist/lockfile')
const manifest = createManifest()
const dir = mkdtempSync(join(tmpdir(), `${NAME}-`))
process.on('exit', () => rmSync(dir, { recursive: true, force: true }))

for (const file of CODE_FILES) copyFileSync(join(built, file), join(dir, file))
for (const file of TYPE_FILES) {
  // Editors show the comments, whose examples must import this package.
  writeFileSync(join(dir, file), readFileSync(join(built, file), 'utf8').replaceAll('halocksmith/lockfile', NAME))
}
copyFileSync(join(root, 'LICENSE'), join(dir, 'LICENSE'))
copyFileSync(join(root, 'scripts/lockfile-readme.md'), join(dir, 'README.md'))
writeFileSync(join(dir, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)

// On Windows npm is a batch file, which needs a shell.
const { status } = spawnSync('npm pack --loglevel=error', { cwd: dir, shell: true, stdio: 'inherit' })
if (status !== 0) process.exit(status ?? 1)
const tarball = `${NAME}-${manifest.version}.tgz`
cpSync(join(dir, tarball), resolve(root, process.argv[2] ?? '.', tarball))

/** @returns {Record<string, unknown>} */
function createManifest() {
  const parent = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const entry = JSON.parse(JSON.stringify(parent.exports['./lockfile']).replaceAll('/dist/lockfile/', '/'))
  return {
    name: NAME,
    description: 'Lock files for Node.js with the API of proper-lockfile, fast recovery after a crash, and no dependencies',
    keywords: ['lock', 'lockfile', 'file lock', 'mutex', 'proper-lockfile'],
    ...Object.fromEntries(INHERITED_FIELDS.map((field) => [field, parent[field]])),
    main: entry.require.default,
    types: entry.require.types,
    // proper-lockfile has no `exports`, so its dependents can also name its main file.
    exports: { '.': entry, './index': entry, './index.js': entry, './package.json': './package.json' },
    // test/package/lockfile.matrix.test.ts runs this version.
    engines: { node: '>=16.14' },
  }
}
