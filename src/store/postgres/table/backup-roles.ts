/** Finds the roles whose `pg_dump` fails because of the lock table. `pg_dump` stops at the first table that its role cannot read. */

import type { DriverConnection } from '../drivers/driver-connection.js'
import { getColumn } from './lock-table.js'

/** The login roles that can read every other table, or that would by default privileges if there is none yet. `$1` is the lock table. */
const BLOCKED_ROLES_SQL = `WITH tables AS (
    SELECT c.oid, relnamespace, nspname, relname, ARRAY[nspname::text, relname::text] = parse_ident($1::text) AS has_locks
    FROM pg_class AS c
    JOIN pg_namespace AS n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p')
      AND nspname !~ '^(pg_|information_schema$)')
  SELECT string_agg(quote_ident(rolname), ', ' ORDER BY rolname) AS roles,
    quote_ident(nspname) AS schema,
    format('%I.%I', nspname, relname) AS name
  FROM pg_roles AS r, tables AS t
  WHERE has_locks
    AND rolcanlogin
    AND has_database_privilege(r.oid, current_database(), 'CONNECT')
    AND NOT ${canRead('t')}
    AND NOT EXISTS (SELECT FROM tables AS other WHERE NOT has_locks AND NOT ${canRead('other')})
    AND (EXISTS (SELECT FROM tables WHERE NOT has_locks)
      OR EXISTS (SELECT FROM pg_default_acl, aclexplode(defaclacl)
        WHERE defaclobjtype = 'r'
          AND privilege_type = 'SELECT'
          AND CASE grantee WHEN 0 THEN true ELSE pg_has_role(r.oid, grantee, 'USAGE') END))
  GROUP BY nspname, relname`

function canRead(table: string): string {
  return `(has_schema_privilege(r.oid, ${table}.relnamespace, 'USAGE') AND has_table_privilege(r.oid, ${table}.oid, 'SELECT'))`
}

/** Resolves to undefined if no such role exists. @param table the quoted, schema-qualified name */
export async function findBackupProblem(
  connection: DriverConnection,
  table: string,
): Promise<{ what: string; remedy: string } | undefined> {
  const [row] = await connection.query(BLOCKED_ROLES_SQL, table)
  if (row === undefined) return undefined
  const [roles, schema, name] = [getColumn(row, 'roles'), getColumn(row, 'schema'), getColumn(row, 'name')]
  const pattern = /^[\w.]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''")}'`
  const grants = `GRANT USAGE ON SCHEMA ${schema} TO ${roles}; GRANT SELECT ON ${name} TO ${roles}`
  return {
    what: `pg_dump fails for roles that can read every table except the lock table: ${roles}`,
    remedy: `Pass --exclude-table=${pattern} to pg_dump, or have the table owner run: ${grants}`,
  }
}
