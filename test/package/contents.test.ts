import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, inject, test } from 'vitest'
import { read } from '../tidy/tree.js'
import { run } from './run.js'

const LIBRARY = /^(dist\/.*\.(js|cjs|mjs|d\.ts|d\.cts|d\.mts)|package\.json|LICENSE)$/
// test/tidy/package.test.ts has the exact list, and sees to it that what they link to is there.
const PAGES = /^((README|CHANGELOG)\.md|docs\/[^/]+\.(md|png|svg))$/

test('the package has the built library and the pages for its users, and nothing else', () => {
  const packed = inject('packed')
  expect(packed.filter((path) => !LIBRARY.test(path) && !PAGES.test(path))).toEqual([])
  expect(packed).toEqual(expect.arrayContaining(['LICENSE', 'README.md', 'CHANGELOG.md', 'package.json']))
})

test('every file that package.json names is there', () => {
  const { exports, main, types, typesVersions } = JSON.parse(read('package.json'))
  const named = [...JSON.stringify([exports, main, types, typesVersions]).matchAll(/"\.\/([^"*]+\.\w+)"/g)].map(([, path]) => path)
  expect(named.length).toBeGreaterThan(10)
  expect(named.filter((path) => !inject('packed').includes(path as string))).toEqual([])
})

test('it brings no dependency, and no install scripts', async () => {
  const { dependencies } = JSON.parse(await run(inject('app'), 'npm', 'ls', '--all', '--json'))
  expect(Object.keys(dependencies)).toEqual(['halocksmith'])
  // What is optional is listed too, without a version: it is not installed.
  const brought = Object.entries<any>(dependencies.halocksmith.dependencies ?? {}).filter(([, { version }]) => version !== undefined)
  expect(brought.map(([name]) => name)).toEqual([])
  const { packages } = JSON.parse(readFileSync(join(inject('app'), 'package-lock.json'), 'utf8'))
  expect(Object.keys(packages)).toContain('node_modules/halocksmith')
  expect(Object.entries<any>(packages).filter(([, { hasInstallScript }]) => hasInstallScript)).toEqual([])
})
