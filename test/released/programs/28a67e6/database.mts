// Shared by the PostgreSQL programs. Roles belong to the server, so their names include that of the program's database.

import pg from 'pg'

export const url = process.env.DATABASE_URL as string
export const admin = new pg.Pool({ connectionString: url, allowExitOnIdle: true })

export async function createRole(name: string): Promise<{ role: string; url: string }> {
  const login = new URL(url)
  login.username = `${name}_${login.pathname.replaceAll(/\W/g, '')}`
  login.password = 'secret'
  await admin.query(`CREATE ROLE ${login.username} LOGIN PASSWORD 'secret'`)
  return { role: login.username, url: login.href }
}

/** Runs the statements of this release's manual. */
export async function createTable(role: string): Promise<void> {
  await admin.query(`CREATE TABLE IF NOT EXISTS "public"."halocksmith" (
    name text COLLATE "C", part smallint, number bigint NOT NULL, state text, queue text, ends_ms float8, PRIMARY KEY (name, part)
  ) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);
  COMMENT ON TABLE "public"."halocksmith" IS 'halocksmith, format 1';
  GRANT SELECT, INSERT, UPDATE, DELETE ON halocksmith TO ${role}`)
}
