import { beforeEach, expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import type { PostgresOptions } from '../../../src/store/postgres/options.js'
import { getGuideBlock } from '../../support/guides.js'
import { usePostgres } from '../../support/servers/postgres.js'

/** Runs the statements of the PostgreSQL pages verbatim: they are enough for a role with no other privileges to acquire locks. */

const postgres = usePostgres()
const createSchema = getGuideBlock('postgres-table', 'Migration tools', 'sql')
const [createTable, grant] = getGuideBlock('postgres', 'Privileges', 'sql').split(/\n(?=GRANT SELECT)/)

beforeEach(async () => {
  await postgres.run(
    'REVOKE CREATE ON SCHEMA public FROM PUBLIC',
    'DROP SCHEMA IF EXISTS halocksmith CASCADE',
    'DROP SCHEMA IF EXISTS locks CASCADE',
    'DROP ROLE IF EXISTS app',
    "CREATE ROLE app LOGIN PASSWORD 'secret'",
  )
})

async function lock(options?: PostgresOptions): Promise<string> {
  const url = `postgres://app:secret@127.0.0.1:${postgres.port}/postgres`
  await using locksmith = createLocksmith({ url, postgres: options })
  return await locksmith.using('x', () => 'held')
}

test('works with a table created by another role once the privileges are granted', async () => {
  await expect(lock()).rejects.toThrow(/the role lacks the required privileges/)
  await postgres.run(createTable as string)
  await expect(lock()).rejects.toThrow(/the role lacks the required privileges/)
  await postgres.run(grant as string)
  expect(await lock()).toBe('held')
  expect(await lock({ create: false })).toBe('held')
})

test('works with a dedicated schema', async () => {
  await postgres.run(createSchema)
  expect(await lock({ table: 'locks.halocksmith' })).toBe('held')
  expect(await postgres.run("SELECT schemaname FROM pg_tables WHERE tablename = 'halocksmith'")).toEqual(['locks'])
})
