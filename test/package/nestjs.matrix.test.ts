// Repeats test/package/nestjs.ci.test.ts with other versions of NestJS.

import { inject, test } from 'vitest'
import { runNestPrograms } from './nestjs.js'
import { createProject } from './project.js'
import { requireRedis } from './required-servers.js'
import { npm } from './run.js'

// Each NestJS version shuts an application down in a different order, and version 12 is ESM-only.

const redis = requireRedis({ shared: false })

test.each([10, 11, 12])('programs run on NestJS %i, with Express and with Fastify', async (version) => {
  const project = await createProject(inject('app'))
  const packages = ['common', 'core', 'platform-express', 'platform-fastify'].map((name) => `@nestjs/${name}@${version}`)
  await npm(project, 'install', '--prefer-offline', '--ignore-scripts', ...packages, 'reflect-metadata@0.2', 'rxjs@7')
  await runNestPrograms(project, redis.url, { fastify: true })
})
