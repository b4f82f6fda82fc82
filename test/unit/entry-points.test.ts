import { inspect } from 'node:util'
import { Redis } from 'ioredis-5'
import { MongoClient } from 'mongodb'
import { createPool } from 'mysql2'
import pg from 'pg'
import postgresJs from 'postgres'
import { afterAll, describe, expect, test } from 'vitest'
import * as mongodb from '../../src/entry-points/mongodb.js'
import * as mysql from '../../src/entry-points/mysql.js'
import * as postgres from '../../src/entry-points/postgres.js'
import * as redis from '../../src/entry-points/redis.js'
import * as sqlite from '../../src/entry-points/sqlite.js'
import * as main from '../../src/index.js'
import { MemoryStore } from '../../src/memory.js'
import { expectOptionError } from '../support/option-error.js'

// Nothing connects: every locksmith here is rejected, or has a memory store. test/package takes real locks through each entry point.

const pgPool = new pg.Pool()
const sql = postgresJs()
const mysqlPool = createPool({})
afterAll(() => Promise.all([pgPool.end(), sql.end(), mysqlPool.promise().end()]))

const STORES = [
  { name: 'redis', entry: redis, urls: ['redis://u:secret@db', 'db:6379'], clients: [new Redis({ lazyConnect: true })] },
  { name: 'postgres', entry: postgres, urls: ['postgres://u:secret@db/app'], clients: [pgPool, sql] },
  { name: 'mysql', entry: mysql, urls: ['mysql://u:secret@db/app', 'mariadb://db/app'], clients: [mysqlPool, mysqlPool.promise()] },
  { name: 'mongodb', entry: mongodb, urls: ['mongodb+srv://u:secret@db/app'], clients: [new MongoClient('mongodb://db.invalid/app')] },
  { name: 'sqlite', entry: sqlite, urls: ['file:.locks', 'file:6379', ' "file:/var/lock/app" '], clients: [] },
]

describe.for(STORES)('halocksmith/$name', ({ name, entry }) => {
  const others = STORES.filter((store) => store.name !== name)
  const remedy = RegExp(`halocksmith/${name} includes only \\w+\\. For another store, import from halocksmith instead`)

  test('has the exports of halocksmith, apart from the v2 API', () => {
    const { default: _factory, HALocksmith: _class, createLocksmith: _create, ...shared } = main
    expect({ ...entry }).toStrictEqual({ ...shared, createLocksmith: expect.any(Function) })
  })

  test.for(others.flatMap(({ urls }) => urls))('rejects the url %s, and says what to import', (url) => {
    const error = expectOptionError(() => entry.createLocksmith({ url }))
    expect(error).toMatchObject({ option: 'url', message: expect.stringMatching(remedy) })
    expect(inspect(error)).not.toContain('secret')
  })

  test.for(others.filter(({ clients }) => clients.length > 0))('rejects a client of $name, wherever it is passed', ({ clients }) => {
    for (const client of clients) {
      expect(expectOptionError(() => entry.createLocksmith({ client })).message).toMatch(remedy)
      for (const options of [client, { url: client }, { redis: client }, { store: client }]) {
        expectOptionError(() => entry.createLocksmith(options as never))
      }
    }
  })

  test('rejects a URL as the client, without showing it', () => {
    const error = expectOptionError(() => entry.createLocksmith({ client: 'host=db password=secret' }))
    expect(inspect(error)).not.toContain('secret')
  })

  test("rejects another store's option", () => {
    const options = name === 'redis' ? { postgres: {} } : { nodes: ['db:6379'] }
    expect(expectOptionError(() => entry.createLocksmith(options)).message).toContain(`createLocksmith() of halocksmith/${name}`)
  })

  test('accepts a store instance', async () => {
    await using locksmith = entry.createLocksmith({ store: new MemoryStore() })
    expect(await locksmith.using('a', () => 'done')).toBe('done')
  })
})

test.for(STORES.slice(1))('halocksmith/$name has no default address', ({ entry }) => {
  for (const options of [undefined, { url: undefined }, { url: '' }]) {
    expect(expectOptionError(() => entry.createLocksmith(options)).message).toMatch(/^url is required: .* has no default address/)
  }
})

test('halocksmith/redis explains an unsupported object of a Redis library', () => {
  expect(expectOptionError(() => redis.createLocksmith({ client: Promise.resolve() })).message).toContain('is a promise')
})
