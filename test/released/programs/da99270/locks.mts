// Each lock type, a timeout, a transfer and a forced release on Redis.

import assert from 'node:assert/strict'
import { createLocksmith, type HeldLock, LockTimeoutError } from 'halocksmith'

const locksmith = createLocksmith({ url: process.env.REDIS_URL, ttlMs: 60_000 })
const other = createLocksmith({ url: process.env.REDIS_URL })

const lock: HeldLock = await locksmith.acquire(['a', 'b'], { metadata: { job: '7' } })
assert.equal(await other.tryAcquire('a'), null)
await assert.rejects(other.acquire('b', { waitMs: 0 }), LockTimeoutError)
assert.deepEqual((await other.query({ name: 'a' })).held[0]?.metadata, { job: '7' })
assert.deepEqual(await (await other.restore(lock.serialize())).release(), { released: true })
assert.ok((await other.mutex('a').using((next) => next.fencingToken)) > lock.fencingToken)

await locksmith.semaphore('pool', 3).acquire({ permits: 2 })
assert.equal(await other.semaphore('pool', 3).tryAcquire({ permits: 2 }), null)
const reader = await locksmith.readWriteLock('page').read.acquire()
assert.equal(await other.readWriteLock('page').write.tryAcquire(), null)
assert.equal(await other.forceRelease('page'), 1)
assert.deepEqual(await reader.release(), { released: false, reason: 'lost' })

await Promise.all([locksmith.close(), other.close()])
console.log('ok')
