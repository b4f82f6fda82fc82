// Needs the ORMs of MySQL and MongoDB.

import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { build } from 'rolldown'
import { beforeAll, describe, expect, inject, onTestFinished, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideExample } from '../support/guides.js'
import { getRejection } from '../support/locksmiths.js'
import { usePostgres } from '../support/servers/postgres.js'
import { type MysqlServer, RECORD_SERVERS, type TestServer, useRecordServer } from '../support/servers/record-servers.js'
import {
  CREATE_COUNTER,
  type GuardSubject,
  testGuard,
  toSqlCounter,
  transactOnPool,
  transactOnSession,
} from '../support/store/guard-suite.js'
import { read } from '../tidy/project-files.js'
import { getRuntimeCommand, RUNTIMES } from './command.js'
import { createProject, locatePackage } from './project.js'
import { downloadEnv, run, runWithEnv } from './run.js'

// MySQL, MariaDB and MongoDB with the packed package, and the backend of docs/custom-stores.md.

const [, README_EXAMPLE = ''] = /^```js.*\n([\s\S]*?)^```/m.exec(read('README.md')) ?? []
const OUTPUT = 'Only one process at a time runs this.\n'
const { 'Node.js 26': node } = inject('runtimes')

let load: NodeJS.Require
let halocksmith: typeof import('../../src/index.js')
let guard: GuardSubject['guard']

beforeAll(async () => {
  const dir = join(await locatePackage('mongoose'), '../..')
  writeFileSync(join(dir, 'schema.prisma'), read('test/support/databases/prisma/schema.prisma').replace('postgresql', 'mysql'))
  await runWithEnv({ ...downloadEnv(), CHECKPOINT_DISABLE: '1' }, dir, process.execPath, 'node_modules/prisma/build/index.js', 'generate')
  load = createRequire(join(dir, 'index.js'))
  const loadPackage = createRequire(join(await createProject(inject('app'), ['mysql2', 'mongodb']), 'index.js'))
  halocksmith = loadPackage('halocksmith')
  guard = loadPackage('halocksmith/fence').guard
})

type Library = Pick<GuardSubject, 'transact' | 'outside'> & { close(): unknown; client?: object }

const SQL_LIBRARIES: Record<string, (url: string) => Library | Promise<Library>> = {
  'mysql2/promise'(url) {
    const pool = load('mysql2/promise').createPool(url)
    return { client: pool, outside: pool, close: () => pool.end(), transact: transactOnPool(pool) }
  },
  mysql2(url) {
    const pool = load('mysql2').createPool(url)
    return {
      client: pool,
      outside: pool,
      close: () => pool.promise().end(),
      transact: transactOnPool(pool.promise(), ({ connection }) => connection),
    }
  },
  Knex(url) {
    const knex = load('knex')({ client: 'mysql2', connection: url })
    const toCounter = (trx: any) => toSqlCounter(trx, async (sql) => (await trx.raw(sql))[0])
    return { outside: knex, close: () => knex.destroy(), transact: (work) => knex.transaction((trx: any) => work(toCounter(trx))) }
  },
  Kysely(url) {
    const { Kysely, MysqlDialect, sql } = load('kysely')
    const client = load('mysql2').createPool(url)
    const db = new Kysely({ dialect: new MysqlDialect({ pool: client }) })
    const toCounter = (trx: any) => toSqlCounter(trx, async (text) => (await sql.raw(text).execute(trx)).rows)
    return {
      client,
      outside: db,
      close: () => db.destroy(),
      transact: (work) => db.transaction().execute((trx: any) => work(toCounter(trx))),
    }
  },
  Drizzle(url) {
    const db = load('drizzle-orm/mysql2').drizzle(url)
    const toCounter = (tx: any) => toSqlCounter(tx, async (sql) => (await tx.execute(sql))[0])
    return {
      client: db.$client,
      outside: db,
      close: () => db.$client.end(),
      transact: (work) => db.transaction((tx: any) => work(toCounter(tx))),
    }
  },
  async TypeORM(url) {
    const source = await new (load('typeorm').DataSource)({ type: 'mysql', url }).initialize()
    const transact: Library['transact'] = (work) =>
      source.transaction((manager: any) => work(toSqlCounter(manager, (sql) => manager.query(sql))))
    return { client: source.driver.pool, outside: source, close: () => source.destroy(), transact }
  },
  Sequelize(url) {
    const sequelize = new (load('sequelize').Sequelize)(url, { logging: false })
    const toCounter = (transaction: any) => toSqlCounter(transaction, async (sql) => (await sequelize.query(sql, { transaction }))[0])
    return { outside: sequelize, close: () => sequelize.close(), transact: (work) => sequelize.transaction((t: any) => work(toCounter(t))) }
  },
  Prisma(url) {
    const prisma = new (load('@prisma/client').PrismaClient)({ adapter: new (load('@prisma/adapter-mariadb').PrismaMariaDb)(url) })
    const transact: Library['transact'] = (work) =>
      prisma.$transaction((tx: any) => work(toSqlCounter(tx, (sql) => tx.$queryRawUnsafe(sql))), { timeout: 60_000, maxWait: 60_000 })
    return { outside: prisma, close: () => prisma.$disconnect(), transact }
  },
}

const openDriver = (name: string) => (url: string) => {
  const client = new (load(name).MongoClient)(url)
  return { client, outside: client, close: () => client.close(), transact: transactOnSession(client, client.db().collection(name)) }
}

const MONGODB_LIBRARIES: typeof SQL_LIBRARIES = {
  'mongodb 6': openDriver('mongodb-6'),
  'mongodb 7': openDriver('mongodb'),
  async Mongoose(url) {
    const mongoose = await load('mongoose').connect(url)
    // With the URL, the store probes the guard from its own thread.
    return {
      outside: mongoose,
      close: () => mongoose.disconnect(),
      transact: transactOnSession(mongoose, mongoose.connection.db.collection('c')),
    }
  },
}

function testLibraries(target: TestServer, libraries: typeof SQL_LIBRARIES): void {
  describe.each(Object.entries(libraries))('%s', (_, open) => {
    let library: Library
    beforeAll(async () => {
      if (libraries === SQL_LIBRARIES) await (target.server as MysqlServer).query(CREATE_COUNTER)
      library = await open(target.url)
      return () => library.close()
    })
    const create = () => halocksmith.createLocksmith(library.client ? { client: library.client } : { url: target.url })
    testGuard(() => ({ ...library, guard, create }))

    test('is a client, or the error says what to pass', () => {
      const pass = () => halocksmith.createLocksmith({ client: library.outside })
      if (library.outside === library.client) expect(pass).not.toThrow()
      else expect(pass).toThrow(/: pass .*(mysql2|MySQL|mongoose\.connection)/)
    })
  })
}

describe.each(RECORD_SERVERS)('%s', (name) => {
  const target = useRecordServer(name)
  const [page, driver] = name.startsWith('mysql') ? ['mysql', 'mysql2'] : ['mongodb', 'mongodb']
  const createExample = async (packages: string[], code = README_EXAMPLE.replace(/'file:[^']*'/, `'${target.url}'`)) => {
    const project = await createProject(inject('app'), packages)
    writeFileSync(join(project, 'first.mjs'), code)
    return project
  }

  test.for(RUNTIMES)("runs the README's first example on %s", async (runtime) => {
    expect(await run(await createExample([driver]), ...getRuntimeCommand(runtime, true), 'first.mjs')).toBe(OUTPUT)
  })

  test('lets a script exit with a lock held, and names a missing driver', async () => {
    const code = `import { createLocksmith } from 'halocksmith'; await createLocksmith({ url: '${target.url}' }).acquire('held')`
    expect(await run(await createExample([driver], code), node, 'first.mjs')).toBe('')
    expect((await getRejection(run(await createExample([]), node, 'first.mjs'))).message).toContain(`npm install ${driver}`)
  })

  if (name !== 'mongodb-standalone') {
    test("runs the page's example of guard() in a minified bundle", async () => {
      if (page === 'mysql') await (target.server as MysqlServer).query('CREATE TABLE stock (id INT, amount INT)')
      const example = getGuideExample('transactions', page === 'mysql' ? 'MySQL' : 'MongoDB')
      const [project, dir] = [await createExample([driver], example), createTempDir()]
      const output = { file: join(dir, 'bundle.mjs'), minify: true, codeSplitting: false }
      await build({ input: join(project, 'first.mjs'), platform: 'node', logLevel: 'silent', output })
      expect(await runWithEnv({ DATABASE_URL: target.url }, dir, node, 'bundle.mjs')).toBe('Committed\n')
    })
    return testLibraries(target, page === 'mysql' ? SQL_LIBRARIES : MONGODB_LIBRARIES)
  }

  test.for(['mongodb-6', 'mongodb-8'])('connects by URL with %s', async (version) => {
    expect(await run(await createExample([`${version} as mongodb`]), node, 'first.mjs')).toBe(OUTPUT)
  })

  test('waits for a Mongoose connection to open, and to open again', async () => {
    const client = load('mongoose').createConnection()
    const locksmith = halocksmith.createLocksmith({ client })
    onTestFinished(() => locksmith.close())
    for (let round = 0; round < 2; round++) {
      const running = locksmith.using('k', () => 'ran')
      expect(await getRejection(locksmith.query())).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
      await client.openUri(target.url)
      expect(await running).toBe('ran')
      await client.close()
    }
  })
})

describe('docs/custom-stores.md', () => {
  const postgres = usePostgres()

  test('has a backend that passes the conformance suite', async () => {
    const project = await createProject(inject('app'), ['pg'])
    writeFileSync(join(project, 'backend.mjs'), read('examples/custom-store/backend.mjs'))
    writeFileSync(join(project, 'test.mjs'), getGuideExample('custom-stores', 'Testing a store'))
    expect(await runWithEnv({ DATABASE_URL: postgres.url }, project, node, 'test.mjs')).toMatch(/pass 1\d\d\n. fail 0/)
  })
})
