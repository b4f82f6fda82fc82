import { symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { inject, test } from 'vitest'
import { installPinned } from '../support/install.js'
import { runNestPrograms } from './nestjs.js'
import { createProject } from './project.js'
import { requireRedis } from './required-servers.js'

// nestjs.matrix.test.ts covers NestJS 10, the latest release of each version, and the Fastify adapter.

const redis = requireRedis()

test('programs run on NestJS 11', async () => {
  await runNestPrograms(await createProject(inject('app'), ['@nestjs/common', '@nestjs/core', '@nestjs/platform-express']), redis.url)
})

// Since 12.8, NestJS orders the shutdown hooks of global modules differently.
test('programs run on NestJS 12, and locked methods finish before other providers are destroyed', async () => {
  const modules = await installPinned(fileURLToPath(new URL('nestjs-12', import.meta.url)))
  const project = await createProject(inject('app'))
  await symlink(join(modules, '@nestjs'), join(project, 'node_modules/@nestjs'), 'junction')
  await runNestPrograms(project, redis.url)
})
