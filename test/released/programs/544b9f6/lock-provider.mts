// A framework acquires, renews and releases its locks by name and owner, and asks whether this instance should run a tick.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { createLocksmith } from 'halocksmith'

const YEAR_MS = 365 * 86_400_000
const name = randomUUID()
const locksmith = createLocksmith({ url: process.env.REDIS_URL })

const save = async (owner: string, ttlMs = YEAR_MS) => (await locksmith.tryAcquire(name, { owner, ttlMs })) !== null
const extend = (owner: string, ttlMs: number) => locksmith.restore({ name, owner }).then((lock) => lock.extend(ttlMs))
const remove = (owner: string) => locksmith.restore({ name, owner }).then((lock) => lock.release())
const exists = async () => (await locksmith.query({ name })).held.length > 0

assert.equal(await save('first', 600_000), true)
assert.equal(await save('second'), false)
await assert.rejects(extend('second', 600_000), { code: 'LOCK_LOST' })
await assert.rejects(remove('second'), { code: 'LOCK_LOST' })
await extend('first', 1_200_000)
assert.equal(await exists(), true)
await remove('first')
assert.equal(await exists(), false)

assert.equal(await save('second'), true)
await locksmith.forceRelease(name)
assert.equal(await exists(), false)

const shouldRun = async (tick: number) => (await locksmith.tryOnce(`${name}:${tick}`, { keepMs: 600_000 }, () => {})).ran
assert.deepEqual([await shouldRun(1), await shouldRun(1), await shouldRun(2)], [true, false, true])
await locksmith.close()
console.log('ok')
