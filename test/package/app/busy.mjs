// Blocks the event loop for longer than the lease. Bundled together with the renewal worker, which keeps the lock alive.

import { createLocksmith } from 'halocksmith'

// CommonJS has no top-level `await`.
async function main() {
  const locksmith = createLocksmith({ url: process.env.REDIS_URL, ttlMs: 6_000, renewInThread: true })
  const lock = await locksmith.acquire('busy')
  const endMs = performance.now() + 10_000
  while (performance.now() < endMs);
  console.log(lock.state)
  await locksmith.close()
}
void main()
