// A holder keeps its lock through a burst of its own process's requests, and a request in its callback does not overtake earlier ones.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { createLocksmith } from 'halocksmith'

const locksmith = createLocksmith({ url: process.env.REDIS_URL, prefix: `${randomUUID()}:` })
const order: string[] = []
const busy = await locksmith.acquire('busy')
const earlier = locksmith.using('busy', () => void order.push('earlier'))

await locksmith.using('batch', async (lock) => {
  const nested = locksmith.using('busy', () => void order.push('nested'))
  await Promise.all(Array.from({ length: 2_000 }, (_, index) => locksmith.using(`item:${index}`, () => {})))
  await busy.release()
  await Promise.all([earlier, nested])
  lock.assertHeld()
})
assert.deepEqual(order, ['earlier', 'nested'])
await locksmith.close()
console.log('ok')
