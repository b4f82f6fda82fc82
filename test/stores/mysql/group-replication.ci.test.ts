import { createPool } from 'mysql2/promise'
import { expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import type { Locksmith } from '../../../src/index.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { MysqlServer, SETUP_TIMEOUT_MS } from '../../support/servers/record-servers.js'
import { reservePort } from '../../support/servers/server-setup.js'
import { CREATE_COUNTER, transactOnPool } from '../../support/store/guard-suite.js'
import { expectConfirmedMisses } from '../../support/store/lagging-member.js'
import { until } from '../../support/util/until.js'

/** Group Replication in multi-primary mode, where a row lock on one member does not stop another. */

const create = useLocksmiths()

async function startMember(id: number, addresses: readonly string[]): Promise<MysqlServer> {
  const settings = {
    'group-name': '11111111-2222-3333-4444-555555555555',
    'group-seeds': addresses,
    'local-address': addresses[id],
    'start-on-boot': 'OFF',
    'single-primary-mode': 'OFF',
    'enforce-update-everywhere-checks': 'ON',
    'recovery-get-public-key': 'ON',
  }
  const server = await MysqlServer.startNew('mysql-9', [
    ...[`--server-id=${id + 1}`, '--performance-schema=1', '--gtid-mode=ON', '--enforce-gtid-consistency=ON', '--report-host=127.0.0.1'],
    '--plugin-load-add=group_replication.so',
    ...Object.entries(settings).map(([name, value]) => `--loose-group-replication-${name}=${value}`),
  ])
  onTestFinished(() => server.dispose())
  await server.renewIdentity()
  await server.query(`CREATE USER recovery IDENTIFIED BY 'secret'; GRANT REPLICATION SLAVE, CONNECTION_ADMIN ON *.* TO recovery;
    ${CREATE_COUNTER}; CREATE TABLE report (id INT PRIMARY KEY); RESET BINARY LOGS AND GTIDS;
    SET GLOBAL group_replication_bootstrap_group = ${id === 0}; START GROUP_REPLICATION USER = 'recovery', PASSWORD = 'secret'`)
  const isOnline = "SELECT 1 FROM performance_schema.replication_group_members WHERE member_id = @@server_uuid AND member_state = 'ONLINE'"
  await until(async () => (await server.query(`${isOnline} AND NOT @@read_only`)).length > 0, { timeoutMs: 60_000, intervalMs: 200 })
  return server
}

async function startGroup(): Promise<[MysqlServer, MysqlServer]> {
  const addresses = [`127.0.0.1:${await reservePort()}`, `127.0.0.1:${await reservePort()}`]
  return [await startMember(0, addresses), await startMember(1, addresses)]
}

test('a guarded commit fails after another member has granted the lock', { timeout: SETUP_TIMEOUT_MS }, async () => {
  const [first, second] = await startGroup()
  const [a, b] = [create({ url: first.url() }), create({ url: second.url() })]
  const [pool, reader] = [createPool(first.url()), await first.connect()]
  onTestFinished(() => pool.end())
  onTestFinished(() => reader.destroy())
  const lock = await a.acquire('k')
  const guarded = transactOnPool(pool)(async ({ handle, write }) => {
    await guard(lock, handle)
    await write(1)
    // From here on, the first member cannot apply the writes of the second.
    await reader.query('LOCK TABLES report READ')
    await second.query('ALTER TABLE report ADD COLUMN note INT')
    await until(() => b.forceRelease('k').then((count) => count === 1))
    await b.acquire('k')
  })
  expect(await getRejection(guarded)).toMatchObject({ errno: 3101 })
})

test('a request waits while its member does not show a row that another member has inserted', { timeout: SETUP_TIMEOUT_MS }, async () => {
  const [first, second] = await startGroup()
  const [behind, ahead] = [create({ url: first.url() }), create({ url: second.url() })]
  const reader = await first.connect()
  onTestFinished(() => reader.destroy())
  await behind.using('start', () => {})
  await until(async () => (await second.query("SHOW TABLES LIKE 'halocksmith'")).length > 0)
  await reader.query('LOCK TABLES report READ')
  await second.query('ALTER TABLE report ADD COLUMN note INT')
  await ahead.once('k', { keepMs: 600_000 }, () => 'first')
  const sql =
    'SELECT count_conflicts_detected AS count FROM performance_schema.replication_group_member_stats WHERE member_id = @@server_uuid'
  const catchUp = async () => {
    await until(async () => (await first.query(sql))[0].count > 10, { timeoutMs: 60_000, intervalMs: 100 })
    await reader.query('UNLOCK TABLES')
  }
  const [result] = await Promise.all([behind.once('k', { keepMs: 600_000 }, () => 'second'), catchUp()])
  expect(result).toBe('first')
})

test.for([1, 2])('a member that lags reports no lock as missing (connection limit %i)', { timeout: SETUP_TIMEOUT_MS }, async (limit) => {
  const [first, second] = await startGroup()
  const reader = await first.connect()
  onTestFinished(() => reader.destroy())
  const delay = async (behind: Locksmith) => {
    await reader.query('LOCK TABLES report READ')
    await second.query('ALTER TABLE report ADD COLUMN note INT')
    // The earlier lookups have left no setting that makes other statements wait.
    await behind.using('before', () => {})
    return async () => {
      if (limit > 1) await behind.using('unrelated', () => {})
      await reader.query('UNLOCK TABLES')
    }
  }
  await expectConfirmedMisses(create, [first, second], delay, limit)
})
