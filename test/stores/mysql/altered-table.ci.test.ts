import { createPool } from 'mysql2/promise'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { systemClock } from '../../../src/util/time/clock.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { expectPermanentError } from '../../support/servers/postgres-locks.js'
import { MYSQL_SERVERS, type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { expectExclusion } from '../../support/store/altered-table.js'
import { transactOnPool } from '../../support/store/guard-suite.js'

/** What the store assumes about its table, for a user with the documented privileges on a server that truncates values in silence. */

const alter = (change: string) => `ALTER TABLE halocksmith ${change}`
const rekey = (change: string) => alter(`DROP PRIMARY KEY, ${change}`)
const trigger = (event: string, assignment: string) => `CREATE TRIGGER t BEFORE ${event} ON halocksmith FOR EACH ROW SET ${assignment}`
const ADD_ID = 'ADD id BIGINT AUTO_INCREMENT PRIMARY KEY'
const SHORT_NAME = 'MODIFY name VARBINARY(200) NOT NULL'
const NOT_UNIQUE = /no unique key on the column name.*docs\/mysql.md/

describe.each(MYSQL_SERVERS)('%s', (name) => {
  const target = useRecordServer<MysqlServer>(name, ['--sql-mode='])
  const restricted = { url: '' }
  const create = useLocksmiths(restricted)
  const { call } = useCli(restricted)
  const query = (sql: string) => target.server.query(sql)

  beforeAll(async () => {
    await query("CREATE USER app IDENTIFIED BY 'secret'")
    restricted.url = `mysql://app:secret@127.0.0.1:${target.server.port}/app${name === 'mysql-9' ? '?ssl-mode=REQUIRED' : ''}`
  })

  async function createTable(change = 'DO 0'): Promise<void> {
    await query('DROP VIEW IF EXISTS halocksmith').catch(() => {})
    await query('DROP TABLE IF EXISTS halocksmith, base')
    await create({ url: target.url }).query()
    await query(`GRANT SELECT, INSERT, UPDATE, DELETE ON halocksmith TO app; ${change}`)
  }

  test.each([
    ['an ID beside a unique name', rekey(`${ADD_ID}, ADD UNIQUE (name)`)],
    ['an ID beside a unique hash', rekey(`${ADD_ID}, ADD hash CHAR(64) AS (SHA2(name, 256)) STORED, ADD UNIQUE (hash)`)],
    ['a constant in the key', rekey(`${SHORT_NAME}, ADD tenant INT NOT NULL DEFAULT 1, ADD PRIMARY KEY (name, tenant)`)],
    ['a key on a prefix', rekey('ADD PRIMARY KEY (name(100))')],
    ['text columns', alter('MODIFY name VARCHAR(255) CHARSET utf8mb4 NOT NULL, MODIFY value TEXT CHARSET latin1')],
    ['other wide numbers', alter('MODIFY version DECIMAL(20), MODIFY expires_at DOUBLE, MODIFY held_until BIGINT UNSIGNED')],
    ['more columns and no expiry index', alter('ADD note INT NOT NULL, ADD created TIMESTAMP DEFAULT NOW(), DROP INDEX expiry')],
    ['partitions by name', alter(`${SHORT_NAME} PARTITION BY KEY (name) PARTITIONS 4`)],
    ['MyISAM', alter(`${SHORT_NAME}, ENGINE=MyISAM`)],
    ['a trigger for another column', `${alter('ADD changed DATETIME')}; ${trigger('UPDATE', 'NEW.changed = NOW()')}`],
    ...(name === 'mysql-mariadb' ? [['system versioning', alter(`${SHORT_NAME}, ADD SYSTEM VERSIONING`)]] : []),
  ])('locks with %s', async (_, change) => {
    await createTable(change)
    await expectExclusion(create(), create())
  })

  test.each<[string, string, RegExp]>([
    ['an ID instead of a unique name', rekey(`${ADD_ID}, ADD INDEX (name)`), NOT_UNIQUE],
    ['an ID in the key', rekey(`${SHORT_NAME}, ADD id BIGINT AUTO_INCREMENT, ADD PRIMARY KEY (id, name)`), NOT_UNIQUE],
    ['a time in the key', rekey(`${SHORT_NAME}, ADD at DATETIME(6) DEFAULT NOW(6), ADD PRIMARY KEY (name, at)`), NOT_UNIQUE],
    ['NULL in the key', rekey(`${SHORT_NAME}, ${ADD_ID}, ADD tenant INT, ADD UNIQUE (name, tenant)`), NOT_UNIQUE],
    ['partitions by time', rekey(`${SHORT_NAME}, ADD PRIMARY KEY (name, expires_at) PARTITION BY HASH (expires_at)`), NOT_UNIQUE],
    ['no key', alter('DROP PRIMARY KEY'), /has been altered.*PRIMARY/],
    ['a missing column', alter('DROP held_until'), /has been altered.*held_until/],
    ['a narrow version', alter('MODIFY version INT'), /column version of type int/],
    ['a rounded expiry', alter('MODIFY expires_at FLOAT'), /column expires_at of type float/],
    ['padded names', alter('MODIFY name BINARY(200) NOT NULL'), /column name of type binary/],
    ['a short value', alter('MODIFY value VARBINARY(50)'), /column value. Change that column to MEDIUMBLOB/],
    ['MEMORY', alter(`${SHORT_NAME}, MODIFY value VARBINARY(9000), ENGINE=MEMORY`), /engine MEMORY.*ENGINE=InnoDB/],
    ['a view', 'RENAME TABLE halocksmith TO base; CREATE VIEW halocksmith AS SELECT * FROM base', /has been altered/],
    ['a trigger that changes names', trigger('INSERT', 'NEW.name = UUID()'), /Drop the trigger/],
    ['a trigger that changes the expiry', trigger('INSERT', 'NEW.expires_at = 0'), /Drop the trigger/],
  ])('rejects requests with %s', async (_, change, message) => {
    await createTable(change)
    await expectPermanentError(() => create().acquire('k'), message)
  })

  test.each(['value = OLD.value', 'version = OLD.version', 'version = OLD.version + 1'])(
    'rejects requests if a trigger sets %s',
    async (assignment) => {
      await createTable()
      await create().using('k', () => {})
      await query(trigger('UPDATE', `NEW.${assignment}`))
      await expectPermanentError(() => create().acquire('k'), /Drop the trigger/)
    },
  )

  test.each([
    ['is too long', 'MODIFY name VARBINARY(20) NOT NULL', 'a long name', /column name. Change that column to VARBINARY/],
    ['has other characters', 'MODIFY name VARCHAR(200) CHARSET utf8mb3 NOT NULL', '🔒', /column name. Change that column to VARBINARY/],
    ['differs only in case', 'MODIFY name VARCHAR(200) NOT NULL', 'K', /does not store the lock's record/],
    ['collides in a unique column', 'ADD job INT NOT NULL UNIQUE', 'other', /does not store the lock's record/],
  ])('rejects only a name that %s', async (_, change, other, message) => {
    await createTable(alter(change))
    // A unique column leaves room for one row, which the grace record could take.
    const locksmith = create(change.endsWith('UNIQUE') ? { graceMs: 0 } : {})
    const lock = await locksmith.acquire('k')
    await Promise.all([expectPermanentError(() => locksmith.acquire(other), message), lock.extend()])
    expect(await create().tryAcquire('k')).toBeNull()
  })

  const modes = ['ANSI,HIGH_NOT_PRECEDENCE,NO_BACKSLASH_ESCAPES,ONLY_FULL_GROUP_BY,PAD_CHAR_TO_FULL_LENGTH']
  if (name === 'mysql-mariadb') modes.push('EMPTY_STRING_IS_NULL', 'ORACLE')

  test.each([['group_concat_max_len', '4'], ['sql_quote_show_create', '0'], ...modes.map((mode) => ['sql_mode', `'${mode}'`])])(
    'tells a correct table from a faulty one with %s = %s',
    async (variable, value) => {
      await createTable()
      await query(`SET GLOBAL ${variable} = ${value}`)
      onTestFinished(async () => void (await query(`SET GLOBAL ${variable} = ${variable === 'sql_mode' ? 0 : 'DEFAULT'}`)))
      await expectExclusion(create(), create())
      expect(await call('doctor')).toMatchObject({ out: expect.not.stringMatching(/lock\s+table/) })
      await query(rekey(`${SHORT_NAME}, ADD tenant INT NOT NULL DEFAULT 1, ADD PRIMARY KEY (name, tenant)`))
      await expectExclusion(create(), create())
      await query(rekey('ADD PRIMARY KEY (name, expires_at)'))
      await expectPermanentError(() => create().acquire('k'), NOT_UNIQUE)
    },
  )

  test('notices a change and its repair while the table is in use', async () => {
    await createTable()
    const locksmith = create()
    await locksmith.using('before', () => {})
    await query(rekey(ADD_ID))
    const now = systemClock.now.bind(systemClock)
    const spy = vi.spyOn(systemClock, 'now').mockImplementation(() => now() + 10_000)
    onTestFinished(() => spy.mockRestore())
    await expectPermanentError(() => locksmith.acquire('k'), NOT_UNIQUE)
    await query(alter('ADD UNIQUE (name)'))
    await locksmith.query()
    await expectExclusion(locksmith, create())
  })

  test('rejects guard() without row locks', async () => {
    await createTable(alter(`${SHORT_NAME}, ENGINE=MyISAM`))
    const [lock, pool] = [await create().acquire('k'), createPool(target.url)]
    onTestFinished(() => pool.end())
    await expectPermanentError(() => transactOnPool(pool)(({ handle }) => guard(lock, handle)), /guard\(\) needs row locks/)
  })

  test.each([
    ['the engine MEMORY', alter(`${SHORT_NAME}, MODIFY value VARBINARY(9000), ENGINE=MEMORY`)],
    ['the engine MyISAM', alter(`${SHORT_NAME}, ENGINE=MyISAM`)],
    ['missing privileges', 'REVOKE SELECT, UPDATE ON halocksmith FROM app'],
  ])('guard() works after the statement that is advised for %s', async (_, change) => {
    await createTable(change)
    const pool = createPool({ uri: restricted.url.replace(/\?.*/, ''), ...(name === 'mysql-9' && { ssl: { rejectUnauthorized: false } }) })
    onTestFinished(() => pool.end())
    const write = () => create({ url: target.url }).using('k', (lock) => transactOnPool(pool)(({ handle }) => guard(lock, handle)))
    const { message } = await getRejection(write())
    await query(`${/ALTER .*InnoDB|GRANT .*<user>/.exec(message)}`.replace('…', 'halocksmith').replace('<user>', 'app'))
    await write()
  })

  test('doctor reports a name that is not unique, and warns if it is not the primary key', async () => {
    await createTable(rekey(ADD_ID))
    expect(await call('doctor')).toMatchObject({ code: 2, out: expect.stringMatching(/no\s+unique\s+key/) })
    await query(alter('ADD UNIQUE (name)'))
    expect((await call('doctor')).out).toMatch(/does not begin with name.*acquired and released/s)
  })
})
