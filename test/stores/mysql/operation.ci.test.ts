import { describe, expect, onTestFinished, test } from 'vitest'
import { MysqlBackend } from '../../../src/store/mysql/mysql-backend.js'
import { resolveMysqlOptions } from '../../../src/store/mysql/options.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { expectPermanentError } from '../../support/servers/postgres-locks.js'
import { type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'

/** Logins, maintenance and backups on servers with default settings. */

function openBackend(url: string): MysqlBackend {
  const backend = new MysqlBackend(resolveMysqlOptions({ url }, {}, ''))
  onTestFinished(() => backend.close())
  return backend
}

describe.each(['mysql-mariadb', 'mysql-9'] as const)('%s', (name) => {
  const target = useRecordServer<MysqlServer>(name)
  const create = useLocksmiths(target)
  const query = (sql: string) => target.server.query(sql)
  const login = name === 'mysql-9' ? '?ssl-mode=REQUIRED' : ''

  async function createUser(clause = ''): Promise<string> {
    await query(`DROP USER IF EXISTS app; CREATE USER app IDENTIFIED BY 'secret' ${clause}; GRANT ALL ON app.* TO app`)
    return `mysql://app:secret@127.0.0.1:${target.server.port}/app`
  }

  test('grants a first lock, or names the parameter that is missing', async () => {
    const url = await createUser()
    if (login) await expectPermanentError(() => create({ url }).acquire('k'), /password is wrong, or .* Add ssl-mode=REQUIRED/)
    await create({ url: url + login }).using('k', () => {})
  })

  test('waits while another session has locked the place of a new row', async () => {
    const locksmith = create()
    await locksmith.using('k', () => {})
    const other = await target.server.connect()
    onTestFinished(() => other.destroy())
    await other.query("BEGIN; SELECT 1 FROM halocksmith WHERE name = '__halocksmith:new' FOR UPDATE")
    const waiting = locksmith.using('new', () => 'granted')
    expect(await getRejection(create().acquire('new', { waitMs: 12_000 }))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    await other.query('COMMIT')
    expect(await waiting).toBe('granted')
  })

  test.each([1021, 1114])('waits while the server reports a full disk or table with the error %i', async (errno) => {
    const locksmith = create()
    await locksmith.using('k', () => {})
    const signal = `SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = ${errno}`
    await query(`CREATE TRIGGER is_full BEFORE INSERT ON halocksmith FOR EACH ROW ${signal}`)
    const dropTrigger = async () => void (await query('DROP TRIGGER IF EXISTS is_full'))
    onTestFinished(dropTrigger)
    const waiting = locksmith.using(`full ${errno}`, () => 'granted').catch((error) => error)
    expect((await getRejection(locksmith.tryAcquire(`other ${errno}`))).message).toContain('Check its disk')
    await dropTrigger()
    expect(await waiting).toBe('granted')
  })

  test('names an hourly quota', async () => {
    const locksmith = create({ url: (await createUser('WITH MAX_QUERIES_PER_HOUR 1')) + login })
    expect((await getRejection(locksmith.tryAcquire('k'))).message).toContain('statements per hour')
  })

  test('prints all statements that a table in a new database needs', async () => {
    const locksmith = create({ url: (await createUser()) + login, mysql: { table: 'locks.halocksmith' } })
    const { message } = await getRejection(locksmith.acquire('k'))
    await query(`${/CREATE DATABASE.*<user>;/s.exec(message)}`.replace('<user>', 'app'))
    await locksmith.using('k', () => {})
  })

  test.each(['ACCOUNT LOCK', 'PASSWORD EXPIRE'])('does not wait after %s', async (clause) => {
    const url = (await createUser(clause)) + login
    await expectPermanentError(() => create({ url }).acquire('k'), /account is locked, or its password has expired/)
  })

  test.runIf(name === 'mysql-9').each([
    ['an emptied login cache', 'FLUSH PRIVILEGES', /encrypted login/],
    ['offline_mode', 'SET GLOBAL offline_mode = 1', /offline mode/],
  ])('treats %s as an outage', async (_, sql, message) => {
    const url = await createUser()
    await openBackend(url + login).read(['k'])
    const backend = openBackend(url)
    await backend.read(['k'])
    await query(sql)
    backend.disconnect()
    const error = await getRejection(backend.read(['k']))
    await query('SET GLOBAL offline_mode = 0')
    expect(error).toMatchObject({ kind: 'unreachable', message: expect.stringMatching(message) })
    await openBackend(url + login).read(['k'])
    await backend.read(['k'])
  })

  test.runIf(name === 'mysql-mariadb')('explains a user who can log in only through the socket', async () => {
    const url = await createUser()
    await query('ALTER USER app IDENTIFIED VIA unix_socket')
    await expectPermanentError(() => create({ url }).acquire('k'), /no password login/)
  })

  test.runIf(name === 'mysql-mariadb')(
    'does not count the round trips that open a connection toward the timeout of a request',
    async () => {
      await create().using('k', () => {})
      const proxy = await TcpProxy.start(target.server.port)
      proxy.delay(750)
      await create({ url: target.server.url({ port: proxy.port }) }).query()
      expect(proxy.acceptedCount).toBe(1)
    },
  )

  test.each(['FLUSH TABLES WITH READ LOCK', 'LOCK TABLES halocksmith READ'])('keeps its connection during %s', async (sql) => {
    const [backup, proxy] = [await target.server.connect(), await TcpProxy.start(target.server.port)]
    onTestFinished(() => backup.destroy())
    const backend = openBackend(target.server.url({ port: proxy.port }))
    await backend.read(['k'])
    await backup.query(sql)
    expect(await getRejection(backend.read(['k']))).toMatchObject({
      kind: 'unreachable',
      message: expect.stringMatching(/overloaded.*a row or the table.*backup/),
    })
    await backup.query('UNLOCK TABLES')
    await backend.read(['k'])
    expect(proxy.acceptedCount).toBe(1)
  })
})
