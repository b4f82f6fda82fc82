/** Detects an unlogged lock table. It is a valid choice of speed over durability, so only `doctor` and the grace period consider it. */

import type { DriverConnection } from '../drivers/driver-connection.js'

export const UNLOGGED_REMEDY = 'Unless you accept that, run ALTER TABLE … SET LOGGED on the table or its partitions.'

/** A partitioned table has no storage, so only its partitions count. @param table an expression for its quoted name */
export function buildIsUnloggedSql(table: string): string {
  // The role may lack the privilege to call `pg_partition_tree()`.
  const tree = `WITH RECURSIVE tree (id) AS (
      SELECT to_regclass(${table})::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = id)
    SELECT id FROM tree`
  return `EXISTS (SELECT FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r' AND oid = ANY (ARRAY(${tree})))`
}

/** Whether the table or one of its partitions is known to be unlogged. Never rejects. @param table its quoted name */
export async function isUnlogged(connection: DriverConnection, table: string): Promise<boolean> {
  return (await connection.query(`SELECT 'true' WHERE ${buildIsUnloggedSql('$1::text')}`, table).catch(() => [])).length > 0
}
