import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { posix } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { npm } from '../package/run.js'
import { deadLinks } from './links.js'
import { projectFiles, read } from './tree.js'

// What npm test has built, loaded by its name as a program does. Its types are the business of scripts/check-types.mjs.

const root = fileURLToPath(new URL('../..', import.meta.url))
const { exports, typesVersions, dependencies, peerDependencies, peerDependenciesMeta, scripts } = JSON.parse(read('package.json'))
/** What a program gets with the package, by the lock file. */
const installed: Record<string, object> = Object.fromEntries(
  Object.entries<{ dev?: boolean; devOptional?: boolean }>(JSON.parse(read('package-lock.json')).packages).filter(
    // The latter are needed here, and could be used by a dependency if the program has them.
    ([, { dev, devOptional }]) => dev !== true && devOptional !== true,
  ),
)
const subpaths = Object.keys(exports).filter((path) => path !== '.' && path !== './package.json')
const names = ['halocksmith', ...subpaths.map((path) => path.replace(/^\./, 'halocksmith'))]

/** What a plain Node process, which knows nothing of vitest's module loader, makes of an ES module that also has `require`. */
function inNode(code: string): any {
  const text = `import { createRequire } from 'node:module'; const require = createRequire(process.cwd() + '/x'); ${code}`
  return JSON.parse(execFileSync(process.execPath, ['--input-type=module', '-e', text], { cwd: root, encoding: 'utf8' }))
}

/** What each name has by `require` and by `import`. One process tells of all. */
const loaded: Record<string, { required: string[]; imported: string[]; different: string[] }> = inNode(`
  const loaded = {}
  for (const name of ${JSON.stringify(names)}) {
    const [required, imported] = [require(name), await import(name)]
    const different = Object.keys(imported).filter((key) => key !== 'default' && imported[key] !== required[key])
    loaded[name] = { required: Object.keys(required).sort(), imported: Object.keys(imported).sort(), different }
  }
  console.log(JSON.stringify(loaded))`)

test("require('halocksmith') is the factory, with every export as a property", () => {
  const seen = inNode(`
    const halocksmith = require('halocksmith')
    const { default: factory } = await import('halocksmith')
    console.log(JSON.stringify({ type: typeof halocksmith, isDefault: factory === halocksmith }))`)
  expect(seen).toEqual({ type: 'function', isDefault: true })
  const { imported, different } = loaded.halocksmith!
  expect(different).toEqual([])
  expect(imported).toEqual(expect.arrayContaining(['createLocksmith', 'LockTimeoutError', 'LockLostError', 'default']))
})

test.each(names.slice(1))('%s is the same module for require and import', (name) => {
  const { required, imported, different } = loaded[name]!
  expect(imported).toEqual(required)
  expect(imported).not.toEqual([])
  expect(different).toEqual([])
})

test('loading it loads no Redis client and starts nothing', () => {
  const seen = inNode(`
    for (const name of ${JSON.stringify(names.filter((name) => !/nestjs|opentelemetry/.test(name)))}) require(name)
    const files = Object.keys(require.cache).filter(file => file.includes('node_modules'))
    console.log(JSON.stringify({ files, active: process.getActiveResourcesInfo().filter(kind => kind !== 'PipeWrap') }))`)
  expect(seen).toEqual({ files: [], active: [] })
})

test('compilers that do not read "exports" find the types of every sub-path', () => {
  const fromExports = subpaths.map((path) => [path.replace('./', ''), [exports[path].require.types]])
  expect(typesVersions['*']).toEqual(Object.fromEntries(fromExports))
})

test('there is no runtime dependency', () => {
  expect(dependencies).toBeUndefined()
  expect(Object.keys(installed)).toEqual([''])
})

test('it can be installed beside any version of what is optional', () => {
  // npm would refuse to install or update it in a program that has another one, and may have no use for that part.
  expect(new Set(Object.values(peerDependencies))).toEqual(new Set(['*']))
  expect(
    Object.entries<any>(peerDependenciesMeta)
      .filter(([, { optional }]) => optional)
      .map(([name]) => name),
  ).toEqual(Object.keys(peerDependencies))
})

test('installing it runs nothing', () => {
  // `prepare` is run before it is packed, and by those who install its sources from git.
  const hooks = ['preinstall', 'install', 'postinstall']
  expect(Object.keys(scripts).filter((name) => hooks.includes(name))).toEqual([])
  // npm also builds what has this file.
  expect(existsSync(new URL('../../binding.gyp', import.meta.url))).toBe(false)
  for (const one of Object.values(installed)) expect(one).not.toHaveProperty('hasInstallScript')
})

describe('in the package', async () => {
  const [{ files }] = JSON.parse(await npm(root, 'pack', '--dry-run', '--json', '--ignore-scripts'))
  const packed: string[] = files.map(({ path }: { path: string }) => path)
  const pages = packed.filter((file) => file.endsWith('.md'))

  test('are the pages for users, and the pictures that they show', () => {
    const manual = projectFiles().filter((file) => /^(README|CHANGELOG|docs\/[^/]+)\.md$/.test(file))
    const shown = manual.flatMap((page) =>
      Array.from(read(page).matchAll(/!\[[^\]]*\]\(([^)]+)\)/g), ([, path = '']) => posix.join(posix.dirname(page), path)),
    )
    const others = packed.filter((file) => !file.startsWith('dist/') && !['package.json', 'LICENSE'].includes(file))
    expect(others.sort()).toEqual([...new Set([...manual, ...shown])].sort())
  })

  test.each(pages)('every link of %s leads to a file that is there', (page) => {
    expect(deadLinks(page, read(page), (path) => packed.includes(path))).toEqual([])
  })
})
