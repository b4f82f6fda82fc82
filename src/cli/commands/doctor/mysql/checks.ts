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
import { createLossFinding, getGraceMs } from '../losses.js'
import { checkRecordStore } from '../record-store.js'

export function checkMysql(locksmith: Locksmith, settings: MysqlSettings, options: LocksmithOptions): Promise<Finding[]> {
  const connection = new MysqlConnection(settings)
  return checkRecordStore(locksmith, options, 'docs/mysql.md', () => checkServer(connection, settings.table, getGraceMs(options))).finally(
    () => connection.close(),
  )
}

async function checkServer(connection: MysqlConnection, table: string, graceMs: number): Promise<Finding[]> {
  const variables = new Map((await connection.query('SHOW GLOBAL VARIABLES')).map(([name, value]) => [`${name}`, `${value}`]))
  const isOn = (name: string) => variables.get(name) === 'ON'
  const { version, isSupported, hasNowait, isMultiPrimary } = await connection.getFeatures()
  const findings = [note(`the store is MySQL ${version}, table ${table}`)]
  if (!isSupported) findings.push(note('the oldest supported servers are MySQL 8.0 and MariaDB 10.11'))
  if (!hasNowait) findings.push(warning(GUARD_REQUIREMENT, 'Locks work, but guard() rejects.', 'Upgrade the server to use it.'))
  if (isOn('read_only')) findings.push(problem('the server is read-only', 'Locks on a replica exclude nobody.', 'Connect to the primary.'))
  // Several primaries have no grace period.
  findings.push(...checkDurability(variables, isMultiPrimary ? 0 : graceMs))
  // Listing the replicas needs a global privilege.
  if (isOn('log_bin') && !isMultiPrimary) {
    const consequence = graceMs === 0 ? 'can give a lock two holders' : 'starts a grace period'
    findings.push(note(`any replicas are asynchronous, or can fall back to that: a failover to one ${consequence}`))
  }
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

function checkDurability(variables: ReadonlyMap<string, string>, graceMs: number): Finding[] {
  const names = ['innodb_flush_log_at_trx_commit', ...(variables.get('log_bin') === 'ON' ? ['sync_binlog'] : [])]
  return names.flatMap((name) => {
    const value = variables.get(name) ?? '1'
    // MariaDB's 3 flushes even more often than 1.
    const isDurable = value === '1' || (name !== 'sync_binlog' && value === '3')
    return isDurable ? [] : [createLossFinding(`${name} is ${value}`, 'A restart', graceMs, 'Set it to 1.')]
  })
}
