/** Tests a lock table that differs from its definition, by writing a row in a transaction that is rolled back. */

import { randomBytes } from 'node:crypto'
import { toKey } from '../../engine/documents/keys.js'
import { StoreFailure } from '../../store.js'
import type { DriverConnection } from '../drivers/driver-connection.js'
import { isUnavailableFeature } from '../failures.js'
import { quoteLiteral } from './quote.js'

const RECREATE = 'Stop all processes that use it, and drop it or create it as docs/postgres.md#privileges shows'

/** By the SQLSTATE that the probe raises. */
const DEFECTS: Readonly<Record<string, string>> = {
  HL002: `needs a unique key on (name, part) that is not deferrable. ${RECREATE}`,
  HL003: 'has rows in a table that inherits from it, where its key does not apply. Run ALTER TABLE <that table> NO INHERIT <lock table>',
  HL004: `does not keep the rows that are written to it, because of a trigger, a rule or the type of a column. ${RECREATE}`,
}

const COLUMN_TYPES =
  "('name', 'text'), ('part', 'smallint'), ('number', 'bigint'), ('state', 'text'), ('queue', 'text'), ('ends_ms', 'double precision')"

/** Returns an SQL condition that is true if a table needs {@link probeTable}. Further columns and indexes cannot cause a second grant. */
export function buildIsAlteredSql(oid: string): string {
  return `NOT EXISTS (SELECT FROM pg_class AS c WHERE c.oid = ${oid}
    AND relkind = 'r' AND relpersistence = 'p' AND NOT (relhastriggers OR relhasrules OR relhassubclass)
    AND (SELECT count(*) FROM pg_attribute WHERE attrelid = c.oid AND (attname::text, atttypid::regtype::text) IN (${COLUMN_TYPES})) = 6
    AND (SELECT bool_and(indimmediate) AND bool_or(indkey::text = '1 2') FROM pg_index WHERE indrelid = c.oid AND indisunique))`
}

/**
 * If the server rejects the row for another reason, the table passes: the statements for locks then fail too, and report that reason.
 * It also passes if the role cannot use PL/pgSQL, which locking does not need.
 *
 * @throws StoreFailure if the table could grant a lock twice, or none
 */
export async function probeTable(connection: DriverConnection, table: string, prefix: string): Promise<void> {
  const name = quoteLiteral(toKey(`${prefix}Probe:${randomBytes(6).toString('hex')}`))
  const oid = `${quoteLiteral(table)}::regclass`
  // Values of the usual size, which a narrower type would round. `concat()` keeps the padding of `char(n)`.
  const [first, second] = [1, 2].map((i) => `${2 ** 52 + i}, '{"Probe": ${i}}', '[${i}]', ${2 ** 41 + i}`)
  const check = (values = '') => `IF FOUND AND (SELECT count(*) FROM ${table} WHERE name = ${name} AND part = 0
    AND (concat(name), number::text::numeric, concat(state), concat(queue), ends_ms::float8) = (${name}, ${values})) <> 1 THEN RAISE SQLSTATE 'HL004'; END IF;`
  const block = `DECLARE inserted text; BEGIN
    INSERT INTO ${table} (name, part, number, state, queue, ends_ms) VALUES (${name}, 0, ${first}) ON CONFLICT (name, part) DO NOTHING
      RETURNING name INTO inserted;
    ${check(first)}
    IF (SELECT relkind = 'r' AND relhassubclass FROM pg_class WHERE oid = ${oid}) THEN
      IF EXISTS (SELECT FROM ${table} WHERE tableoid <> ${oid}) THEN RAISE SQLSTATE 'HL003'; END IF;
    END IF;
    UPDATE ${table} SET (number, state, queue, ends_ms) = (${second}) WHERE name = ${name} AND part = 0;
    ${check(second)}
    RAISE 'roll back';
  EXCEPTION
    WHEN invalid_column_reference OR object_not_in_prerequisite_state THEN RAISE SQLSTATE 'HL002';
    WHEN feature_not_supported THEN RAISE SQLSTATE 'HL004';
    WHEN SQLSTATE 'HL000' OR lock_not_available OR insufficient_resources THEN RAISE;
    WHEN OTHERS THEN NULL;
  END`
  await connection.query(`DO ${quoteLiteral(block)}`, '').catch((error) => {
    if (isUnavailableFeature(error)) return
    const defect = DEFECTS[error?.code]
    throw defect === undefined ? error : new StoreFailure('refused', `the lock table ${table} ${defect}`, undefined, error.code)
  })
}
