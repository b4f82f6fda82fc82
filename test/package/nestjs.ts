import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'
import { compile, NEST_DECORATORS } from '../support/nestjs/project.js'
import { runWithEnv } from './run.js'

const typeRoots = [fileURLToPath(new URL('../../node_modules/@types', import.meta.url))]

/** Compiles and runs the programs of `test/support/nestjs` in a project that has NestJS. */
export async function runNestPrograms(project: string, redisUrl: string, { fastify = false } = {}): Promise<void> {
  for (const source of ['decorators', 'features', 'deploy']) {
    const program = await compile(project, `test/support/nestjs/${source}.ts`, { ...NEST_DECORATORS, skipLibCheck: true, typeRoots })
    for (const env of fastify && source === 'deploy' ? [{}, { FASTIFY: 'yes' }] : [{}]) {
      expect(await runWithEnv({ REDIS_URL: redisUrl, ...env }, project, process.execPath, program)).toBe('done\n')
    }
  }
}
