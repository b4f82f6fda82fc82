/** The stores on which the tests in `test/api` run. A new store is one entry of {@link STORES}. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, inject, vi } from 'vitest'
import type { LockStore, Locksmith, LocksmithOptions } from '../../src/index.js'
import { DocumentStore } from '../../src/store/engine/documents/document-store.js'
import { createRecordStore } from '../../src/store/index.js'
import { openDatabase } from '../../src/store/sqlite/driver.js'
import { TestStore } from '../../src/testing/index.js'
import { MemoryDatabase, openMemoryBackend } from '../stores/records/memory-records.js'
import { useLockDir } from './file/temp-dir.js'
import { useLocksmiths } from './locksmiths.js'
import { usePostgres } from './servers/postgres.js'
import { RECORD_SERVERS, useMongoClient, useRecordServer } from './servers/record-servers.js'
import { type TestRedis, useRedis } from './servers/redis.js'
import { eventually } from './util/until.js'

declare module 'vitest' {
  interface ProvidedContext {
    /** A regular expression for the names of the stores in this run. Default: memory and Redis. */
    stores: string | undefined
    /** On MongoDB, `create()` passes one `MongoClient` to all locksmiths, instead of the URL. */
    sharesMongoClient: boolean | undefined
  }
}

interface Backend {
  /** Tests also send these to child processes, so a server is always given by its URL. */
  getOptions(): LocksmithOptions
  /** Replaces `getOptions()` in `create()`. A test that needs `renewInThread` or its own connections passes the `url`. */
  getLocalOptions?(): LocksmithOptions
  /** Deletes one lock, or all data, as an operator or a failover would. */
  loseLocks(name?: string): Promise<unknown>
  /** Counts the connections of all locksmiths. Only for servers. */
  countConnections?(): Promise<number>
  /** For assertions about keys and commands. */
  readonly redis?: TestRedis
}

interface StoreEntry {
  /** The directory in `test/stores`, and after a hyphen the variant. */
  readonly name: string
  /** Who can share locks. Within a machine, a lock ends with its process and has no lease by default. */
  readonly scope: 'process' | 'machine' | 'network'
  /** The store has no notifications, and checks a process's locks whenever it reads them. */
  readonly polls?: true
  /** Registers the hooks that start and stop the store. */
  use(): Backend
}

const toPattern = (name: string | undefined) => (name === undefined ? '%' : `__halocksmith:${name}`)

const STORES: readonly StoreEntry[] = [
  {
    name: 'memory',
    scope: 'process',
    use() {
      let store: TestStore
      beforeEach(() => void (store = new TestStore()))
      return {
        getOptions: () => ({ store }),
        async loseLocks(name) {
          for (const holder of (await store.query(name === undefined ? {} : { name })).held) await store.release(holder.name, holder.id)
        },
      }
    },
  },
  {
    name: 'records',
    scope: 'process',
    polls: true,
    use() {
      const database = new MemoryDatabase()
      const stores: LockStore[] = []
      afterEach(async () => void (await Promise.all(stores.splice(0).map((store) => store.close()))))
      return {
        // Each locksmith has its own store, as in separate processes. Frequent checks shorten the tests of forced releases.
        getOptions() {
          const store = createRecordStore(openMemoryBackend(database), { checkEveryMs: 250 })
          stores.push(store)
          return { store }
        },
        loseLocks: async (name) => (name === undefined ? database.records.clear() : database.records.delete(name)),
      }
    },
  },
  {
    name: 'sqlite',
    scope: 'machine',
    use() {
      const dir = useLockDir()
      return {
        getOptions: () => ({ url: `file:${dir}` }),
        async loseLocks(name) {
          if (!existsSync(join(dir, 'locks.db'))) return
          const db = openDatabase(join(dir, 'locks.db'))
          db.exec(`PRAGMA busy_timeout = 10000; DELETE FROM names WHERE name LIKE '${toPattern(name)}'`)
          db.close()
        },
      }
    },
  },
  {
    name: 'redis',
    scope: 'network',
    use() {
      const redis = useRedis({ shared: true })
      return {
        redis,
        getOptions: () => ({ url: redis.url }),
        loseLocks: (name) => (name === undefined ? redis.flush() : redis.command('DEL', `__halocksmith:{${name}}`)),
        countConnections: async () => (await redis.clientList()).length,
      }
    },
  },
  {
    name: 'postgres',
    scope: 'network',
    use() {
      const postgres = usePostgres()
      const query = (sql: string) => postgres.server.query(sql)
      return {
        getOptions: () => ({ url: postgres.url }),
        loseLocks: (name) => query(`DELETE FROM halocksmith.halocksmith WHERE name LIKE '${toPattern(name)}'`).catch(ignoreCode('42P01')),
        countConnections: async () => (await query("SELECT FROM pg_stat_activity WHERE application_name LIKE 'halocksmith%'")).length,
      }
    },
  },
  ...RECORD_SERVERS.map(
    (name): StoreEntry => ({
      name,
      scope: 'network',
      polls: true,
      use() {
        const target = useRecordServer(name)
        const backend: Backend = {
          getOptions: () => ({ url: target.url }),
          loseLocks: (lock) => target.server.deleteRecords(lock && toPattern(lock)),
          countConnections: () => target.server.countConnections(),
        }
        const sharesClient = name.startsWith('mongodb') && inject('sharesMongoClient')
        if (!sharesClient) return backend

        const getClient = useMongoClient(target)
        return { ...backend, getLocalOptions: () => ({ client: getClient() }) }
      },
    }),
  ),
]

/** The table does not exist before the first lock. */
function ignoreCode(code: string) {
  return (error: { code?: string }) => error.code === code || Promise.reject(error)
}

export interface StoreFixture extends Backend, Omit<StoreEntry, 'use'> {
  /** For child processes. Stores in memory have none. */
  readonly url: string
  /** Creates a locksmith, which acts as a separate process and is closed after the test. */
  create(options?: LocksmithOptions): Locksmith
  uniqueName(): string
  /** Counts the requests of all locksmiths while `work` runs: script calls on Redis, and otherwise calls of the store. */
  countRequests<T>(work: () => Promise<T>): Promise<{ result: T; total: number }>
  /** Asserts that no holder or waiter remains, once the requests in flight have completed. */
  expectNoLocks(): Promise<void>
}

/** Defines the tests once for each store of this run. Every test starts without locks. Call it once per file, because it starts servers. */
export function describeEachStore(define: (store: StoreFixture) => void, scopes?: readonly StoreEntry['scope'][]): void {
  const pattern = new RegExp(inject('stores') ?? 'memory|redis')
  const stores = STORES.filter((store) => pattern.test(store.name) && scopes?.includes(store.scope) !== false)
  for (const store of stores) describe(store.name, () => define(useStore(store)))
  if (stores.length === 0) describe.todo('applies to no store of this run')
}

function useStore({ use, ...entry }: StoreEntry): StoreFixture {
  const backend = use()
  const { redis, getOptions } = backend
  beforeEach(async () => void (await backend.loseLocks()))
  const create = useLocksmiths(backend.getLocalOptions ?? getOptions)
  let nameCount = 100
  return {
    ...entry,
    ...backend,
    get url() {
      return getOptions().url as string
    },
    create,
    uniqueName: () => `resource ${nameCount++}`,
    async countRequests(work) {
      if (redis === undefined)
        return countCalls(entry.name === 'memory' ? (getOptions().store as LockStore) : DocumentStore.prototype, work)
      const { result, calls } = await redis.countCommands(work)
      return { result, total: (calls.evalsha ?? 0) + (calls.eval ?? 0) }
    },
    async expectNoLocks() {
      if (redis !== undefined) return redis.expectOnlyTokens()
      await using observer = create()
      await eventually(async () => expect(await observer.query()).toEqual({ held: [], pending: [] }))
    },
  }
}

async function countCalls<T>(store: LockStore, work: () => Promise<T>): Promise<{ result: T; total: number }> {
  const spies = (['acquire', 'renew', 'release', 'query', 'forceRelease', 'replacePermits', 'poolPermits'] as const).map((method) =>
    vi.spyOn(store as Required<LockStore>, method),
  )
  try {
    return { result: await work(), total: spies.reduce((sum, { mock }) => sum + mock.calls.length, 0) }
  } finally {
    for (const spy of spies) spy.mockRestore()
  }
}
