import { expect, test } from 'vitest'
import { createDashboard } from '../../src/dashboard/index.js'
import type { LocksmithOptions } from '../../src/index.js'
import { MemoryStore } from '../../src/memory.js'
import { useHttpServer } from '../support/dashboard/http.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'

// The dashboard says which store it reads, and reveals no credentials.

const redis = useRedis()
const postgres = usePostgres()
const makeLocksmith = useLocksmiths(redis)
const serve = useHttpServer()

async function fetchLabel(options: LocksmithOptions): Promise<string> {
  const response = await fetch(`${await serve(createDashboard(makeLocksmith(options)))}/locks.json`)
  return ((await response.json()) as { store: string }).store
}

test('names the Redis server and database, even if it rejects the password', async () => {
  const label = await fetchLabel({ url: `redis://user:secret@127.0.0.1:${redis.port}/2`, prefix: 'app:' })
  expect(label).toBe(`Redis 127.0.0.1:${redis.port}, database 2, prefix "app:"`)
})

test('names the PostgreSQL server', async () => {
  expect(await fetchLabel({ url: postgres.server.url(), prefix: 'app:' })).toBe(
    `PostgreSQL 127.0.0.1:${postgres.port}, database postgres, prefix "app:"`,
  )
})

test('names the SQLite directory, and a custom store', async () => {
  const dir = createTempDir()
  expect(await fetchLabel({ url: `file:${dir}`, prefix: 'app:' })).toBe(`SQLite ${dir}, prefix "app:"`)
  expect(await fetchLabel({ url: undefined, store: new MemoryStore() })).toBe('Custom store')
})
