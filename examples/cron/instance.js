import { createLocksmith, isLockError } from 'halocksmith'

const instance = process.argv[2]
const locksmith = createLocksmith({ url: process.env.REDIS_URL || 'file:locks' })

async function report() {
  // For a nightly report: everyMs: 86_400_000.
  const writer = await locksmith.once('report', { everyMs: 3_000 }, () => {
    console.log(`${instance}: writes the report`)
    return instance
  })
  if (writer !== instance) console.log(`${instance}: skips it, ${writer} has written it`)
}

function tell(error) {
  if (!isLockError(error, 'LOCK_CLOSED')) console.error(error) // this instance is being stopped while another one writes
}

// In place of your scheduler: every three seconds.
const timer = setInterval(() => report().catch(tell), 3_000)

for (const signal of ['SIGTERM', 'SIGINT']) {
  process.on(signal, () => {
    clearInterval(timer)
    locksmith.close({ drainMs: 10_000 }) // a report that is being written may be finished
  })
}
