// @ts-check
// Compiles the programs in test/types/ against the built package, with each module resolution mode.
//
//   node scripts/check-types.mjs                          with the installed TypeScript
//   node scripts/check-types.mjs 5.2 6.0                  with these versions, fetched by npx; `installed` is also accepted
//   node scripts/check-types.mjs --package <dir> …        against another copy of the package

import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'

const root = fileURLToPath(new URL('..', import.meta.url))

const ALL_FILES = [
  'commonjs.cts',
  'javascript.cjs',
  'esm.mts',
  'syntax.ts',
  'api.ts',
  'narrowing.ts',
  'rate-limit.ts',
  'one-store.ts',
  'one-store.mts',
]
const CONFIGS = [
  { module: 'node16', moduleResolution: 'node16', files: ALL_FILES },
  // Compiled separately because it pulls in the DOM types, which the other files must not depend on.
  { module: 'node16', moduleResolution: 'node16', files: ['web-locks.ts'] },
  { module: 'nodenext', moduleResolution: 'nodenext', files: ALL_FILES },
  { module: 'esnext', moduleResolution: 'bundler', files: ['esm.mts', 'syntax.ts', 'api.ts', 'rate-limit.ts', 'one-store.ts'] },
  // The oldest library that @types/node allows.
  { module: 'node16', moduleResolution: 'node16', files: ['entry-points.ts'], lib: ['es2020'] },
  // Removed in TypeScript 7.0; 6.0 requires `ignoreDeprecations`.
  {
    module: 'commonjs',
    moduleResolution: 'node10',
    files: ['commonjs.cts', 'syntax.ts', 'api.ts', 'rate-limit.ts', 'one-store.ts'],
    before: 7,
  },
]

const { values, positionals } = parseArgs({ options: { package: { type: 'string', default: root } }, allowPositionals: true })

// Simulates a user's project: the programs, and a node_modules that contains the package.
const dir = mkdtempSync(join(tmpdir(), 'halocksmith-types-'))
process.on('exit', () => rmSync(dir, { recursive: true, force: true }))
cpSync(join(root, 'test/types'), dir, { recursive: true })
cpSync(join(dir, 'one-store.ts'), join(dir, 'one-store.mts'))
mkdirSync(join(dir, 'node_modules'))
symlinkSync(values.package, join(dir, 'node_modules/halocksmith'))
symlinkSync(join(root, 'node_modules/@types'), join(dir, 'node_modules/@types'))

for (const version of positionals.length > 0 ? positionals : ['installed']) checkWith(version)

/** @param {string} version */
function checkWith(version) {
  const installed = [process.execPath, join(root, 'node_modules/typescript/bin/tsc')]
  const [command = '', ...args] =
    version === 'installed' ? installed : ['npx', '-y', '--prefer-offline', '-p', `typescript@${version}`, 'tsc']
  const major = Number.parseInt(version === 'installed' ? '7' : version, 10)
  for (const { module, moduleResolution, files, lib, before = 99 } of CONFIGS) {
    if (major >= before) continue
    const config = join(dir, `tsconfig.${moduleResolution}.json`)
    const deprecations = major === 6 ? { ignoreDeprecations: '6.0' } : {}
    writeFileSync(
      config,
      JSON.stringify({
        extends: './tsconfig.json',
        compilerOptions: { module, moduleResolution, lib, ...deprecations },
        include: [],
        files,
      }),
    )
    const { status } = spawnSync(command, [...args, '-p', config], { cwd: dir, stdio: 'inherit' })
    if (status !== 0) {
      console.error(`test/types does not compile with TypeScript ${version} and moduleResolution ${moduleResolution}`)
      process.exitCode = 1
    }
  }
}
