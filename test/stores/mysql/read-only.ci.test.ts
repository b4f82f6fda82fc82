import { describe, expect, onTestFinished, test } from 'vitest'
import { MysqlBackend } from '../../../src/store/mysql/mysql-backend.js'
import { resolveMysqlOptions } from '../../../src/store/mysql/options.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { testReadOnly } from '../../support/store/read-only-suite.js'

describe.each([
  ['mysql-mariadb', 'MIXED'],
  ['mysql-mariadb', 'STATEMENT'],
  ['mysql-9', 'ROW'],
  ['mysql-9', 'MIXED'],
  ['mysql-9', 'STATEMENT'],
] as const)('%s with binlog_format %s', (name, format) => {
  const target = useRecordServer<MysqlServer>(name, ['--log-bin=binlog', `--binlog-format=${format}`])
  const create = useLocksmiths(target)
  testReadOnly(target, format === 'STATEMENT')

  test.each([
    ['batch', ['', 'a ', 'ä'.repeat(200_000), ...Array.from({ length: 125 }, (_, i) => 'x'.repeat(i * 9))]],
    ['large value', ['x'.repeat(7_000_000)]],
  ])('inserts a %s unchanged', async (prefix, values) => {
    const backend = new MysqlBackend(resolveMysqlOptions(target, {}, ''))
    onTestFinished(() => backend.close())
    const records = values.map((value, i) => ({ key: prefix + '.'.repeat(i), value, version: 1 + i * 2 ** 45 }))
    expect(await backend.write(records.map((record) => ({ ...record, expectedVersion: 0, heldUntilMs: 0, expiresAtMs: 9e12 })))).toBe(
      values.length,
    )
    expect((await backend.read(records.map(({ key }) => key))).records).toMatchObject(records)
  })

  test('logs no statement that a read-only replica would skip', async () => {
    await create().using(['a', 'b'], () => {})
    const file = (await target.server.query('SHOW BINARY LOGS')).at(-1).Log_name
    const events = await target.server.query(`SHOW BINLOG EVENTS IN '${file}'`)
    const statements = events.filter(({ Event_type }) => Event_type === 'Query').map(({ Info }) => Info)
    expect(statements.join()).toContain('halocksmith')
    expect(statements.join()).not.toContain('read_only')
  })
})
