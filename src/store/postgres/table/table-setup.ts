/** Finds or creates the lock table, so that all processes use the same one, and checks that it is usable. */

import type { Warnings } from '../../../warnings.js'
import { OptionFailure, StoreFailure } from '../../store.js'
import type { DriverConnection, PostgresRow } from '../drivers/driver-connection.js'
import { isUnavailableFeature } from '../failures.js'
import { buildSearchPathSql, rejectSearchPath } from '../tenant-schema.js'
import { findBackupProblem } from './backup-roles.js'
import { DATABASE_ID_SQL, getColumn, LockTable } from './lock-table.js'
import { buildRowSecuritySql, checkPolicies } from './row-security.js'
import { buildCreateSql, buildOidSql, qualify, TABLE_FORMAT, type TableLocation } from './table-definition.js'
import { buildIsAlteredSql, probeTable } from './table-probe.js'

/**
 * Created by a role that may not create schemas. It takes precedence, also in 3.5.3: processes with another order would use the other table,
 * and a lock could have two holders.
 */
const IN_PUBLIC: TableLocation = { schema: 'public', name: 'halocksmith', createsSchema: false }
/** Migration tools and web APIs do not look in this schema. */
const IN_OWN_SCHEMA: TableLocation = { schema: 'halocksmith', name: 'halocksmith', createsSchema: true }
const DEFAULT_LOCATIONS: readonly TableLocation[] = [IN_PUBLIC, IN_OWN_SCHEMA]

const MAY_USE_PUBLIC_SQL = "has_schema_privilege(to_regnamespace('public'), 'USAGE')"
/** For a role that may use the schema: much faster than a query of the catalog. It is also true once the role has lost that privilege. */
const FINDS_PUBLIC_TABLE_SQL = `CASE WHEN ${MAY_USE_PUBLIC_SQL} THEN to_regclass('${qualify(IN_PUBLIC)}') IS NOT NULL ELSE true END`

/** What to report if both default tables exist. */
export const TWO_TABLES = {
  what: 'two lock tables exist, public.halocksmith and halocksmith.halocksmith',
  risk: 'Processes that use different tables do not exclude each other. Without postgres.table, all use public.halocksmith, and locks that they held in the other table are lost.',
  remedy: 'Make sure that all processes use the same table, then drop the other one.',
}

const SECOND_TABLE_REASON =
  'names halocksmith.halocksmith, but the default table of this database is public.halocksmith, and a second one would not share its ' +
  "locks. Use postgres: { table: 'public.halocksmith' }, or --table public.halocksmith on the command line"

/** SQLSTATEs which mean that the table was created concurrently without the advisory lock, such as by a migration. */
const CONCURRENT_CREATE_CODES = new Set([
  '23505', // unique_violation
  '42P06', // duplicate_schema
  '42P07', // duplicate_table
  '42710', // duplicate_object
])

/**
 * Returns a row if creating the schema would redirect an application's new tables to it. The default `search_path` starts with the schema
 * that has the role's name, if the role may use it.
 */
const SHADOWS_PUBLIC_SQL = `SELECT rolname::text FROM pg_roles
  WHERE rolname = '${IN_OWN_SCHEMA.schema}' AND to_regnamespace(rolname) IS NULL AND pg_has_role(oid, current_user, 'USAGE')`

export class TableSetup {
  /** The statements for the table that was found last. Until then, for the table that would be created. */
  current: LockTable
  /** The value of {@link DATABASE_ID_SQL} that was read last. */
  databaseId: string | undefined
  /** Where to look for the table, in order of precedence. */
  private readonly locations: readonly TableLocation[]
  /** Where the table was found last. A dropped table is created in the same place, where other processes expect it. */
  private location: TableLocation
  private hadTwoTables = false

  /**
   * @param option `table` or `schema.table`, or undefined for the default table
   * @param mustCheckSearchPath neither a prefix nor a table separates tenants
   */
  constructor(
    private readonly option: string | undefined,
    private readonly prefix: string,
    private readonly warnings: Warnings,
    private mustCheckSearchPath = false,
  ) {
    this.location = option === undefined ? IN_OWN_SCHEMA : parseLocation(option)
    // A new `public.halocksmith` would move all other processes away from their locks, so that name also stands for the other default table.
    const isDefault = DEFAULT_LOCATIONS.includes(this.location)
    this.locations = isDefault ? DEFAULT_LOCATIONS : [this.location]
    this.current = new LockTable(this.location)
  }

  /** Returns a row for each table that exists. */
  getLocateSql({ isDirect }: DriverConnection): string {
    return this.buildLocateSql(
      buildIsAlteredSql('t.oid'),
      DATABASE_ID_SQL,
      this.mustCheckSearchPath ? buildSearchPathSql(isDirect) : 'NULL',
    )
  }

  /** Like {@link getLocateSql}, for a role that cannot read all catalogs. Any table may then have been altered. */
  get restrictedLocateSql(): string {
    return this.buildLocateSql('true', "''", 'NULL')
  }

  private buildLocateSql(isAlteredSql: string, databaseIdSql: string, searchPathSql: string): string {
    const selects = this.locations.map(
      (location, i) => `SELECT '${i}' AS rank, obj_description(oid, 'pg_class') AS comment, row_security_active(oid)::text AS secured,
        (${isAlteredSql})::text AS altered, ${databaseIdSql}::text AS database_id, ${searchPathSql}::text AS search_path,
        quote_ident(current_user) AS role, ${MAY_USE_PUBLIC_SQL}::text AS may_use_public FROM (${buildOidSql(location)}) AS t`,
    )
    return selects.join(' UNION ALL ')
  }

  /** Sets {@link current} without changing the database. Resolves to a row for each table that exists, the selected one first. */
  async locate(connection: DriverConnection): Promise<readonly PostgresRow[]> {
    return this.select(await runLocateSql(this, connection, (sql) => connection.query(sql, '')))
  }

  private select(located: readonly PostgresRow[]): readonly PostgresRow[] {
    const tables = [...located].sort((a, b) => Number(a.rank) - Number(b.rank))
    if (tables.length > 0) this.location = this.locations[Number(getColumn(tables[0], 'rank'))] as TableLocation
    this.current = new LockTable(this.location)
    // With the option, a second table belongs to processes that have chosen another one.
    return this.option === undefined ? tables : tables.slice(0, 1)
  }

  /**
   * Selects the table, and creates it if there is none. Runs on every new main connection.
   *
   * @param located the result of {@link getLocateSql} on this connection
   * @throws StoreFailure if the table has another format or is unsafe, or if row-level security can hide its rows
   */
  async prepare(connection: DriverConnection, create: boolean, located: readonly PostgresRow[]): Promise<void> {
    let tables = this.select(located)
    if (tables.length === 0 && create) {
      await this.create(connection)
      tables = await this.locate(connection)
      if (tables.length === 0 && isInOwnSchema(this.location)) throw new OptionFailure('postgres.table', this.option, SECOND_TABLE_REASON)
      await this.reportBackupProblem(connection)
    }
    this.reportTwoTables(tables.length > 1)
    const [table] = tables
    // The first statement then fails, with an error message that includes the SQL to create the table.
    if (table === undefined) return

    rejectSearchPath(getColumn(table, 'search_path'))
    // A later change of the role must not keep a running process from renewing its locks.
    this.mustCheckSearchPath = false

    this.databaseId = getColumn(table, 'database_id')
    const name = qualify(this.location)
    checkFormat(getColumn(table, 'comment'), name)
    const isSecured = getColumn(table, 'secured') === 'true'
    const changes = [
      isSecured ? await checkPolicies(connection, this.location, getColumn(table, 'role'), this.prefix) : buildRowSecuritySql(name),
    ]
    if (getColumn(table, 'altered') === 'true') await probeTable(connection, name, this.prefix)
    const mayUsePublic = getColumn(table, 'may_use_public') === 'true'
    if (this.location === IN_OWN_SCHEMA) changes.push(mayUsePublic ? FINDS_PUBLIC_TABLE_SQL : `EXISTS (${buildOidSql(IN_PUBLIC)})`)
    this.current = new LockTable(this.location, changes.join(' OR '), !connection.isDirect, this.databaseId !== '')
  }

  private async create(connection: DriverConnection): Promise<void> {
    const candidates = await this.getCandidates(connection)
    const alternatives = isInOwnSchema(this.location) ? DEFAULT_LOCATIONS : this.locations
    try {
      await connection.query(buildCreateSql(candidates, alternatives), '')
    } catch (error) {
      if (!CONCURRENT_CREATE_CODES.has((error as { code?: string }).code ?? '')) throw error
    }
  }

  /** Returns where to create the table, in order of preference. */
  private async getCandidates(connection: DriverConnection): Promise<readonly TableLocation[]> {
    const prefersOwnSchema = this.location === IN_OWN_SCHEMA && (await connection.query(SHADOWS_PUBLIC_SQL, '')).length === 0
    if (prefersOwnSchema) return [IN_OWN_SCHEMA, IN_PUBLIC]
    return this.option === undefined ? DEFAULT_LOCATIONS : [this.location]
  }

  private async reportBackupProblem(connection: DriverConnection): Promise<void> {
    // Locking works even if the catalog cannot be read.
    const problem = await findBackupProblem(connection, qualify(this.location)).catch(() => undefined)
    if (problem !== undefined) this.warnings.warn('BACKUP', `The lock table was created, and ${problem.what}. ${problem.remedy}`)
  }

  private reportTwoTables(hasTwoTables: boolean): void {
    const { what, risk, remedy } = TWO_TABLES
    if (hasTwoTables && !this.hadTwoTables) {
      this.warnings.warn('TWO_TABLES', `In the PostgreSQL database, ${what}. ${risk} ${remedy.slice(0, -1)}`)
    }
    this.hadTwoTables = hasTwoTables
  }
}

function parseLocation(option: string): TableLocation {
  const [name = '', schema = 'public'] = option.split('.').reverse()
  const location = { schema, name, createsSchema: false }
  return qualify(location) === qualify(IN_PUBLIC) ? IN_PUBLIC : location
}

function isInOwnSchema(location: TableLocation): boolean {
  return qualify(location) === qualify(IN_OWN_SCHEMA)
}

/** Calls `run` with the query that locates the table, and again with the restricted query if the server does not allow the first. */
export function runLocateSql<Result>(
  table: TableSetup,
  connection: DriverConnection,
  run: (sql: string) => Promise<Result>,
): Promise<Result> {
  return run(table.getLocateSql(connection)).catch((error) =>
    isUnavailableFeature(error) ? run(table.restrictedLocateSql) : Promise.reject(error),
  )
}

/** The format version is in the table's comment. A table without one was created manually, and is assumed to have the current format. */
function checkFormat(comment: string, table: string): void {
  const format = Number(/format (\d+)/.exec(comment)?.[1] ?? TABLE_FORMAT)
  if (format === TABLE_FORMAT) return
  const reason = `table ${table} has format ${format}, but this version supports format ${TABLE_FORMAT}`
  throw new StoreFailure('refused', `${reason}. Update halocksmith, or set postgres.table to another table`)
}
