// A workflow whose engine runs a step several times at once. It imports the entry point of its store.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { createLocksmith, isLockError } from 'halocksmith/redis'

const name = randomUUID()
const step = { owner: 'run-42', idempotent: true, ttlMs: 600_000 }
const connect = () => createLocksmith({ url: process.env.REDIS_URL })
const [one, other] = [connect(), connect()]

const attempts = await Promise.all([one, one, other].map((worker) => worker.semaphore(name, 2).acquire(step)))
assert.equal(new Set(attempts.map(({ fencingToken }) => fencingToken)).size, 1)
assert.deepEqual(
  (await one.query({ name })).held.map(({ owner, permits }) => [owner, permits]),
  [['run-42', 1]],
)

// Every handle learns of the end.
assert.deepEqual(await (await one.restore({ name, owner: step.owner })).release(), { released: true })
for (const lock of attempts) {
  await assert.rejects(lock.extend(), (error) => isLockError(error, 'LOCK_LOST'))
  assert.ok(lock.signal.aborted)
}
await Promise.all([one.close(), other.close()])
console.log('ok')
