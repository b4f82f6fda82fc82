// A URL, a pool and `guard()`, with only the table and the privileges of this release's manual.

import assert from 'node:assert/strict'
import { createLocksmith } from 'halocksmith'
import { guard } from 'halocksmith/fence'
import { createConnection, createPool } from 'mysql2/promise'

const url = new URL(process.env.DATABASE_URL as string)
const admin = await createConnection({ uri: url.href.split('?')[0], multipleStatements: true })
const name = `locks_${process.pid}`
await admin.query(`CREATE TABLE ${name} (
    name VARBINARY(3072) PRIMARY KEY, version BIGINT NOT NULL, value MEDIUMBLOB NOT NULL,
    held_until BIGINT NOT NULL, expires_at BIGINT NOT NULL, reserved_until BIGINT NOT NULL DEFAULT 0,
    reserved_by BIGINT NOT NULL DEFAULT 0, yields_before BIGINT NOT NULL DEFAULT 0, INDEX expiry (expires_at)
  ) ENGINE=InnoDB ROW_FORMAT=DYNAMIC;
  CREATE USER ${name} IDENTIFIED BY 'secret';
  GRANT SELECT, INSERT, UPDATE, DELETE ON ${name} TO ${name}`)
Object.assign(url, { username: name, password: 'secret', search: '' })

const pool = createPool(url.href)
const holder = createLocksmith({ client: pool, mysql: { table: name } })
const other = createLocksmith({ url: url.href, mysql: { table: name } })
const connection = await pool.getConnection()
await connection.beginTransaction()
await holder.using('stock', (lock) => guard(lock, connection))
assert.equal(await other.tryAcquire('stock'), null)
await connection.commit()
connection.release()
await other.using('stock', () => console.log('ok'))

await Promise.all([holder.close(), other.close()])
await Promise.all([pool.end(), admin.end()])
