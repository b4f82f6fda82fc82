// Repeats test/package/lockfile.ci.test.ts with other runtimes and versions.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, inject, test } from 'vitest'
import { installConda } from '../support/install.js'
import { read } from '../tidy/project-files.js'
import { getRuntimeCommand, RUNTIMES } from './command.js'
import { createProject } from './project.js'
import { run, runNode } from './run.js'
import { testFsInBundles, testFsInVitest } from './test-replaced-fs.js'

const { Deno: deno } = inject('runtimes')

test.concurrent.for(RUNTIMES)('excludes processes and recovers from crashes on %s', async (runtime, { expect }) => {
  const command = runtime === 'Deno' ? ([deno, 'run', '--allow-all'] as [string, ...string[]]) : getRuntimeCommand(runtime, true)
  expect(await run(await createProject(inject('app'), ['proper-lockfile']), ...command, 'lockfile.mjs')).toBe('done\n')
})

test('halocksmith-lockfile works on the oldest Node.js of its `engines`', async () => {
  const project = await createProject(inject('lockfileApp'), ['proper-lockfile'])
  const { engines } = JSON.parse(readFileSync(join(project, 'node_modules/halocksmith-lockfile/package.json'), 'utf8'))
  const node = join(await installConda(`nodejs=${engines.node.replace('>=', '')}`), 'node')
  expect(await run(project, node, 'lockfile.mjs')).toBe('done\n')

  // `AbortSignal.reason` determines this version.
  const cancel = `
    const { lock, lockSync } = require('halocksmith-lockfile')
    const { signal } = lockSync('package.json')
    const controller = new AbortController()
    lock('package.json', { waitMs: Infinity, signal: controller.signal }).catch((reason) => console.log(reason + ' ' + signal.aborted))
    controller.abort('cancelled')`
  expect(await run(project, node, '--eval', cancel)).toBe('cancelled false\n')
})

test('the types of halocksmith-lockfile compile with require and import', async () => {
  const project = await createProject(inject('lockfileApp'), ['@types/node', 'typescript'])
  const program = `${read('test/types/lockfile.ts').replaceAll('halocksmith/lockfile', 'halocksmith-lockfile')}
    export const releases: Promise<lockfile.Release>[] = [lockfile('a'), lockfile.lock('b')]`
  writeFileSync(join(project, 'a.cts'), `import lockfile = require('halocksmith-lockfile')\n${program}`)
  writeFileSync(join(project, 'a.mts'), `import lockfile from 'halocksmith-lockfile'\n${program}`)
  const flags = ['--noEmit', '--strict', '--module', 'node16', '--lib', 'es2022', '--types', 'node']
  expect(await runNode(project, 'node_modules/typescript/bin/tsc', ...flags, 'a.cts', 'a.mts')).toBe('')
})

testFsInVitest()
testFsInBundles([
  ['esbuild', 'cjs'],
  ['rolldown', 'esm'],
  ['vite', 'esm'],
  ['webpack', 'cjs'],
  ['webpack', 'esm'],
])
