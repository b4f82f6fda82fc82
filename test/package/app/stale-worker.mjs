// Holds a lock until the first warning, and prints that warning. Bundled next to a renewal worker from another build.

import { once } from 'node:events'
import { createLocksmith } from 'halocksmith'

// CommonJS has no top-level `await`.
async function main() {
  const deadline = setTimeout(() => process.exit(1), 15_000)
  const warned = once(process, 'warning')
  const locksmith = createLocksmith({ url: process.env.REDIS_URL, ttlMs: 3_000, renewInThread: true })
  await locksmith.using('stale', async () => {
    const [{ code, message }] = await warned
    console.log(code, message)
  })
  clearTimeout(deadline)
  await locksmith.close()
}
void main()
