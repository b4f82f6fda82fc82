// Needs Verdaccio, pnpm and Yarn.

import { appendFileSync, copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { PassThrough } from 'node:stream'
import { json } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, inject, onTestFinished, test } from 'vitest'
import { proxyTo, useHttpServer } from '../support/dashboard/http.js'
import { read } from '../tidy/project-files.js'
import { createRepository } from './install.js'
import { locatePackage } from './project.js'
import { type Registry, startRegistry } from './registry.js'
import { run, runWithEnv } from './run.js'

// Publishes both packages to a registry on a loopback port, and installs them from there as the manual describes. The tests run in order.

const PACKAGES = ['halocksmith', 'halocksmith-lockfile']
const { version } = JSON.parse(read('package.json'))
const dir = mkdtempSync(join(dirname(inject('app')), 'release-'))
const clone = join(dir, 'clone')
/** Has SQLite built in, so that the README's example needs no driver. */
const node = inject('runtimes')['Node.js 24']
const serve = useHttpServer()
let registry: Registry

const getBlocks = (page: string, language: string): string[] =>
  Array.from(read(page).matchAll(new RegExp(`^\`\`\`${language}\\b.*\\n([^]*?)^\`\`\``, 'gm')), (match) => match[1] as string)
const createDir = (): string => mkdtempSync(join(dir, 'project-'))
const writeManifest = (project: string, manifest: object): void =>
  writeFileSync(join(project, 'package.json'), JSON.stringify({ type: 'module', ...manifest }))
const release = (args: string[], env = {}): Promise<string> =>
  runWithEnv({ ...registry.env, ...env }, clone, 'npm', 'run', 'release', ...args)

async function listPublished(): Promise<string[]> {
  const responses = await Promise.all(PACKAGES.map((name) => fetch(`${registry.url}/${name}/${version}`)))
  return PACKAGES.filter((_, i) => responses[i]?.ok)
}

async function commit(file: string, change: (text: string) => string): Promise<void> {
  writeFileSync(join(clone, file), change(readFileSync(join(clone, file), 'utf8')))
  await run(
    clone,
    'git',
    '-c',
    'user.name=test',
    '-c',
    'user.email=test@localhost',
    'commit',
    '--no-gpg-sign',
    '--all',
    '--allow-empty',
    '--message=change',
  )
}

/** Changes a file of the clone in a commit, until the test ends. */
async function commitChange(file: string, change: (text: string) => string): Promise<void> {
  await commit(file, change)
  onTestFinished(async () => void (await run(clone, 'git', 'reset', '--hard', 'HEAD~')))
}

beforeAll(async () => {
  registry = await startRegistry(createDir())
  await createRepository(clone)
  symlinkSync(fileURLToPath(new URL('../../node_modules', import.meta.url)), join(clone, 'node_modules'), 'junction')
  // Between releases, the changelog begins with the section of the next version.
  await commit('CHANGELOG.md', (text) => text.replace(RegExp(`^## .*?(?=^## ${version}\n)`, 'ms'), ''))
  // No test may publish anywhere else.
  expect(await runWithEnv(registry.env, clone, 'npm', 'config', 'get', 'registry')).toBe(`${registry.url}/\n`)
})
afterAll(() => registry?.stop())

describe('npm run release', () => {
  const PUBLISH = ['--', '--publish']

  test('refuses a working tree with changes', async () => {
    appendFileSync(join(clone, 'README.md'), 'changed')
    onTestFinished(async () => void (await run(clone, 'git', 'checkout', 'README.md')))
    await expect(release(PUBLISH)).rejects.toThrow(/the working tree has changes.*\n M README.md/)
  })

  test.for([
    ['CHANGELOG.md', 'Unreleased', `must begin with the section "## ${version}"`],
    ['package-lock.json', '0.0.0', 'package-lock.json has another version'],
  ] as const)('refuses another version in %s', async ([file, other, message]) => {
    await commitChange(file, (text) => text.replace(version, other))
    await expect(release(PUBLISH)).rejects.toThrow(message)
  })

  test.for([
    [['--publish'], {}, '--publish must follow "--"'],
    [['--', '--pubilsh'], {}, 'unknown argument "--pubilsh"'],
    [PUBLISH, { GITHUB_REF_TYPE: 'tag', GITHUB_REF_NAME: 'v3.0.0' }, `the tag is v3.0.0, but the version is ${version}`],
  ] as const)('refuses the arguments %j with the environment %j', async ([args, env, message]) => {
    await expect(release([...args], env)).rejects.toThrow(message)
  })

  test('refuses provenance without a repository', async () => {
    await commitChange('package.json', (text) => JSON.stringify({ ...JSON.parse(text), repository: undefined }))
    await expect(release(PUBLISH, { NPM_CONFIG_PROVENANCE: 'true' })).rejects.toThrow('provenance requires "repository"')
  })

  test('publishes neither package if the second one fails a check', async () => {
    await commitChange('scripts/pack-lockfile.mjs', (text) => text.replace("'index.mjs', ", ''))
    await expect(release(PUBLISH)).rejects.toThrow(`halocksmith-lockfile-${version}.tgz --strict failed`)
    expect(await listPublished()).toEqual([])
  })

  test('without --publish, only writes the packed files', async () => {
    expect(await release([])).toContain(`Both packages of ${version} are ready`)
    expect(PACKAGES.filter((name) => existsSync(join(clone, `${name}-${version}.tgz`)))).toEqual(PACKAGES)
    expect(await listPublished()).toEqual([])
  })

  // npm generates provenance for a new package only if its access is public. Verdaccio does not store the access, so a proxy records it.
  test('publishes both packages, with public access', async () => {
    const uploads: Promise<unknown>[] = []
    const forward = proxyTo(registry.url)
    const proxy = await serve((request, response) => {
      if (request.method === 'PUT') uploads.push(json(request.pipe(new PassThrough())))
      forward(request, response)
    })
    appendFileSync(join(registry.env.HOME as string, '.npmrc'), `//${new URL(proxy).host}/:_authToken=anonymous\n`)
    await release(PUBLISH, { GITHUB_REF_TYPE: 'tag', GITHUB_REF_NAME: `v${version}`, npm_config_registry: proxy })
    expect(await listPublished()).toEqual(PACKAGES)
    expect(await Promise.all(uploads)).toMatchObject(PACKAGES.map((name) => ({ name, access: 'public' })))
  })

  test('skips a package that is already published', async () => {
    expect(await release(PUBLISH)).toContain(PACKAGES.map((name) => `${name}@${version} is already published\n`).join(''))
  })

  test('refuses a published version with other contents', async () => {
    await commitChange('scripts/lockfile-readme.md', (text) => `${text}changed`)
    await expect(release(PUBLISH)).rejects.toThrow(`halocksmith-lockfile@${version} is already published with other contents`)
  })
})

const MANAGERS = ['npm', 'pnpm', 'Yarn 1', 'Yarn 4'] as const
type Manager = (typeof MANAGERS)[number]

async function runManager(manager: Manager, project: string, ...args: string[]): Promise<string> {
  if (manager === 'npm') return runWithEnv(registry.env, project, 'npm', ...args, '--no-audit', '--ignore-scripts')
  const [name, script, ...flags] = {
    pnpm: ['pnpm', 'bin/pnpm.cjs'],
    'Yarn 1': ['yarn', 'bin/yarn.js', '--registry', registry.url],
    'Yarn 4': ['@yarnpkg/cli-dist', 'bin/yarn.js'],
  }[manager] as [string, string]
  const env = { ...registry.env, YARN_DISABLE_SELF_UPDATE_CHECK: manager === 'Yarn 1' ? 'true' : undefined }
  return runWithEnv(env, project, node, join(await locatePackage(name), script), ...args, ...flags)
}

/** Yarn 4 uses Plug'n'Play, without a `node_modules` directory. */
function runProgram(manager: Manager, project: string, source: string): Promise<string> {
  writeFileSync(join(project, 'main.mjs'), source)
  return manager === 'Yarn 4' ? runManager(manager, project, 'node', 'main.mjs') : run(project, node, 'main.mjs')
}

test.for(MANAGERS)('%s installs both packages by name, and their first examples run', async (manager) => {
  const project = createDir()
  writeManifest(project, { private: true })
  await runManager(manager, project, 'add', ...PACKAGES)
  const [readme = '', lockfile = ''] = ['README.md', 'docs/lockfile.md'].map((page) => getBlocks(page, 'js')[0])
  expect(await runProgram(manager, project, readme)).toBe('Only one process at a time runs this.\n')
  for (const program of [lockfile, lockfile.replace('halocksmith/lockfile', 'halocksmith-lockfile')]) {
    expect(await runProgram(manager, project, program)).toBe('Only one process at a time writes this file.\n')
  }
})

describe('the override of proper-lockfile', () => {
  const [overrides, resolutions] = getBlocks('scripts/lockfile-readme.md', 'json').map((block) => JSON.parse(block))
  const [workspace = ''] = getBlocks('scripts/lockfile-readme.md', 'yaml')
  const DEPENDENCIES = { '@alcalzone/jsonl-db': '*', 'esm-dependent': '*' }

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
  /** Versions 1 and 2 take a callback. */
  const OLD_DEPENDENT = `
    import lockfile from 'proper-lockfile'
    await new Promise((resolve, reject) => lockfile.lock('package.json', (error, release) => (error ? reject(error) : release(resolve))))
    console.log('called back')`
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
  const [BEFORE, AFTER] = ['proper-lockfile ELOCKED false\n', 'halocksmith-lockfile ELOCKED true\n']

  async function uploadDependent(name: string, range: string, source: string): Promise<void> {
    const dependent = createDir()
    writeManifest(dependent, { name, version: '1.0.0', main: 'index.mjs', dependencies: { 'proper-lockfile': range } })
    writeFileSync(join(dependent, 'index.mjs'), source)
    mkdirSync(join(dependent, 'node_modules'))
    const installed = await locatePackage(range === '^2' ? 'proper-lockfile-2' : 'proper-lockfile')
    symlinkSync(installed, join(dependent, 'node_modules/proper-lockfile'))
    await registry.upload(dependent)
  }

  beforeAll(async () => {
    await uploadDependent('old-dependent', '^2', OLD_DEPENDENT)
    await uploadDependent('esm-dependent', '^4.1.2', ESM_DEPENDENT)
    await registry.upload(await locatePackage('@alcalzone/jsonl-db'))
  })

  async function install(manager: Manager, dependencies: object): Promise<string> {
    const project = createDir()
    writeManifest(project, { dependencies })
    copyFileSync(inject('lockfileTarball'), join(project, 'packed.tgz'))
    await runManager(manager, project, 'install')
    expect(await runProgram(manager, project, PROGRAM)).toBe(BEFORE)
    return project
  }

  describe.each(['the registry', 'a packed file'])('from %s', (source) => {
    const isFile = source === 'a packed file'
    const withOld = { ...DEPENDENCIES, 'old-dependent': '*' }

    test('applies with npm, except to a dependent of version 2', async () => {
      const project = await install('npm', withOld)
      // npm would resolve a relative path in an override from each dependent.
      const fromFile = { overrides: { 'proper-lockfile@>=3': `file:${join(project, 'packed.tgz')}` } }
      writeManifest(project, { dependencies: withOld, ...(isFile ? fromFile : overrides) })
      for (const command of [['update', 'proper-lockfile'], ['ci']]) {
        await runManager('npm', project, ...command)
        expect(await runProgram('npm', project, PROGRAM)).toBe(AFTER)
        expect(await runProgram('npm', project, "import 'old-dependent'")).toBe('called back\n')
      }
    })

    test('applies with pnpm, except to a dependent of version 2', async () => {
      const project = await install('pnpm', withOld)
      writeFileSync(join(project, 'pnpm-workspace.yaml'), isFile ? workspace.replace(/npm:.*/, 'file:packed.tgz') : workspace)
      await runManager('pnpm', project, 'install')
      expect(await runProgram('pnpm', project, PROGRAM)).toBe(AFTER)
      expect(await runProgram('pnpm', project, "import 'old-dependent'")).toBe('called back\n')
    })

    test.for(['Yarn 1', 'Yarn 4'] as const)('applies with %s', async (manager) => {
      const project = await install(manager, DEPENDENCIES)
      const fromFile = { resolutions: { 'proper-lockfile': `file:${join(project, 'packed.tgz')}` } }
      writeManifest(project, { dependencies: DEPENDENCIES, ...(isFile ? fromFile : resolutions) })
      await runManager(manager, project, 'install')
      expect(await runProgram(manager, project, PROGRAM)).toBe(AFTER)
    })
  })

  test("applies with npm once the project's own dependency on proper-lockfile is replaced", async () => {
    const dependencies = { ...DEPENDENCIES, 'proper-lockfile': '^4.1.2' }
    const project = await install('npm', dependencies)
    writeManifest(project, { dependencies, ...overrides })
    await expect(runManager('npm', project, 'update', 'proper-lockfile')).rejects.toThrow('EOVERRIDE')
    writeManifest(project, { dependencies: { ...DEPENDENCIES, 'halocksmith-lockfile': '^4' }, ...overrides })
    await runManager('npm', project, 'update', 'proper-lockfile')
    expect(await runProgram('npm', project, PROGRAM)).toBe(AFTER)
  })

  test('is the same in the manual and in the README of halocksmith-lockfile', () => {
    expect(getBlocks('docs/lockfile.md', 'json').map((block) => JSON.parse(block))).toEqual([overrides, resolutions])
  })
})
