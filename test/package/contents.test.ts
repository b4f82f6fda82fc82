import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, inject, test } from 'vitest'
import { read } from '../tidy/project-files.js'
import { run } from './run.js'

const LIBRARY = /^(dist\/.*\.(js|cjs|mjs|d\.ts|d\.cts|d\.mts)|package\.json|LICENSE)$/
// test/tidy/package.test.ts checks the exact list and the links.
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
