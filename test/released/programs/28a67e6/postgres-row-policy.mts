// A policy shows each service only the locks with its own prefix.

import assert from 'node:assert/strict'
import { createLocksmith } from 'halocksmith'
import { admin, createRole, createTable } from './database.mjs'

const { role, url } = await createRole('shop')
await createTable(role)
await admin.query(`ALTER TABLE halocksmith ENABLE ROW LEVEL SECURITY;
  CREATE POLICY by_prefix ON halocksmith USING (starts_with(name, current_user || ':'))`)
const open = () => createLocksmith({ url, prefix: `${role}:` })
assert.equal(await open().using('order', () => open().tryAcquire('order')), null)
console.log('ok')
