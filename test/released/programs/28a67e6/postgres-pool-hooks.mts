// The application's pools restrict their connections.

import { createLocksmith } from 'halocksmith'
import pg from 'pg'
import { admin, createRole, createTable } from './database.mjs'

const [app, tenant] = [await createRole('app'), await createRole('tenant')]
await createTable(app.role)
await admin.query(`GRANT ${tenant.role} TO ${app.role}`)
for (const restriction of [`SET ROLE ${tenant.role}`, 'SET default_transaction_read_only = on']) {
  const client = new pg.Pool({ connectionString: app.url }).on('connect', (connection) => void connection.query(restriction))
  const locksmith = createLocksmith({ client, waitMs: 20_000 })
  await Promise.all([locksmith.using('a', () => {}), locksmith.once('b', () => {}), locksmith.query()])
}
console.log('ok')
