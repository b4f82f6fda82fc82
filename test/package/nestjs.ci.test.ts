import { inject, test } from 'vitest'
import { runNestPrograms } from './nestjs.js'
import { createProject } from './project.js'
import { requireRedis } from './required-servers.js'

// nestjs.matrix.test.ts covers the other versions and the Fastify adapter.

const redis = requireRedis()

test('programs run on NestJS 11', async () => {
  await runNestPrograms(await createProject(inject('app'), ['@nestjs/common', '@nestjs/core', '@nestjs/platform-express']), redis.url)
})
