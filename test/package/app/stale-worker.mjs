// Prints why a lock with `renewInThread` is refused. Bundled without a usable renewal worker.

import { createLocksmith } from 'halocksmith'

// CommonJS has no top-level `await`.
async function main() {
  const locksmith = createLocksmith({ url: process.env.REDIS_URL, renewInThread: true })
  await locksmith.using('stale', () => console.log('ran')).finally(() => locksmith.close())
}
main().catch(({ code, message }) => console.log(code, message))
