import { readFileSync, statSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { describe, expect, inject, test } from 'vitest'
import { findForeignModules, findModules, isInPart, KNOWN_MODULES, PARTS, STORES } from './source-modules.js'

// What each import adds to an application's bundle. A bundler includes a chunk of the package whole, so one shared module in the wrong
// chunk (`CHUNKS` in scripts/bundle.mjs) brings in a store or the command line.

const installed = join(inject('app'), 'node_modules/halocksmith')
const esbuild = createRequire(join(inject('appWithTools'), 'index.js'))('esbuild')

async function bundle(contents: string, minify = false): Promise<string> {
  const { outputFiles } = await esbuild.build({
    stdin: { contents, resolveDir: inject('app') },
    bundle: true,
    platform: 'node',
    external: ['@nestjs/*', '@opentelemetry/api'],
    minify,
    write: false,
  })
  return outputFiles[0].text
}

const toKb = (contents: string | Buffer): number => Buffer.byteLength(contents) / 1_000
const use = (names: string, from: string): string => `export ${names} from '${from}';`
const useStore = (store: string): string => use('{ createLocksmith }', `halocksmith/${store}`)

test('the search finds the modules of every part in the whole package', () => {
  const files = inject('packed').filter((file) => file.endsWith('.js'))
  const found = findModules(files.map((file) => readFileSync(join(installed, file), 'utf8')).join('\n'))
  for (const part of PARTS) {
    const count = (modules: string[]) => modules.filter((module) => isInPart(module, part)).length
    // The build inlines the constants of a few modules.
    expect(count(found), part).toBeGreaterThan(0.8 * count(KNOWN_MODULES))
  }
})

describe.each([
  ['redis', 545, 177],
  ['postgres', 374, 127],
  ['mysql', 354, 119],
  ['mongodb', 348, 117],
  ['sqlite', 340, 115],
])('halocksmith/%s', (store, maxKb, maxGzippedKb) => {
  test.each([
    ['import', useStore(store)],
    ['require', `module.exports = require('halocksmith/${store}')`],
  ])('includes only its store with %s', async (_, program) => {
    const code = await bundle(program)
    expect(findModules(code)).toContain(`store/${store}/provider.ts`)
    expect(findForeignModules(code, [`store/${store}`])).toEqual([])
  })

  test(`takes at most ${maxKb} kB, and ${maxGzippedKb} kB with gzip`, async () => {
    const code = await bundle(useStore(store), true)
    expect(toKb(code)).toBeLessThanOrEqual(maxKb)
    expect(toKb(gzipSync(code))).toBeLessThanOrEqual(maxGzippedKb)
  })
})

describe.each([
  ['{ createRateLimiter }', 'halocksmith/rate-limit', ['rate-limit'], 34],
  ['{ guard }', 'halocksmith/fence', ['fence'], 20],
  ['{ instrumentLocks }', 'halocksmith/opentelemetry', ['opentelemetry'], 20],
  ['*', 'halocksmith/dashboard', ['dashboard'], 74],
  ['*', 'halocksmith/memory', ['store/memory'], 25],
  ['*', 'halocksmith/store', [], 25],
  ['*', 'halocksmith/lockfile', ['lockfile'], 22],
  ['{ LockTimeoutError, isLockError, onLockEvent, lockNameForPath }', 'halocksmith', [], 5],
])('%s from %s', (names, from, parts, maxKb) => {
  test('includes no other part', async () => {
    expect(findForeignModules(await bundle(use(names, from)), parts)).toEqual([])
  })

  test(`adds at most ${maxKb} kB to a store`, async () => {
    const [without, added] = await Promise.all([bundle(useStore('postgres'), true), bundle(useStore('postgres') + use(names, from), true)])
    expect(toKb(added) - toKb(without)).toBeLessThanOrEqual(maxKb)
  })
})

// docs/bundlers.md lists these.
test.each([
  [use('{ createLocksmith }', 'halocksmith'), STORES],
  [use('{ default }', 'halocksmith'), STORES],
  ["exports.LockError = require('halocksmith').LockError", STORES],
  ["import('halocksmith').then(({ LockError }) => console.log(LockError))", STORES],
  [use('*', 'halocksmith/nestjs'), STORES],
  ["require('./node_modules/halocksmith/dist/lease/halocksmith-thread.js')", STORES],
  [use('{ fence }', 'halocksmith/fence'), ['redis']],
  ["exports.guard = require('halocksmith/fence').guard", ['redis']],
  [use('*', 'halocksmith/clients'), ['redis']],
  [use('*', 'halocksmith/testing'), ['redis']],
])('%s includes the documented stores, and not the command line', async (program, stores) => {
  const modules = findModules(await bundle(program))
  expect(STORES.filter((store) => modules.some((module) => isInPart(module, `store/${store}`)))).toEqual(stores)
  expect(modules.filter((module) => isInPart(module, 'cli'))).toEqual([])
})

test('the main entry point takes at most 810 kB', async () => {
  expect(toKb(await bundle(use('{ createLocksmith }', 'halocksmith'), true))).toBeLessThanOrEqual(810)
})

test('the installed package has at most 350 files and 2.82 MB', () => {
  const sizes = inject('packed').map((file) => statSync(join(installed, file)).size)
  expect(sizes.length).toBeLessThanOrEqual(350)
  expect(sizes.reduce((sum, size) => sum + size)).toBeLessThanOrEqual(2_820_000)
})
