import { cp, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { beforeAll, describe, inject, test } from 'vitest'
import { getRuntimeCommand } from './command.js'
import { testFirstSteps } from './first-steps.js'
import { createRepository, installApp } from './install.js'
import { locatePackage } from './project.js'
import { requireRedis } from './required-servers.js'
import { downloadEnv, run, runNode, runWithEnv } from './run.js'

/** npm 12 installs from git only with this flag. */
const ALLOW_GIT = '--allow-git=root'

describe('installed from a git URL', () => {
  const redis = requireRedis()
  const dir = join(dirname(inject('app')), 'git')
  const app = join(dir, 'app')
  const url = `git+${pathToFileURL(join(dir, 'repository'))}`
  beforeAll(async () => {
    await createRepository(join(dir, 'repository'))
    await installApp(app, url, ALLOW_GIT, '--prefer-offline')
  })

  testFirstSteps(app)

  test.for(['commonjs.cjs', 'module.mjs'])('%s runs', async (program, { expect }) => {
    expect(await runWithEnv({ REDIS_URL: redis.url }, app, ...getRuntimeCommand('Node.js 20', true), program)).toBe('done\n')
  })

  // Yarn downloads all development dependencies into an empty cache, which takes minutes.
  test('Yarn 1 builds the package', { timeout: 900_000 }, async ({ expect }) => {
    const project = join(dir, 'yarn')
    await cp(join(app, 'exports.mjs'), join(project, 'exports.mjs'))
    await writeFile(join(project, 'package.json'), '{ "private": true }')
    const yarn = join(await locatePackage('yarn'), 'bin/yarn.js')
    const registry = (await run(project, 'npm', 'config', 'get', 'registry')).trim()
    const env = { ...downloadEnv(), YARN_REGISTRY: registry, YARN_CACHE_FOLDER: join(dir, 'cache'), YARN_DISABLE_SELF_UPDATE_CHECK: 'true' }
    // Yarn's network timeout of 30 s also expires while it is unpacking other packages.
    await runWithEnv({ ...env, YARN_NETWORK_TIMEOUT: '600000' }, project, process.execPath, yarn, 'add', url)
    expect(await runNode(project, 'exports.mjs')).toBe('done\n')
  })
})
