import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'rolldown'
import { expect, inject, onTestFinished, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideExample } from '../support/guides.js'
import { read } from '../tidy/project-files.js'
import { getRuntimeCommand, RUNTIMES } from './command.js'
import { createProject } from './project.js'
import { run } from './run.js'

const { 'Node.js 20': node, Deno: deno } = inject('runtimes')

test.concurrent.for(RUNTIMES)('excludes processes and recovers from crashes on %s', async (runtime, { expect }) => {
  const command = runtime === 'Deno' ? ([deno, 'run', '--allow-all'] as [string, ...string[]]) : getRuntimeCommand(runtime, true)
  expect(await run(await createProject(inject('app'), ['proper-lockfile']), ...command, 'lockfile.mjs')).toBe('done\n')
})

test('works in a minified bundle, of which it takes at most 15 kB', async () => {
  const [project, dir] = [await createProject(inject('app'), ['proper-lockfile']), createTempDir('bundle')]
  writeFileSync(join(project, 'alone.mjs'), "export { default } from 'halocksmith/lockfile'")
  for (const name of ['lockfile', 'alone']) {
    const output = { file: join(dir, `${name}.cjs`), format: 'cjs', minify: true, codeSplitting: false } as const
    await build({ input: join(project, `${name}.mjs`), platform: 'node', output })
  }
  expect(statSync(join(dir, 'alone.cjs')).size).toBeLessThanOrEqual(15_000)
  expect(await run(dir, node, 'lockfile.cjs')).toBe('done\n')
})

test.for(RUNTIMES)("the page's first example runs without another package on %s", async (runtime) => {
  const project = await createProject(inject('app'))
  expect(readdirSync(join(project, 'node_modules')).filter((name) => !name.startsWith('.'))).toEqual(['halocksmith'])
  writeFileSync(join(project, 'first.mjs'), /^```js\n([\s\S]*?)^```/m.exec(read('docs/lockfile.md'))?.[1] ?? '')
  expect(await run(project, ...getRuntimeCommand(runtime, true), 'first.mjs')).toBe('Only one process at a time writes this file.\n')
})

test("the page's server finds its running instance", async () => {
  const project = await createProject(inject('app'))
  writeFileSync(join(project, 'server.mjs'), getGuideExample('lockfile', 'Finding a running instance'))
  const server = spawn(node, ['server.mjs'], { cwd: project })
  onTestFinished(() => void server.kill())
  await once(server.stdout, 'data')
  const [, pid, url] = /^Process (\d+) is already running at (.*)/.exec(await run(project, node, 'server.mjs')) ?? []
  expect([Number(pid), await (await fetch(url as string)).text()]).toEqual([server.pid, 'Hello'])
})
