// An ES module application, run both directly and bundled.

import assert from 'node:assert/strict'
import halocksmith, { createLocksmith, LockTimeoutError } from 'halocksmith'
import { MemoryStore } from 'halocksmith/memory'

const lock = halocksmith({ nodes: [process.env.REDIS_URL], timeout: 5 })
const release = await lock('key')
await release()
await lock.close()

const locksmith = createLocksmith({ store: new MemoryStore() })
const held = await locksmith.acquire('key')
await assert.rejects(locksmith.acquire('key', { waitMs: 0 }), LockTimeoutError)
assert.deepEqual(await held.release(), { released: true })
console.log('done')
