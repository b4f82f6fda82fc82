import { writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { beforeAll, describe, inject, test } from 'vitest'
import { read } from '../tidy/project-files.js'
import { getRuntimeCommand, getSqliteDriver, RUNTIMES } from './command.js'
import { createRepository, installApp } from './install.js'
import { createProject } from './project.js'
import { requireRedis } from './required-servers.js'
import { run, runWithEnv } from './run.js'

// The first steps of a new user on every runtime, with the package installed from a packed file and from a git URL.

/** npm 12 installs from git only with this flag. */
const ALLOW_GIT = '--allow-git=root'

const [, example = ''] = /^```js.*\n([\s\S]*?)^```/m.exec(read('README.md')) ?? []

function testPrograms(app: string): void {
  test.concurrent.for(RUNTIMES)("the README's first example runs on %s", async (runtime, { expect }) => {
    const project = await createProject(app, getSqliteDriver(runtime))
    await writeFile(join(project, 'first.mjs'), example)
    expect(await run(project, ...getRuntimeCommand(runtime, true), 'first.mjs')).toBe('Only one process at a time runs this.\n')
  })

  test.concurrent.for(RUNTIMES)('import and require give the same exports on %s', async (runtime, { expect }) => {
    expect(await run(app, ...getRuntimeCommand(runtime, true), 'exports.mjs')).toBe('done\n')
  })
}

describe('installed from a packed file', () => testPrograms(inject('app')))

describe('installed from a git URL', () => {
  const redis = requireRedis()
  const dir = join(dirname(inject('app')), 'git')
  const app = join(dir, 'app')
  beforeAll(async () => {
    await createRepository(join(dir, 'repository'))
    await installApp(app, `git+${pathToFileURL(join(dir, 'repository'))}`, ALLOW_GIT, '--prefer-offline')
  })

  testPrograms(app)

  test.for(['commonjs.cjs', 'module.mjs'])('%s runs', async (program, { expect }) => {
    expect(await runWithEnv({ REDIS_URL: redis.url }, app, ...getRuntimeCommand('Node.js 20', true), program)).toBe('done\n')
  })
})
