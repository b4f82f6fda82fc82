import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'
import { describe, expect, inject, onTestFinished, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideExample } from '../support/guides.js'
import { read } from '../tidy/project-files.js'
import { getRuntimeCommand, RUNTIMES } from './command.js'
import { createProject } from './project.js'
import { run } from './run.js'
import { LOCKFILE_PACKAGES, testFsInBundles, testFsInJest } from './test-replaced-fs.js'

const { 'Node.js 20': node } = inject('runtimes')

const getFirstExample = (page: string): string => /^```js\n([\s\S]*?)^```/m.exec(page)?.[1] ?? ''
const minify = (input: string, file: string): Promise<unknown> =>
  build({ input, platform: 'node', output: { file, format: 'cjs', minify: true, codeSplitting: false } })

// The program tests mutual exclusion and recovery from crashes. The matrix runs it on each runtime.
test('works in a minified bundle', async () => {
  const [project, dir] = [await createProject(inject('app'), ['proper-lockfile']), createTempDir('bundle')]
  await minify(join(project, 'lockfile.mjs'), join(dir, 'lockfile.cjs'))
  expect(await run(dir, node, 'lockfile.cjs')).toBe('done\n')
})

describe.each(LOCKFILE_PACKAGES)('$specifier', ({ name, specifier, app }) => {
  test('takes at most 21.5 kB of a minified bundle', async () => {
    const project = await createProject(app)
    writeFileSync(join(project, 'alone.mjs'), `export { default } from '${specifier}'`)
    await minify(join(project, 'alone.mjs'), join(project, 'alone.cjs'))
    expect(statSync(join(project, 'alone.cjs')).size).toBeLessThanOrEqual(21_500)
  })

  test.for(RUNTIMES)("runs the page's first example without another package on %s", async (runtime) => {
    const project = await createProject(app)
    expect(readdirSync(join(project, 'node_modules')).filter((entry) => !entry.startsWith('.'))).toEqual([name])
    writeFileSync(join(project, 'first.mjs'), getFirstExample(read('docs/lockfile.md')).replace('halocksmith/lockfile', specifier))
    expect(await run(project, ...getRuntimeCommand(runtime, true), 'first.mjs')).toBe('Only one process at a time writes this file.\n')
  })
})

describe('the package halocksmith-lockfile', () => {
  const dir = join(inject('lockfileApp'), 'node_modules/halocksmith-lockfile')

  test('takes at most 100 kB, with its README and license', () => {
    const files = readdirSync(dir, { recursive: true, encoding: 'utf8' })
    expect(files).toEqual(expect.arrayContaining(['LICENSE', 'README.md']))
    expect(files.reduce((bytes, file) => bytes + statSync(join(dir, file)).size, 0)).toBeLessThanOrEqual(100_000)
  })

  test('has the version of halocksmith, and no dependencies or scripts', () => {
    const manifest = JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8'))
    expect(manifest.version).toBe(JSON.parse(read('package.json')).version)
    expect(Object.keys(manifest).filter((key) => /dependencies|scripts/i.test(key))).toEqual([])
  })

  test.each([['publint', '--strict'], ['attw']])('passes %s', async (tool, ...flags) => {
    await run(dir, fileURLToPath(new URL(`../../node_modules/.bin/${tool}`, import.meta.url)), inject('lockfileTarball'), ...flags)
  })

  test("runs its README's example", async () => {
    const project = await createProject(inject('lockfileApp'))
    writeFileSync(join(project, 'readme.mjs'), getFirstExample(readFileSync(join(dir, 'README.md'), 'utf8')))
    await run(project, node, 'readme.mjs')
    expect(readFileSync(join(project, 'visits.log'), 'utf8')).toMatch(/^\d+\n$/)
  })
})

testFsInJest()
testFsInBundles([['esbuild', 'esm']])

test("the page's server finds its running instance, and exits after SIGTERM", async () => {
  const project = await createProject(inject('app'))
  writeFileSync(join(project, 'server.mjs'), getGuideExample('lockfile', 'Finding a running instance'))
  const server = spawn(node, ['server.mjs'], { cwd: project })
  onTestFinished(() => void server.kill())
  await once(server.stdout, 'data')
  const [, pid, url] = /^Process (\d+) is already running at (.*)/.exec(await run(project, node, 'server.mjs')) ?? []
  expect([Number(pid), await (await fetch(url as string)).text()]).toEqual([server.pid, 'Hello'])
  server.kill('SIGTERM')
  expect(await once(server, 'exit')).toEqual([null, 'SIGTERM'])
})
