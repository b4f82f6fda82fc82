import { cpSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { beforeAll, describe, expect, inject, test } from 'vitest'
import { type ReleasedVersion, unpackReleaseWithTypes } from '../support/released.js'
import { useRecordServer } from '../support/servers/record-servers.js'
import { tlsFile } from '../support/servers/tls.js'
import { createProject, locatePackage } from './project.js'
import { requirePostgres, requireRedis } from './required-servers.js'
import { run, runWithEnv } from './run.js'

const PROGRAMS = fileURLToPath(new URL('../released/programs', import.meta.url))
const PACKAGES = ['@photostructure/sqlite', '@redis/client', '@types/node', '@types/pg', 'ioredis-mock', 'mongodb', 'mysql2', 'pg']
const compilerOptions = { strict: true, module: 'nodenext', target: 'es2022', types: ['node'], skipLibCheck: true, rootDir: '.' }

/** These expect a warning that 4.0.0 has removed with its cause. test/docs/upgrade-steps.ci.test.ts runs their upgrade steps. */
const BROKEN_BY_4_0 = ['2b22b0f/job-skipped.mts', 'e212d09/namespace-warning.mts']

interface Target {
  readonly target: string
  /** The version to install. Default: the packed package. */
  readonly release?: ReleasedVersion
  /** The versions whose programs run. */
  readonly commits: readonly string[]
}

/** Compiles and runs the programs of released versions against each target. */
export function testReleasedPrograms(targets: readonly Target[]): void {
  const redis = requireRedis()
  const postgres = requirePostgres()
  const mysql = useRecordServer('mysql-mariadb', [`--ssl-cert=${tlsFile('named.pem')}`, `--ssl-key=${tlsFile('named.key')}`])
  const mongodb = useRecordServer('mongodb-replica-set')

  /** The name of a program selects its server. */
  async function getEnv(program: string): Promise<NodeJS.ProcessEnv> {
    if (program.includes('postgres')) return { DATABASE_URL: (await postgres.createDatabase()).url() }
    if (program.includes('mysql')) return { DATABASE_URL: mysql.url, CA_FILE: tlsFile('authority.pem') }
    return program.includes('mongodb') ? { DATABASE_URL: mongodb.url } : { REDIS_URL: redis.url }
  }

  describe.each(targets)('with $target', ({ release, commits }) => {
    const programs = commits.flatMap((commit) => readdirSync(join(PROGRAMS, commit)).map((file) => `${commit}/${file}`))
    let project: string
    let typeErrors: string

    beforeAll(async () => {
      project = await createProject(inject('app'), PACKAGES)
      if (release !== undefined) {
        rmSync(join(project, 'node_modules/halocksmith'), { recursive: true })
        symlinkSync(unpackReleaseWithTypes(release, project), join(project, 'node_modules/halocksmith'))
      }
      cpSync(PROGRAMS, project, { recursive: true })
      writeFileSync(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: programs }))
      typeErrors = await run(project, process.execPath, join(await locatePackage('typescript'), 'bin/tsc')).catch(String)
    })

    test('the programs compile in strict mode', () => expect(typeErrors).toBe(''))

    const isRunnable = (program: string) => !program.endsWith('database.mts') && (release !== undefined || !BROKEN_BY_4_0.includes(program))

    test.each(programs.filter(isRunnable))('%s runs', async (program) => {
      expect(await runWithEnv(await getEnv(program), project, process.execPath, program.replace(/ts$/, 'js'))).toBe('ok\n')
    })
  })
}
