// A URL, a client that is not connected yet, and `guard()`.

import assert from 'node:assert/strict'
import { createLocksmith } from 'halocksmith'
import { guard } from 'halocksmith/fence'
import { MongoClient } from 'mongodb'

const url = process.env.DATABASE_URL as string
const mongodb = { collection: `locks_${process.pid}` }
const client = new MongoClient(url)
const holder = createLocksmith({ client, mongodb })
const other = createLocksmith({ url, mongodb })

await client.withSession((session) =>
  session.withTransaction(async () => {
    await holder.using('stock', (lock) => guard(lock, session))
    assert.equal(await other.tryAcquire('stock'), null)
  }),
)
await other.using('stock', () => console.log('ok'))

// The locksmith with the URL does not keep the process alive.
await holder.close()
await client.close()
