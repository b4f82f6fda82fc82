import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, inject, test } from 'vitest'
import { read } from '../tidy/project-files.js'
import { run, userEnv } from './run.js'

const LIBRARY = /^(dist\/.*\.(js|cjs|mjs|d\.ts|d\.cts|d\.mts)|package\.json|LICENSE)$/
// test/tidy/package.ci.test.ts checks the exact list and the links.
const PAGES = /^((README|CHANGELOG)\.md|docs\/[^/]+\.(md|png|svg|yml))$/

test('the package contains only the built library and the user documentation', () => {
  const packed = inject('packed')
  expect(packed.filter((path) => !LIBRARY.test(path) && !PAGES.test(path))).toEqual([])
  expect(packed).toEqual(expect.arrayContaining(['LICENSE', 'README.md', 'CHANGELOG.md', 'package.json']))
})

test('the package contains every file referenced by package.json', () => {
  const { exports, main, types, typesVersions } = JSON.parse(read('package.json'))
  const referenced = [...JSON.stringify([exports, main, types, typesVersions]).matchAll(/"\.\/([^"*]+\.\w+)"/g)].map(([, path]) => path)
  expect(referenced.length).toBeGreaterThan(10)
  expect(referenced.filter((path) => !inject('packed').includes(path as string))).toEqual([])
})

test('installing the package adds no dependencies and runs no install scripts', async () => {
  const { dependencies } = JSON.parse(await run(inject('app'), 'npm', 'ls', '--all', '--json'))
  expect(Object.keys(dependencies)).toEqual(['halocksmith'])
  // npm also lists optional peer dependencies that are not installed, without a version.
  const installed = Object.entries<any>(dependencies.halocksmith.dependencies ?? {}).filter(([, { version }]) => version !== undefined)
  expect(installed.map(([name]) => name)).toEqual([])
  const { packages } = JSON.parse(readFileSync(join(inject('app'), 'package-lock.json'), 'utf8'))
  expect(Object.keys(packages)).toContain('node_modules/halocksmith')
  expect(Object.entries<any>(packages).filter(([, { hasInstallScript }]) => hasInstallScript)).toEqual([])
})

test('the packed manifest is package.json without the scripts that `npm pack` runs', () => {
  const manifest = JSON.parse(read('package.json'))
  const { prepare, postpack, ...scripts } = manifest.scripts
  expect([prepare, postpack]).not.toContain(undefined)
  expect(JSON.parse(readFileSync(join(inject('app'), 'node_modules/halocksmith/package.json'), 'utf8'))).toEqual({ ...manifest, scripts })
})

test('the packed file installs without a warning, also if npm forbids install scripts', async () => {
  const cwd = mkdtempSync(`${inject('app')}-strict-`)
  writeFileSync(join(cwd, 'package.json'), '{ "private": true }')
  const args = ['install', '--offline', '--install-links', '--strict-allow-scripts', '--no-audit', '--loglevel=warn', inject('tarball')]
  const { stderr } = await promisify(execFile)('npm', args, { cwd, env: userEnv() })
  expect(stderr.split('\n').filter((line) => line.includes('halocksmith'))).toEqual([])
})
