import type { TestPostgres } from './postgres.js'

let roleCount = 0

/** Creates a role and a database that it owns, and resolves to their connection string. */
export async function createRoleWithDatabase(postgres: TestPostgres): Promise<string> {
  roleCount += 1
  const name = `app_${roleCount}`
  await postgres.run(`CREATE ROLE ${name} LOGIN PASSWORD 'secret'`, `CREATE DATABASE ${name} OWNER ${name}`)
  return `postgres://${name}:secret@127.0.0.1:${postgres.port}/${name}`
}
