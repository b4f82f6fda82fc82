import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { beforeAll, describe, inject, test } from 'vitest'
import { getRuntimeCommand } from './command.js'
import { testFirstSteps } from './first-steps.js'
import { createRepository, installApp } from './install.js'
import { requireRedis } from './required-servers.js'
import { runWithEnv } from './run.js'

/** npm 12 installs from git only with this flag. */
const ALLOW_GIT = '--allow-git=root'

describe('installed from a git URL', () => {
  const redis = requireRedis()
  const dir = join(dirname(inject('app')), 'git')
  const app = join(dir, 'app')
  beforeAll(async () => {
    await createRepository(join(dir, 'repository'))
    await installApp(app, `git+${pathToFileURL(join(dir, 'repository'))}`, ALLOW_GIT, '--prefer-offline')
  })

  testFirstSteps(app)

  test.for(['commonjs.cjs', 'module.mjs'])('%s runs', async (program, { expect }) => {
    expect(await runWithEnv({ REDIS_URL: redis.url }, app, ...getRuntimeCommand('Node.js 20', true), program)).toBe('done\n')
  })
})
