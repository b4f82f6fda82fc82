// Repeats test/demo/demo.ci.test.ts with the clients of the server stores.

import { delimiter, dirname } from 'node:path'
import { describe, expect, test } from 'vitest'
import { usePostgres } from '../support/servers/postgres.js'
import { installMongodb, SETUP_TIMEOUT_MS, useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'
import { expectSuccess, start } from './run.js'

describe('the demo on Redis', () => {
  const redis = useRedis()

  test('starts and stops the installed server', async () => {
    const run = start({}, ['redis'])
    await expectSuccess(run)
    expect(run.output).toMatch(/Store: (redis|valkey)-server \S+, started for the demo on port \d+\./)
  })

  test('leaves the server at REDIS_URL unchanged, even when interrupted', async () => {
    await redis.command('SET', 'theirs', '1')
    const interrupted = start({ REDIS_URL: redis.url }, ['redis'])
    await interrupted.waitForOutput('was killed while holding')
    interrupted.child.kill('SIGINT')
    expect(await interrupted.exitCode(), interrupted.output).toBe(130)
    expect((await interrupted.lines()).at(-1)).toBe('Interrupted, cleaning up.')
    expect(await interrupted.leftovers()).toEqual([])
    expect(await redis.keys()).toEqual(['theirs'])

    const run = start({ REDIS_URL: redis.url }, ['redis'])
    await expectSuccess(run)
    expect(run.output).toContain(`Store: Redis at 127.0.0.1:${redis.port} (from REDIS_URL).`)
    expect(await redis.keys()).toEqual(['theirs'])
  })
})

describe('the demo on PostgreSQL', () => {
  const postgres = usePostgres()

  test('starts and stops the installed server', async () => {
    const run = start({}, ['postgres'])
    await expectSuccess(run)
    expect(run.output).toMatch(/Store: PostgreSQL, started for the demo on port \d+\./)
  })

  test('uses the database at DATABASE_URL, and drops its table afterwards', async () => {
    const database = await postgres.createDatabase()
    const tables = () => database.query("SELECT tablename FROM pg_tables WHERE tablename LIKE 'halocksmith%'")
    const run = start({ DATABASE_URL: database.url() }, ['postgres'])
    await run.waitForOutput('was killed while holding')
    expect(await tables()).toHaveLength(1)
    await expectSuccess(run)
    expect(await tables()).toEqual([])
  })
})

describe.each([
  ['mysql', 'mysql-mariadb'],
  ['mongodb', 'mongodb-standalone'],
] as const)('the demo on %s', (store, serverName) => {
  const server = useRecordServer(serverName)

  test('starts and stops the installed server', { timeout: SETUP_TIMEOUT_MS }, async () => {
    const run = start({ PATH: `${process.env.PATH}${delimiter}${dirname(await installMongodb())}` }, [store])
    await expectSuccess(run)
    expect(run.output.toLowerCase()).toContain(`store: ${store}, started for the demo`)
  })

  test('uses the database at DATABASE_URL', () => expectSuccess(start({ DATABASE_URL: server.url }, [store])))
})
