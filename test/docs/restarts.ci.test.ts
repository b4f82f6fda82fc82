// The examples with a pool or client of the application survive a restart of their server, while idle and in the middle of a request.

import { beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { waitForPrimary } from '../../scripts/servers/mongodb-server.mjs'
import { locatePackage } from '../package/project.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideExample, replaceInExample } from '../support/guides.js'
import { usePostgres } from '../support/servers/postgres.js'
import { type MongodbServer, type MysqlServer, SETUP_TIMEOUT_MS, useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'
import { read } from '../tidy/project-files.js'
import { copyPackage, writeExampleProject } from './example-project.js'
import { type Outcomes, restartGracefully, runThroughRestarts, type Service } from './restart-service.js'

type Target = Pick<Service, 'env' | 'restartServer'>

const CREATE_STOCK = 'CREATE TABLE stock (id integer, amount integer); INSERT INTO stock VALUES (7, 10)'
const ALL_RESOLVED: Outcomes = { first: 'resolved', afterIdleRestart: 'resolved', interrupted: 'resolved', last: 'resolved' }
const ONE_REJECTED: Outcomes = { ...ALL_RESOLVED, interrupted: expect.stringMatching(/^rejected/) }

const INTERRUPT = 'await interrupt()'
/** The rollback that follows fails on the lost connection. */
const INTERRUPT_AND_THROW = "if (await interrupt()) throw new Error('Declined')"

const insertBefore = (code: string, statement: string) => ({ [code]: `${statement}\n${code}` })

// The servers are durable, so no grace period follows their restarts.
const redis = useRedis({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] })

/** Runs the example with its `using()` call as the request, in a project that has only halocksmith and `packages`. */
async function runExample(example: string, packages: readonly string[], target: Target): Promise<Outcomes> {
  const dir = createTempDir()
  const packageDirs: Record<string, string> = { halocksmith: copyPackage(dir) }
  for (const name of packages) packageDirs[name] = await locatePackage(name)
  writeExampleProject(dir, {}, packageDirs)

  const parts = example.split(/^(?=await locksmith\.(?:using|close)\()/m)
  expect(parts).toHaveLength(3)
  const [setup, request, teardown] = parts as [string, string, string]
  return runThroughRestarts({ dir, setup, request, teardown, ...target })
}

describe('PostgreSQL', () => {
  const postgres = usePostgres({ settings: { fsync: 'on' } })
  const run = (example: string, packages = ['pg']) =>
    runExample(example, packages, {
      env: { DATABASE_URL: postgres.url, REDIS_URL: redis.url },
      restartServer: () => restartGracefully(postgres.server, 'SIGINT'),
    })
  const readAmounts = () => postgres.run('SELECT amount FROM stock')

  beforeAll(async () => void (await locatePackage('drizzle-orm')), SETUP_TIMEOUT_MS)
  beforeEach(async () => void (await postgres.run('DROP SCHEMA IF EXISTS halocksmith CASCADE', 'DROP TABLE IF EXISTS stock')))

  test('a transaction of pg is rolled back, and rejects with its first error', async () => {
    await postgres.run(CREATE_STOCK)
    const example = getGuideExample('transactions', 'PostgreSQL', insertBefore("await client.query('COMMIT')", INTERRUPT_AND_THROW))
    expect(await run(example)).toEqual({ ...ALL_RESOLVED, interrupted: 'rejected: Declined' })
    expect(await readAmounts()).toEqual(['7'])
  })

  test('a transaction of Drizzle rejects, and writes nothing', async () => {
    await postgres.run(CREATE_STOCK)
    const example = getGuideExample('orms', 'A guarded transaction', insertBefore('await tx.update', INTERRUPT))
    expect(await run(example, ['drizzle-orm', 'pg'])).toEqual(ONE_REJECTED)
    expect(await readAmounts()).toEqual(['7'])
  })

  test('an existing pool keeps serving the queries of the application', async () => {
    const query = `async () => {
      const client = await pool.connect()
      ${INTERRUPT}
      await client.query('SELECT 1').finally(() => client.release())
    }`
    expect(await run(getGuideExample('postgres', 'Existing clients', { "() => console.log('Acquired')": query }))).toEqual(ONE_REJECTED)
  })

  test('a write with a fencing token continues on a new connection', async () => {
    const example = getGuideExample('fencing-tokens', 'A fence in a column', insertBefore('await queryFenced(WRITE', INTERRUPT))
    expect(await run(example)).toEqual(ALL_RESOLVED)
    expect(await readAmounts()).toEqual(['48'])
  })
})

describe('MariaDB', () => {
  const target = useRecordServer<MysqlServer>('mysql-mariadb')

  test('a transaction is rolled back, and rejects with its first error', async () => {
    const { server, url } = target
    await server.query(CREATE_STOCK)
    const example = getGuideExample('transactions', 'MySQL', insertBefore('await connection.commit()', INTERRUPT_AND_THROW))
    const restartServer = () => restartGracefully(server, 'SIGTERM')

    const outcomes = await runExample(example, ['mysql2'], { env: { DATABASE_URL: url }, restartServer })
    expect(outcomes).toEqual({ ...ALL_RESOLVED, interrupted: 'rejected: Declined' })
    expect(await server.query('SELECT amount FROM stock')).toEqual([{ amount: 7 }])
  })
})

describe('MongoDB', () => {
  const target = useRecordServer<MongodbServer>('mongodb-replica-set')

  test('a transaction is repeated, and writes once', { timeout: 180_000 }, async () => {
    const { server, url } = target
    await server.command({ insert: 'stock', documents: [{ _id: 7, amount: 10 }] }, 'app')
    const example = getGuideExample('transactions', 'MongoDB', {
      ...insertBefore('await stock.updateOne', INTERRUPT),
      // On a loaded machine, the restart can outlast the default lease.
      '{ client }': '{ client, ttlMs: 180_000 }',
    })
    async function restartServer() {
      await server.stop()
      await server.start()
      await waitForPrimary([server])
    }

    expect(await runExample(example, ['mongodb'], { env: { DATABASE_URL: url }, restartServer })).toEqual(ALL_RESOLVED)
    expect((await server.command({ find: 'stock' }, 'app')).cursor.firstBatch).toEqual([{ _id: 7, amount: 6 }])
  })
})

describe('Redis', () => {
  const run = (example: string) =>
    runExample(example, ['@redis/client'], { env: { REDIS_URL: redis.url }, restartServer: () => redis.server.restart({ keepData: true }) })

  test('a fenced update continues once its client has reconnected', async () => {
    // The client queues the PING until it is connected again.
    const example = getGuideExample('fencing-redis', 'A fenced update', {
      ...insertBefore('const fenced', 'await redis.ping()'),
      ...insertBefore('const amount', INTERRUPT),
    })
    expect(await run(example)).toEqual(ALL_RESOLVED)
    expect(await redis.command('GET', 'stock:7')).toBe('48')
  })

  test('an existing client keeps acquiring locks', async () => {
    const [, example = ''] = /^```js run\n([\s\S]*?)^```/m.exec(read('docs/redis-clients.md')) ?? []
    expect(await run(replaceInExample(example, { "console.log('Acquired')": 'interrupt()' }, 'the example'))).toEqual(ALL_RESOLVED)
  })
})
