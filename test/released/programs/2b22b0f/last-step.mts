// The last step of a canceled run releases until nothing is left. It fails, and is retried, while the run's first step still waits.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createLocksmith, isLockError } from 'halocksmith'

const [name, owner] = [randomUUID(), 'run-42']
const connect = () => createLocksmith({ url: process.env.REDIS_URL })
const [one, other] = [connect(), connect()]

async function unlock(): Promise<void> {
  try {
    for (;;) await (await other.restore({ name, owner })).release()
  } catch (error) {
    if (!isLockError(error, 'LOCK_LOST')) throw error
  }
}

const earlier = await other.acquire(name)
const firstStep = one.acquire(name, { owner, idempotent: true, ttlMs: 600_000, waitMs: 60_000 })
while ((await other.query({ name })).pending.length === 0) await sleep(10)
await assert.rejects(unlock(), (error) => isLockError(error, 'LOCK_UNAVAILABLE'))

await earlier.release()
await firstStep
await one.close()
await unlock()
assert.deepEqual(await other.query({ name }), { held: [], pending: [] })
await other.close()
console.log('ok')
