/** The definition of the lock table, and the SQL that creates it. */

import { quoteIdentifier, quoteLiteral } from './quote.js'

/** The format version of the table's contents, stored in the table's comment. */
export const TABLE_FORMAT = 1

/** The advisory lock that processes hold while they create a lock table: "halock" in ASCII. All versions must use the same key. */
const CREATION_LOCK_KEY = 0x68616c6f636b

/** A place where the lock table can be. */
export interface TableLocation {
  readonly schema: string
  readonly name: string
  /** Whether a missing schema is created with the table. */
  readonly createsSchema: boolean
}

export function qualify({ schema, name }: TableLocation): string {
  return `${quoteIdentifier(schema)}.${quoteIdentifier(name)}`
}

/** Returns a query for the table's OID. Unlike `to_regclass()`, it also finds a table in a schema that the role may not use. */
export function buildOidSql({ schema, name }: TableLocation): string {
  return `SELECT oid FROM pg_class WHERE relname = ${quoteLiteral(name)} AND relnamespace = to_regnamespace(${quoteLiteral(quoteIdentifier(schema))})`
}

/** For an administrator: creates the schema and the table, and grants the required privileges. */
export function buildCreateAndGrantSql(location: TableLocation): string {
  const schema = quoteIdentifier(location.schema)
  return `CREATE SCHEMA IF NOT EXISTS ${schema};
${buildTableSql(location, 'CREATE TABLE IF NOT EXISTS')};
GRANT USAGE ON SCHEMA ${schema} TO role_that_locks;
GRANT SELECT, INSERT, UPDATE, DELETE ON ${qualify(location)} TO role_that_locks`
}

/**
 * Creates the table in the first location where the role may, unless one of `alternatives` has it already. This is one statement, so that it works
 * through a transaction pooler, and it leaves no session state. It starts a transaction of its own, because with a stricter default isolation
 * level it would not see a table that was created while it waited for the advisory lock.
 */
export function buildCreateSql(locations: readonly TableLocation[], alternatives: readonly TableLocation[]): string {
  const creation = locations
    .map((location) => `${buildPrivateTableSql(location)} ${buildGrantSql(location)}`)
    .reduceRight((fallback, sql) => `BEGIN ${sql} EXCEPTION WHEN insufficient_privilege THEN ${fallback} END;`)
  return `DO ${quoteLiteral(`DECLARE grantees text; BEGIN
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    PERFORM pg_advisory_xact_lock(${CREATION_LOCK_KEY});
    IF EXISTS (${alternatives.map(buildOidSql).join(' UNION ALL ')}) THEN RETURN; END IF;
    ${creation}
  END`)}`
}

/** PL/pgSQL that creates the table, and revokes what default privileges have granted on the new objects. */
function buildPrivateTableSql(location: TableLocation): string {
  const tableAcl = `pg_class, aclexplode(relacl) WHERE oid = (${buildOidSql(location)}) AND grantee <> relowner`
  const createTable = `${buildTableSql(location, 'CREATE TABLE')}; ${buildRevokeSql(`TABLE ${qualify(location)}`, tableAcl)}`
  if (!location.createsSchema) return createTable
  const [schema, isSchema] = [`SCHEMA ${quoteIdentifier(location.schema)}`, `nspname = ${quoteLiteral(location.schema)}`]
  const revoke = buildRevokeSql(schema, `pg_namespace, aclexplode(nspacl) WHERE ${isSchema} AND grantee <> nspowner`)
  return `IF NOT EXISTS (SELECT FROM pg_namespace WHERE ${isSchema}) THEN CREATE ${schema}; ${revoke} END IF; ${createTable}`
}

/**
 * PL/pgSQL that grants access to the login roles whose default privileges include all that locking needs. An application relies on those if
 * another role runs its migrations. The table's own schema stands in for `public`.
 */
function buildGrantSql(location: TableLocation): string {
  const schemas = [location.schema, ...(location.createsSchema ? ['public'] : [])].map(quoteLiteral)
  const grant = (privileges: string) => `EXECUTE ${quoteLiteral(`GRANT ${privileges} TO `)} || grantees;`
  return `SELECT string_agg(quote_ident(rolname), ', ') INTO grantees FROM pg_roles AS r
    WHERE rolcanlogin AND ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE'] <@ ARRAY(
      SELECT privilege_type FROM pg_default_acl, aclexplode(defaclacl)
      WHERE grantee = r.oid AND defaclobjtype = 'r' AND pg_get_userbyid(defaclrole) = current_user
        AND (defaclnamespace = 0 OR defaclnamespace IN (SELECT oid FROM pg_namespace WHERE nspname IN (${schemas.join()}))));
    IF grantees IS NOT NULL THEN
      ${location.createsSchema ? grant(`USAGE ON SCHEMA ${quoteIdentifier(location.schema)}`) : ''}
      ${grant(`SELECT, INSERT, UPDATE, DELETE ON ${qualify(location)}`)}
    END IF;`
}

/** @param aclEntries the FROM and WHERE clauses that select the privileges to revoke */
function buildRevokeSql(object: string, aclEntries: string): string {
  return `SELECT string_agg(DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, ', ') INTO grantees
    FROM ${aclEntries};
    IF grantees IS NOT NULL THEN EXECUTE ${quoteLiteral(`REVOKE ALL ON ${object} FROM `)} || grantees; END IF;`
}

function buildTableSql(location: TableLocation, command: string): string {
  return `${command} ${qualify(location)} (
  name text COLLATE "C", part smallint, number bigint NOT NULL, state text, queue text, ends_ms float8, PRIMARY KEY (name, part)
) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);
COMMENT ON TABLE ${qualify(location)} IS 'halocksmith, format ${TABLE_FORMAT}'`
}
