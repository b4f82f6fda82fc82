// The table is set up as this release's manual says, and only the role that a pool hook sets has access.

import { createLocksmith } from 'halocksmith'
import pg from 'pg'
import { admin, createRole } from '../28a67e6/database.mjs'

const [app, login] = [await createRole('app'), await createRole('login')]
await admin.query(`CREATE SCHEMA IF NOT EXISTS "halocksmith";
  CREATE TABLE IF NOT EXISTS "halocksmith"."halocksmith" (
    name text COLLATE "C", part smallint, number bigint NOT NULL, state text, queue text, ends_ms float8, PRIMARY KEY (name, part)
  ) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);
  COMMENT ON TABLE "halocksmith"."halocksmith" IS 'halocksmith, format 1';
  GRANT USAGE ON SCHEMA "halocksmith" TO ${app.role};
  GRANT SELECT, INSERT, UPDATE, DELETE ON "halocksmith"."halocksmith" TO ${app.role};
  ALTER ROLE ${login.role} NOINHERIT; GRANT ${app.role} TO ${login.role}`)
const client = new pg.Pool({ connectionString: login.url }).on('connect', (connection) => void connection.query(`SET ROLE ${app.role}`))
await createLocksmith({ client, postgres: { create: false } }).using('order', () => console.log('ok'))
