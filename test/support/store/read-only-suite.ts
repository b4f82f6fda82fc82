import { createPool } from 'mysql2/promise'
import { expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { MysqlBackend } from '../../../src/store/mysql/mysql-backend.js'
import { resolveMysqlOptions } from '../../../src/store/mysql/options.js'
import { getRejection, useLocksmiths } from '../locksmiths.js'
import type { MysqlServer, TestServer } from '../servers/record-servers.js'
import { transactOnPool } from './guard-suite.js'

const READ_ONLY = { code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('read-only') }

/** The user is root, whom the server exempts from `read_only`. @param logsStatements `binlog_format` is STATEMENT */
export function testReadOnly(target: TestServer<MysqlServer>, logsStatements = false): void {
  const create = useLocksmiths(target)
  const promote = async () => void (await target.server.query('SET GLOBAL read_only = 0'))
  const demote = async () => {
    onTestFinished(promote)
    await target.server.query('SET GLOBAL read_only = 1')
  }

  test('grants nothing on open or new connections until the server is writable again', async () => {
    const [a, b] = [create(), create()]
    await Promise.all([a.using('used', () => {}), b.using('other', () => {})])
    await demote()
    const attempts = [a.tryAcquire('used'), b.tryAcquire('unused'), create().tryAcquire('third')]
    expect(await Promise.all(attempts.map((attempt) => getRejection(attempt)))).toMatchObject([READ_ONLY, READ_ONLY, READ_ONLY])
    const waiting = a.using('later', () => 'granted')
    await promote()
    expect(await waiting).toBe('granted')
  })

  test('confirms no write, and creates no table', async () => {
    const backend = new MysqlBackend(resolveMysqlOptions(target, {}, ''))
    onTestFinished(() => backend.close())
    const record = { key: 'old', version: 1, expectedVersion: 0, value: 'a', heldUntilMs: 0, expiresAtMs: 9e12 }
    expect(await backend.write([record])).toBe(1)
    await demote()
    for (const change of [{ version: 2, expectedVersion: 1 }, { key: 'new' }]) {
      const writing = backend.write([{ ...record, ...change }])
      if (logsStatements) await expect(writing).rejects.toThrow('read-only')
      else expect(await writing).toBe(0)
    }
    expect(await getRejection(create({ mysql: { table: 'missing' } }).tryAcquire('k'))).toMatchObject(READ_ONLY)
    expect(await target.server.query("SHOW TABLES LIKE 'missing'")).toEqual([])
  })

  test.each(['first', 'second'])('rejects the %s guard() of a lock', async (name) => {
    const pool = createPool(target.url)
    onTestFinished(() => pool.end())
    const lock = await create().acquire(name)
    const transact = () => transactOnPool(pool)(({ handle }) => guard(lock, handle))
    if (name === 'second') await transact()
    await demote()
    expect(await getRejection(transact())).toMatchObject(READ_ONLY)
    await promote()
  })
}
