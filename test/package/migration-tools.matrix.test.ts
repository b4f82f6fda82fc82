// Needs Prisma and drizzle-kit.

import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import pg from 'pg'
import { expect, inject, test } from 'vitest'
import { installPinned } from '../support/install.js'
import { read } from '../tidy/project-files.js'
import { createDatabaseUrl } from './orms/test-libraries.js'
import { createProject } from './project.js'
import { requirePostgres } from './required-servers.js'
import { downloadEnv, runWithEnv } from './run.js'

/** Migration tools that run under a lock, on an empty database that also stores that lock. They create the table `book`. */

const postgres = requirePostgres()
const TOOLS_DIR = fileURLToPath(new URL('orms/migration-tools', import.meta.url))
const BOTH_TABLES = ['halocksmith.halocksmith', 'public.book']

/** Writes a project, and runs `halocksmith run migration -- node <args>` in it. Resolves to the output. */
async function migrate(url: string, files: Record<string, string>, args: readonly string[], packages?: readonly string[]): Promise<string> {
  const project = await createProject(inject('app'), ['pg', ...(packages ?? [])])
  const dir = join(project, 'service')
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(dir, path)), { recursive: true })
    await writeFile(join(dir, path), text)
  }
  if (packages === undefined) await symlink(await installPinned(TOOLS_DIR), join(dir, 'node_modules'), 'junction')
  const node = inject('runtimes')['Node.js 24']
  // CHECKPOINT_DISABLE disables Prisma's online update check.
  const env = { ...downloadEnv(), DATABASE_URL: url, CHECKPOINT_DISABLE: '1' }
  return runWithEnv(env, dir, node, join(project, 'node_modules/.bin/halocksmith'), 'run', '--url', url, 'migration', '--', node, ...args)
}

async function listTables(url: string): Promise<string[]> {
  const client = new pg.Client(url)
  await client.connect()
  const where = "schemaname NOT IN ('pg_catalog', 'information_schema') AND tablename <> '_prisma_migrations'"
  const { rows } = await client.query(`SELECT schemaname || '.' || tablename AS name FROM pg_tables WHERE ${where} ORDER BY 1`)
  await client.end()
  return rows.map(({ name }) => name)
}

test('prisma migrate deploy applies the first migration', async () => {
  const url = await createDatabaseUrl(postgres)
  const files = {
    // The native schema engine is not in the npm package. With an adapter, Prisma 6 uses the WebAssembly build of that engine.
    'prisma.config.mjs': `import { PrismaPg } from '@prisma/adapter-pg'
      const adapter = async () => new PrismaPg({ connectionString: process.env.DATABASE_URL })
      export default { engine: 'js', experimental: { adapter: true }, adapter }`,
    'prisma/schema.prisma': [
      'datasource db {',
      'provider = "postgresql"',
      'url = env("DATABASE_URL")',
      '}',
      'model book {',
      'id Int @id',
      '}',
    ].join('\n'),
    'prisma/migrations/0_books/migration.sql': 'CREATE TABLE book (id integer PRIMARY KEY)',
  }
  await migrate(url, files, ['node_modules/prisma/build/index.js', 'migrate', 'deploy'])
  expect(await listTables(url)).toEqual(BOTH_TABLES)
})

test('drizzle-kit push creates the tables, and then finds nothing to change', async () => {
  const url = await createDatabaseUrl(postgres)
  const files = {
    'drizzle.config.ts':
      "export default { dialect: 'postgresql', schema: './schema.ts', dbCredentials: { url: process.env.DATABASE_URL } }",
    'schema.ts': `import { integer, pgTable } from 'drizzle-orm/pg-core'
      export const book = pgTable('book', { id: integer().primaryKey() })`,
  }
  const push = () => migrate(url, files, ['node_modules/drizzle-kit/bin.cjs', 'push'])
  await push()
  expect(await listTables(url)).toEqual(BOTH_TABLES)
  expect(await push()).toContain('No changes detected')
})

test("MikroORM's schema diff leaves the lock table alone with the documented option", async () => {
  const url = await createDatabaseUrl(postgres)
  const [option] = /^schemaGenerator: .*/m.exec(read('docs/postgres-table.md'))!
  const program = `import { EntitySchema, MikroORM } from '@mikro-orm/postgresql'
    const Book = new EntitySchema({ name: 'Book', properties: { id: { type: 'number', primary: true } } })
    const orm = await MikroORM.init({ clientUrl: process.env.DATABASE_URL, entities: [Book], ${option} })
    console.log(await orm.schema.getUpdateSchemaSQL())
    await orm.schema.update()
    await orm.close()`
  const diff = await migrate(url, { 'update.mjs': program }, ['update.mjs'], ['@mikro-orm/postgresql'])
  expect(diff).toContain('create table "book"')
  expect(diff).not.toContain('halocksmith')
  expect(await listTables(url)).toEqual(BOTH_TABLES)
})
