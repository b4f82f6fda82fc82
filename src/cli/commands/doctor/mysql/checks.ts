/** The `doctor` checks for the MySQL store. */

import type { Locksmith } from '../../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../../options/locksmith.js'
import { MysqlConnection } from '../../../../store/mysql/connection.js'
import { GUARD_REQUIREMENT } from '../../../../store/mysql/guard-rows.js'
import { TIME_US_SQL } from '../../../../store/mysql/mysql-backend.js'
import type { MysqlSettings } from '../../../../store/mysql/options.js'
import { wallMs } from '../../../../util/time/native-timers.js'
import { type Finding, note, problem, warning } from '../finding.js'
import { checkClockSkew } from '../latency.js'
import { checkRecordStore } from '../record-store.js'

const CRASH_RISK = 'A crash can lose a granted lock, which then has two holders.'

export function checkMysql(locksmith: Locksmith, settings: MysqlSettings, options: LocksmithOptions): Promise<Finding[]> {
  const connection = new MysqlConnection(settings)
  return checkRecordStore(locksmith, options, 'docs/mysql.md', () => checkServer(connection, settings.table)).finally(() =>
    connection.close(),
  )
}

async function checkServer(connection: MysqlConnection, table: string): Promise<Finding[]> {
  const variables = new Map((await connection.query('SHOW GLOBAL VARIABLES')).map(([name, value]) => [`${name}`, `${value}`]))
  const isOn = (name: string) => variables.get(name) === 'ON'
  const { version, isSupported, hasNowait } = await connection.getFeatures()
  const findings = [note(`the store is MySQL ${version}, table ${table}`)]
  if (!isSupported) findings.push(note('the oldest supported servers are MySQL 8.0 and MariaDB 10.11'))
  if (!hasNowait) findings.push(warning(GUARD_REQUIREMENT, 'Locks work, but guard() rejects.', 'Upgrade the server to use it.'))
  if (isOn('read_only')) findings.push(problem('the server is read-only', 'Locks on a replica exclude nobody.', 'Connect to the primary.'))
  const flush = variables.get('innodb_flush_log_at_trx_commit')
  if (flush === '0' || flush === '2') findings.push(warning(`innodb_flush_log_at_trx_commit is ${flush}`, CRASH_RISK, 'Set it to 1.'))
  if (isOn('log_bin') && variables.get('sync_binlog') !== '1') findings.push(warning('sync_binlog is not 1', CRASH_RISK, 'Set it to 1.'))
  // Listing the replicas needs a global privilege.
  if (isOn('log_bin') && !['rpl_semi_sync_master_enabled', 'rpl_semi_sync_source_enabled', 'wsrep_on'].some(isOn))
    findings.push(note('any replicas are asynchronous: a failover to one can lose a granted lock'))
  const definition = `${(await connection.query(`SHOW CREATE TABLE ${table}`))[0]?.[1]}`
  // Quotes depend on `sql_quote_show_create`, and MariaDB's Oracle mode calls the type `raw`.
  if (!/\bname\W? (varbinary|raw)\(3072\)/i.test(definition) || /ENGINE=(?!InnoDB)/i.test(definition)) {
    const risk = 'Different names may share a lock, and a crash can lose locks.'
    findings.push(problem('the lock table is not an InnoDB table with binary names', risk, 'Create it as docs/mysql.md shows.'))
  }
  if (!/PRIMARY KEY \(\W?name\b/i.test(definition)) {
    const risk = 'Each request reads the whole table, and waits for all transactions that use guard().'
    findings.push(warning('the primary key of the lock table does not begin with name', risk, 'Create it as docs/mysql.md shows.'))
  }
  const beforeMs = wallMs()
  return [...findings, ...checkClockSkew('the server', Number((await connection.query(`SELECT ${TIME_US_SQL}`))[0]?.[0]) / 1_000, beforeMs)]
}
