import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { defineLogoutTests, type LogoutTarget, runNode } from '../../support/store/logout-suite.js'
import { eventually } from '../../support/util/until.js'

describe.each(['mysql-mariadb', 'mysql-9'] as const)('%s', (name) => {
  const mysql = useRecordServer<MysqlServer>(name)
  // Each `server.query()` would count as an aborted connection.
  let admin: Awaited<ReturnType<MysqlServer['connect']>>
  beforeAll(async () => void (admin = await mysql.server.connect()))
  afterAll(() => admin.destroy())
  const query = async (sql: string) => (await admin.query(sql))[0] as Record<string, unknown>[]
  const listOthers = () => query("SELECT state AS state FROM information_schema.processlist WHERE user = 'root' AND id <> CONNECTION_ID()")
  const target: LogoutTarget = {
    getUrl: () => mysql.url,
    countConnections: async () => (await listOthers()).length,
    countAborted: async () => Number((await query("SHOW GLOBAL STATUS LIKE 'Aborted_clients'"))[0]?.Value),
    countBlocked: async () => (await listOthers()).filter(({ state }) => /Waiting for table/.test(`${state}`)).length,
    lockTable: () => query('LOCK TABLES halocksmith WRITE').then(() => () => query('UNLOCK TABLES')),
  }
  const runScript = (before: string, after: string) => {
    const create = "const locksmith = (await import('halocksmith')).createLocksmith({ url: process.env.HALOCKSMITH_URL })"
    return runNode(target, '--input-type=module', '-e', `${before}; ${create}; const lock = await locksmith.acquire('script'); ${after}`)
  }

  defineLogoutTests(target)

  test('an exit listener of a process without locks can still write', async () => {
    await runScript(
      '',
      `await lock.release()
      await locksmith.using('kept', { minHoldMs: 600_000 }, () => {})
      process.on('exit', () => locksmith.forceRelease('kept'))`,
    )
    await using locksmith = createLocksmith({ url: mysql.url })
    await eventually(async () => expect((await locksmith.query({ name: 'kept' })).held).toEqual([]))
  })

  const RELEASE_AT_EXIT = "process.on('exit', () => lock.release())"
  test.each([
    ['before', RELEASE_AT_EXIT, ''],
    ['after', '', RELEASE_AT_EXIT],
  ])('an exit listener that was added %s the lock can release it', async (_when, before, after) => {
    await runScript(before, after)
    await using locksmith = createLocksmith({ url: mysql.url })
    await eventually(async () => expect((await locksmith.query({ name: 'script' })).held).toEqual([]))
  })
})
