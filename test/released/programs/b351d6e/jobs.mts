// once(), lead(), Web Locks, events and fenced writes, through the application's Redis client.

import assert from 'node:assert/strict'
import { createClient } from '@redis/client'
import { createLocksmith, onLockEvent } from 'halocksmith'
import { fence } from 'halocksmith/fence'

const client = await createClient({ url: process.env.REDIS_URL as string }).connect()
const locksmith = createLocksmith({ client })
const granted: string[] = []
onLockEvent('halocksmith:granted', ({ name }) => void granted.push(name))

assert.deepEqual(await locksmith.once('report', { keepMs: 60_000 }, () => ({ rows: 1 })), { rows: 1 })
assert.deepEqual(await locksmith.once('report', () => ({ rows: 2 })), { rows: 1 })
assert.equal(await locksmith.forget('report'), true)
assert.equal(await locksmith.locks.request('web', { mode: 'shared' }, (lock) => lock?.mode), 'shared')

const stale = await locksmith.using('leader', (lock) => lock)
await locksmith.lead('leader', async (lock) => assert.ok(await fence(lock, client).set('value', 'new')))
assert.equal(await fence(stale, client).set('value', 'old'), false)
assert.deepEqual(granted, ['report', 'web', 'leader', 'leader'])

await locksmith.close()
await client.close()
console.log('ok')
