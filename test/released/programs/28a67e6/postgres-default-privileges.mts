// One role runs the migrations. The application's role gets its access from default privileges.

import { createLocksmith } from 'halocksmith'
import { admin, createRole, url } from './database.mjs'

const app = await createRole('app')
await admin.query(`ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO ${app.role}`)
await createLocksmith({ url }).using('migrations', () => {})
await createLocksmith({ url: app.url }).using('order', () => console.log('ok'))
