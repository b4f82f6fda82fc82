/** The `doctor` checks on the privileges of the PostgreSQL lock table. */

import type { DriverConnection } from '../../../../store/postgres/drivers/driver-connection.js'
import { findBackupProblem } from '../../../../store/postgres/table/backup-roles.js'
import { getColumn } from '../../../../store/postgres/table/lock-table.js'
import { type Finding, note, problem, warning } from '../finding.js'

/** The table whose quoted name is `$1`. `to_regclass()` would fail without USAGE on its schema. */
const TABLE = `(SELECT c.oid, relowner, relacl, relnamespace FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = relnamespace
  WHERE ARRAY[nspname::text, relname::text] = parse_ident($1::text)) AS t`

const MISSING_PRIVILEGES_SQL = `SELECT quote_ident(current_user) AS role,
    CASE WHEN NOT has_schema_privilege(relnamespace, 'USAGE') THEN relnamespace::regnamespace::text END AS schema,
    (SELECT string_agg(one, ', ') FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS one WHERE NOT has_table_privilege(t.oid, one)) AS missing
  FROM ${TABLE}`

/**
 * The grantees that can reach the table, except for its owner and the roles that the current role gets its own access from. A grant is
 * suspect if it is for PUBLIC, for a role that cannot log in (as those of web APIs), or for a role that default privileges name. The
 * last does not apply in the schema `halocksmith`, where such a role was granted access on purpose.
 */
const GRANTEES_SQL = `SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role,
    string_agg(DISTINCT privilege_type, ', ' ORDER BY privilege_type) AS privileges,
    (grantee NOT IN (SELECT oid FROM pg_roles WHERE rolcanlogin)
      OR bool_or(relnamespace::regnamespace::text <> 'halocksmith') AND grantee IN (SELECT (aclexplode(defaclacl)).grantee FROM pg_default_acl))::text AS suspect
  FROM ${TABLE}, LATERAL (SELECT relacl AS acl UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = t.oid) AS acls, aclexplode(acl)
  WHERE privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE', 'TRUNCATE') AND CASE grantee WHEN 0 THEN true WHEN relowner THEN false
    ELSE (pg_has_role(relowner, 'USAGE') OR NOT pg_has_role(grantee, 'USAGE'))
      AND EXISTS (SELECT FROM pg_roles WHERE NOT rolsuper AND pg_has_role(oid, grantee, 'USAGE') AND has_schema_privilege(oid, relnamespace, 'USAGE')) END
  GROUP BY grantee ORDER BY 1`

/** The roles that have access without a grant, as members of the owner or of a predefined role. */
const MEMBERS_SQL = `SELECT DISTINCT member::regrole::text AS member, roleid::regrole::text AS role FROM ${TABLE}, pg_auth_members
  WHERE roleid IN (relowner, to_regrole('pg_read_all_data'), to_regrole('pg_write_all_data'))
    AND member IN (SELECT oid FROM pg_roles WHERE NOT rolsuper AND rolname <> current_user) AND pg_has_role(member, roleid, 'USAGE') ORDER BY 1, 2`

/** Reports nothing if the table does not exist yet: the test acquire then creates it, or reports why it cannot. */
export async function checkPrivileges(connection: DriverConnection, table: string): Promise<Finding[]> {
  const [row] = await connection.query(MISSING_PRIVILEGES_SQL, table)
  const [schema, missing, role] = ['schema', 'missing', 'role'].map((column) => getColumn(row, column))
  const findings: Finding[] = []
  if (schema !== '') {
    const remedy = `Have the schema owner run: GRANT USAGE ON SCHEMA ${schema} TO ${role}`
    findings.push(problem('the role lacks the USAGE privilege on the schema of the lock table', 'No lock can be acquired.', remedy))
  }
  const summary = `the role lacks privileges on the lock table: ${missing}`
  const remedy = `Have the table owner run: GRANT ${missing} ON ${table} TO ${role}`
  if (missing === 'DELETE') findings.push(warning(summary, 'Rows of unused lock names are never deleted.', remedy))
  else if (missing !== '') findings.push(problem(summary, 'No lock can be acquired.', remedy))
  return findings
}

/** Reports who else can read or write the table, apart from superusers. Access that looks deliberate is only a note. */
export async function checkOtherRoles(connection: DriverConnection, table: string): Promise<Finding[]> {
  const grants = (await connection.query(GRANTEES_SQL, table)).map((row) => {
    const role = getColumn(row, 'role')
    const summary = `${role === 'PUBLIC' ? 'every role' : `role ${role}`} has privileges on the lock table: ${getColumn(row, 'privileges')}`
    const remedy = `Unless it needs them for locks or guard(), have the table owner run: REVOKE ALL ON ${table} FROM ${role} CASCADE`
    if (getColumn(row, 'suspect') === 'false') return note(`${summary}. ${remedy}`)
    return warning(summary, 'Reading the table reveals cached results of once(), and writing it can release any lock.', remedy)
  })
  const memberships = (await connection.query(MEMBERS_SQL, table)).map((row) => {
    const [member, role] = [getColumn(row, 'member'), getColumn(row, 'role')]
    return note(`role ${member} can access the lock table as a member of ${role}. To prevent that, run: REVOKE ${role} FROM ${member}`)
  })
  const backup = await findBackupProblem(connection, table)
  return [...grants, ...memberships, ...(backup ? [warning(backup.what, 'Backups by these roles fail.', backup.remedy)] : [])]
}
