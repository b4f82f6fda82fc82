import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, inject, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { locatePackage } from './project.js'
import { startRegistry } from './registry.js'
import { npm, runNode } from './run.js'

// Replaces proper-lockfile in an installed project, as the README of halocksmith-lockfile describes.

const packageDir = join(inject('lockfileApp'), 'node_modules/halocksmith-lockfile')
const readme = readFileSync(join(packageDir, 'README.md'), 'utf8')
const getBlock = (language: string): string => readme.split(`\`\`\`${language}\n`)[1]?.split('```')[0] ?? ''

const MANIFEST = { private: true, dependencies: { '@alcalzone/jsonl-db': '*', 'esm-dependent': '*' } }

/** jsonl-db uses `require`. This dependent adds the other ways to load proper-lockfile. */
const ESM_DEPENDENT = `
import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import lockfile, { lock } from 'proper-lockfile'
import byPath from 'proper-lockfile/index.js'
const require = createRequire(import.meta.url)
for (const other of [lock, byPath, require('proper-lockfile'), require('proper-lockfile/index')]) assert.equal(other, lockfile)
export const { name } = require('proper-lockfile/package.json')
export { lock }`

/** Prints the package's name, the error for a locked database, and whether that names the holder, which proper-lockfile does not record. */
const PROGRAM = `
import { JsonlDB } from '@alcalzone/jsonl-db'
import { lock, name } from 'esm-dependent'
const db = new JsonlDB('data.jsonl')
await db.open()
const { code, holder } = await lock('data.jsonl').catch((error) => error)
await db.close()
await (await lock('data.jsonl'))()
console.log([name, code, holder?.pid === process.pid].join(' '))`

async function createDependentProject(): Promise<[project: string, registryFlag: string]> {
  const [project, dependent, real] = [createTempDir('overrides'), createTempDir('dependent'), await locatePackage('@alcalzone/jsonl-db')]
  const manifest = { name: 'esm-dependent', version: '1.0.0', main: 'index.mjs', dependencies: { 'proper-lockfile': '^4.1.2' } }
  writeFileSync(join(dependent, 'package.json'), JSON.stringify(manifest))
  writeFileSync(join(dependent, 'index.mjs'), ESM_DEPENDENT)
  writeFileSync(join(project, 'package.json'), JSON.stringify(MANIFEST))
  writeFileSync(join(project, 'main.mjs'), PROGRAM)
  copyFileSync(inject('lockfileTarball'), join(project, 'packed.tgz'))
  return [project, `--registry=${await startRegistry([packageDir, dependent, real], join(real, '../..'))}`]
}

const [BEFORE, AFTER] = ['proper-lockfile ELOCKED false\n', 'halocksmith-lockfile ELOCKED true\n']

describe.each(['a registry', 'a packed file'])('an override from %s', (source) => {
  const isFile = source === 'a packed file'

  test('applies with npm', async () => {
    const [project, registry] = await createDependentProject()
    const flags = [registry, '--cache=.cache', '--ignore-scripts']
    await npm(project, 'install', ...flags)
    expect(await runNode(project, 'main.mjs')).toBe(BEFORE)
    // npm would resolve a relative path in an override from each dependent.
    const fromFile = {
      dependencies: { ...MANIFEST.dependencies, 'proper-lockfile': 'file:packed.tgz' },
      overrides: { 'proper-lockfile': '$proper-lockfile' },
    }
    writeFileSync(join(project, 'package.json'), JSON.stringify({ ...MANIFEST, ...(isFile ? fromFile : JSON.parse(getBlock('json'))) }))
    await npm(project, 'update', 'proper-lockfile', ...flags)
    expect(await runNode(project, 'main.mjs')).toBe(AFTER)
    await npm(project, 'ci', ...flags)
    expect(await runNode(project, 'main.mjs')).toBe(AFTER)
  })

  test('applies with pnpm', async () => {
    const [project, registry] = await createDependentProject()
    const pnpm = join(await locatePackage('pnpm'), 'bin/pnpm.cjs')
    const flags = [registry, '--store-dir=.store', '--cache-dir=.cache', '--no-frozen-lockfile', '--config.update-notifier=false']
    await runNode(project, pnpm, 'install', ...flags)
    expect(await runNode(project, 'main.mjs')).toBe(BEFORE)
    writeFileSync(join(project, 'pnpm-workspace.yaml'), isFile ? getBlock('yaml').replace(/npm:.*/, 'file:packed.tgz') : getBlock('yaml'))
    await runNode(project, pnpm, 'install', ...flags)
    expect(await runNode(project, 'main.mjs')).toBe(AFTER)
  })
})
