import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from 'halocksmith'

const worker = process.argv[2]
const locksmith = createLocksmith({ url: process.env.REDIS_URL || 'file:.locks' })
for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => locksmith.close())

await locksmith.lead('leader', async (lock) => {
  console.log(`${worker}: elected leader`)
  while (!lock.signal.aborted) {
    console.log(`${worker}: working`)
    await delay(1_000, undefined, { signal: lock.signal }).catch(() => {})
  }
  console.log(`${worker}: stepping down`)
})
