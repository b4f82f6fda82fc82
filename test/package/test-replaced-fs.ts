/** Declares the tests in which a test runner or a bundler replaces the `fs` module of the lock files with memfs. */

import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { describe, expect, inject, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { createProject, locatePackage } from './project.js'
import { runNode } from './run.js'

export const LOCKFILE_PACKAGES = [
  { name: 'halocksmith', specifier: 'halocksmith/lockfile', app: inject('app') },
  { name: 'halocksmith-lockfile', specifier: 'halocksmith-lockfile', app: inject('lockfileApp') },
]

const tools = join(inject('appWithTools'), '..')

/** Defines a function that fails unless `lockfile` keeps its lock in the file system `fs`. */
const USE_LOCK = `
async function useLock(lockfile, fs, options) {
  const dir = process.cwd() + '/data'
  const file = dir + '/settings.json'
  fs.mkdirSync(dir, { recursive: true })
  fs.writeFileSync(file, '{}')
  for (const lock of [lockfile, lockfile.lockSync]) {
    const release = await lock(file, options)
    const seen = [fs.existsSync(file + '.lock'), await lockfile(file, options).catch((error) => error.code)]
    await release()
    seen.push(fs.readdirSync(dir))
    if (seen.join() !== 'true,ELOCKED,settings.json') throw new Error(seen.join())
  }
}`

export function testFsInJest(): void {
  test.each(LOCKFILE_PACKAGES)("$specifier uses Jest's mock of fs, and ignores a partial mock of os", async ({ specifier, app }) => {
    const project = await createProject(app, ['memfs'])
    writeFileSync(
      join(project, 'mock.test.js'),
      `const { fs } = require('memfs')
      jest.doMock('fs', () => fs)
      jest.doMock('os', () => ({ homedir: () => '.' }))
      test('locks', () => useLock(require('${specifier}'), fs), 60_000)
      ${USE_LOCK}`,
    )
    await runNode(project, join(tools, 'node_modules/jest/bin/jest.js'), '--config={"transform":{},"cacheDirectory":"cache"}')
  })
}

/** `vi.mock()` does not apply to `require`, so a test has to pass the mock as an option, or to spy on the functions. */
export function testFsInVitest(): void {
  test.each(LOCKFILE_PACKAGES)("$specifier uses Vitest's spies on fs, and its mock as an option", async ({ specifier, app }) => {
    const project = await createProject(app, ['memfs', 'vitest'])
    const head = `import fs from 'node:fs'\nimport { test, vi } from 'vitest'\nimport lockfile from '${specifier}'\n${USE_LOCK}`
    writeFileSync(
      join(project, 'mock.test.mjs'),
      `${head}
      vi.mock('node:fs', async () => ({ default: (await import('memfs')).fs }))
      test('locks', () => useLock(lockfile, fs, { fs }))`,
    )
    writeFileSync(
      join(project, 'spy.test.mjs'),
      `${head}
      import { fs as memory } from 'memfs'
      test('locks', () => {
        const names = Object.keys(memory).filter((name) => typeof fs[name] === 'function' && /^[a-z]/.test(name))
        for (const name of names) vi.spyOn(fs, name).mockImplementation(memory[name])
        return useLock(lockfile, memory).finally(() => vi.restoreAllMocks())
      })`,
    )
    await runNode(project, 'node_modules/vitest/vitest.mjs', 'run', '--testTimeout=60000')
  })
}

export function testFsInBundles(rows: [tool: string, format: 'cjs' | 'esm'][]): void {
  describe.each(rows)('bundled by %s as %s', (tool, format) => {
    describe.each(LOCKFILE_PACKAGES)('$specifier', ({ specifier, app }) => {
      test.each(['fs', 'an alias of fs'])('uses %s', async (module) => {
        const [project, dir] = [await createProject(app), createTempDir('bundle')]
        const [alias, bundle] = [join(project, 'alias.cjs'), join(dir, format === 'esm' ? 'main.mjs' : 'main.cjs')]
        // memfs stays outside the bundle, because its own `require` calls would fail in an ES module.
        const memfs = JSON.stringify(createRequire(import.meta.url).resolve(await locatePackage('memfs')))
        writeFileSync(join(dir, 'preload.cjs'), `globalThis.expectedFs = ${module === 'fs' ? "require('fs')" : `require(${memfs}).fs`}`)
        writeFileSync(alias, 'module.exports = expectedFs')
        writeFileSync(
          join(project, 'main.mjs'),
          `import lockfile from '${specifier}'\nuseLock(lockfile, expectedFs).then(() => console.log('done'))\n${USE_LOCK}`,
        )
        const args = [tool, format, 'main.mjs', bundle, ...(module === 'fs' ? [] : [alias])]
        expect(await runNode(project, join(tools, 'bundle.mjs'), ...args)).toBe('')
        expect(await runNode(dir, '--require=./preload.cjs', bundle)).toBe('done\n')
      })
    })
  })
}
