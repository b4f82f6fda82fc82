/** The programs that were written against earlier versions compile and run with the packed package. */

import { cpSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { beforeAll, expect, inject, test } from 'vitest'
import { useRecordServer } from '../support/servers/record-servers.js'
import { tlsFile } from '../support/servers/tls.js'
import { createProject, locatePackage } from './project.js'
import { requirePostgres, requireRedis } from './required-servers.js'
import { run, runWithEnv } from './run.js'

const PROGRAMS = fileURLToPath(new URL('../released/programs', import.meta.url))
const PACKAGES = ['@photostructure/sqlite', '@redis/client', '@types/node', '@types/pg', 'ioredis-mock', 'mongodb', 'mysql2', 'pg']
const compilerOptions = { strict: true, module: 'nodenext', target: 'es2022', types: ['node'], skipLibCheck: true, rootDir: '.' }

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

const programs = readdirSync(PROGRAMS).flatMap((commit) => readdirSync(join(PROGRAMS, commit)).map((file) => `${commit}/${file}`))
let project: string
let typeErrors: string

beforeAll(async () => {
  project = await createProject(inject('app'), PACKAGES)
  cpSync(PROGRAMS, project, { recursive: true })
  writeFileSync(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: programs }))
  typeErrors = await run(project, process.execPath, join(await locatePackage('typescript'), 'bin/tsc')).catch(String)
})

test('the programs compile in strict mode', () => expect(typeErrors).toBe(''))

/** The others import `database.mts`. */
const isRunnable = (program: string) => !program.endsWith('database.mts')

test.each(programs.filter(isRunnable))('%s runs', async (program) => {
  expect(await runWithEnv(await getEnv(program), project, process.execPath, program.replace(/ts$/, 'js'))).toBe('ok\n')
})
