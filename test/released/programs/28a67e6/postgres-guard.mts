// A REPEATABLE READ transaction follows a local holder that had nothing to write.

import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith, type HeldLock } from 'halocksmith'
import { guard } from 'halocksmith/fence'
import { admin, url } from './database.mjs'

async function sell(lock: HeldLock): Promise<void> {
  const client = await admin.connect()
  await client.query('BEGIN ISOLATION LEVEL REPEATABLE READ')
  await guard(lock, client)
  await client.query('COMMIT')
  client.release()
}

const locksmith = createLocksmith({ url })
await Promise.all([locksmith.using('stock', () => delay(5)), locksmith.using('stock', sell)])
console.log('ok')
