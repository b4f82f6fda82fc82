/** Detects an unlogged lock table. It is a valid choice of speed over durability, so it is only reported. */

import type { DriverConnection } from '../drivers/driver-connection.js'

/** A partitioned table has no storage, so only its partitions count. */
const UNLOGGED_SQL = `SELECT relname::text FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r'
  AND oid IN (SELECT to_regclass($1::text) UNION SELECT relid FROM pg_partition_tree(to_regclass($1::text)))`

export const UNLOGGED = {
  risk: 'A crash or a failover loses its locks, and other processes can then acquire them while their holders are still running.',
  remedy: 'Unless you accept that, run ALTER TABLE … SET LOGGED on the table or its partitions.',
}

/** Whether the table or one of its partitions is known to be unlogged. Never rejects. @param table its quoted name */
export async function isUnlogged(connection: DriverConnection, table: string): Promise<boolean> {
  return (await connection.query(UNLOGGED_SQL, table).catch(() => [])).length > 0
}
