/** Checks that row-level security hides none of a locksmith's rows, because a hidden row would look like a free lock. */

import { toKey } from '../../engine/documents/keys.js'
import { StoreFailure } from '../../store.js'
import type { DriverConnection } from '../drivers/driver-connection.js'
import { INSUFFICIENT_PRIVILEGE } from '../failures.js'
import { getColumn } from './lock-table.js'
import { quoteIdentifier, quoteLiteral } from './quote.js'
import { qualify, type TableLocation } from './table-definition.js'

/** The policies that filter the rows which the current role can read (`r`), lock and update (`w`), or both (`*`). */
const POLICIES = `pg_policy WHERE polcmd IN ('r', 'w', '*') AND polqual IS NOT NULL
  AND EXISTS (SELECT FROM unnest(polroles) AS r WHERE CASE r WHEN 0 THEN true ELSE pg_has_role(r, 'USAGE') END)`

/** Returns an SQL condition that is true once row-level security applies to the current role. */
export function buildRowSecuritySql(table: string): string {
  return `row_security_active(${quoteLiteral(table)}::regclass)`
}

/**
 * For a table on which row-level security applies to the current role. Returns an SQL condition that is true once its policies have changed.
 *
 * @param role the quoted name of the current role
 * @throws StoreFailure unless the policies admit the rows with this prefix
 */
export async function checkPolicies(connection: DriverConnection, location: TableLocation, role: string, prefix: string): Promise<string> {
  const table = qualify(location)
  const from = `FROM ${POLICIES} AND polrelid = ${quoteLiteral(table)}::regclass`
  const versionSql = `(SELECT string_agg(oid || '.' || xmin, ' ' ORDER BY oid) ${from})`
  const policies = await connection.query(
    `SELECT polcmd::text AS command, polpermissive::text AS permissive, pg_get_expr(polqual, polrelid) AS condition, ${versionSql} AS version ${from}`,
    '',
  )
  const admitted = new Set<string>()
  let isRestricted = false
  for (const policy of policies) {
    const admitsAll = await admitsPrefix(connection, getColumn(policy, 'condition'), location, prefix)
    if (getColumn(policy, 'permissive') === 'false') isRestricted ||= !admitsAll
    else if (admitsAll) admitted.add(getColumn(policy, 'command'))
  }
  if (!isRestricted && (admitted.has('*') || (admitted.has('r') && admitted.has('w')))) {
    return `${versionSql} IS DISTINCT FROM ${quoteLiteral(getColumn(policies[0], 'version'))}`
  }
  const remedy = isRestricted
    ? `Have the table owner exempt the role from the table's restrictive policies, or run: ALTER TABLE ${table} DISABLE ROW LEVEL SECURITY`
    : `Have the table owner run: CREATE POLICY ${role} ON ${table} TO ${role} USING (true)`
  throw new StoreFailure(
    'refused',
    `row-level security can hide rows of the lock table ${table} from role ${role}. ${remedy}`,
    undefined,
    INSUFFICIENT_PRIVILEGE,
  )
}

/**
 * Evaluates a policy's condition for a sample of names. That fails with an error of class 42 if it depends on another column. A name that
 * is hidden nevertheless cannot be granted, because the server does not let the role replace its row.
 */
function admitsPrefix(connection: DriverConnection, condition: string, table: TableLocation, prefix: string): Promise<boolean> {
  const names = ['', '0', 'k', 'Z:z/9', '~~~~'].map((name) => `(${quoteLiteral(toKey(prefix + name))} COLLATE "C")`)
  const sql = `SELECT bool_and((${condition}) IS TRUE)::text AS result FROM (VALUES ${names.join()}) AS ${quoteIdentifier(table.name)} (name)`
  return connection.query(sql, '').then(
    ([row]) => getColumn(row, 'result') === 'true',
    (error) => (String(error?.code).startsWith('42') ? false : Promise.reject(error)),
  )
}
